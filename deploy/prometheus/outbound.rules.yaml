# Alerts for outbound mail. `severity: page`: no mail is delivered until an operator acts; `ticket` can wait for office
# hours. Remedies: the page of the manual in `runbook`.
groups:
  - name: securanet-outbound
    rules:
      - alert: SecuranetUplinkDead
        expr: max by (instance) (securanet_outbound_uplink_dead) == 1
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: no destination responds; no mail is delivered. Nothing is lost, and no retry is used up"
          action: "Check outgoing connections to port 25: provider, firewall, route. Delivery resumes by itself."
          runbook: troubleshooting.md#no-destination-answers
      - alert: SecuranetResolverDead
        expr: sum by (instance) (increase(securanet_outbound_no_route_total{reason="resolver_dead"}[10m])) > 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: no DNS server responds; mail stays queued and no retry is used up"
          action: "Query the servers of delivery.dns (default: the system's) by hand, and configure others if they are down."
          runbook: troubleshooting.md#missing-route
      - alert: SecuranetRouteMissing
        expr: sum by (instance) (increase(securanet_outbound_no_route_total{reason="no_route"}[30m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: mail waits for a route that no node file defines"
          action: "`securanet queue list` shows route:NAME. Add the route, or use `securanet queue reroute`."
          runbook: troubleshooting.md#missing-route
      - alert: SecuranetQueueOld
        # A destination that is down for a day causes no alert: a day of greylisting and the retries end after 5 days 2 hours.
        expr: max by (group) (securanet_outbound_oldest_seconds) > 6 * 86400
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "group {{ $labels.group }}: a message has been queued for longer than its retries take"
          action: "See `securanet queue list`: the message is held, or a problem on our side delays it. Release, reroute or fail it."
          runbook: sending.md#queue-and-retries
      - alert: SecuranetQueueDeep
        expr: sum(max by (group) (securanet_outbound_recipients{state="waiting"})) > 50000
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} recipients are queued"
          action: "See `securanet queue list` by destination and sender: a mass mailing, a stolen account, or a large destination that is down."
          runbook: sending.md#queue-and-retries
      - alert: SecuranetQueueStandsStill
        # Another site may make the attempts: then the stores see claimed recipients, or none that are overdue.
        expr: >-
          sum(max by (group) (securanet_outbound_recipients{state="waiting"})) > 1000
          unless sum(increase(securanet_outbound_attempts_total[30m])) > 0
          unless max(max_over_time(securanet_outbound_recipients{state="taken"}[30m])) > 0
          unless max(securanet_outbound_oldest_due_seconds) < 60
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "recipients are queued and there are no delivery attempts"
          action: "Check that a node has delivery.enabled = true. Its log has the reason why its worker has no lease."
          runbook: sending.md#queue-and-retries
      - alert: SecuranetUncertain
        expr: sum(increase(securanet_outbound_uncertain_total[1h])) > 10
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} delivery attempts in an hour ended without a final reply: some messages may arrive twice"
          action: "Connections break after the final dot: check the uplink, and nodes that are killed."
          runbook: sending.md#queue-and-retries
      - alert: SecuranetLeaseTakeovers
        expr: sum(increase(securanet_outbound_takeovers_total[1h])) > 6
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} leases of the outbound queue were taken over in an hour"
          action: "Workers fail or stall: check for restarts, a lack of memory, and commits that take seconds."
          runbook: sending.md#queue-and-retries
      - alert: SecuranetLeasesLost
        expr: sum by (instance) (increase(securanet_outbound_leases_lost_total[1h])) > 6
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} lost {{ $value }} leases with claimed recipients in an hour"
          action: "The node cannot commit in time: check its connection to the groups' leaders and its disk."
          runbook: sending.md#queue-and-retries
      - alert: SecuranetOutboundTaskDied
        expr: sum by (instance, task) (increase(securanet_outbound_died_total[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.task }} panicked because of a bug and was restarted"
          action: "Report the bug with the ERROR line of the log."
          runbook: monitoring.md#logs
      - alert: SecuranetFailuresMany
        expr: >-
          sum(increase(securanet_outbound_attempts_total{outcome="permanent"}[1h])) > 200
          and sum(increase(securanet_outbound_attempts_total{outcome="permanent"}[1h]))
          > 0.2 * sum(increase(securanet_outbound_attempts_total[1h]))
        labels: {severity: ticket}
        annotations:
          summary: "a fifth of all delivery attempts are refused permanently"
          action: "See `securanet queue list --ended`: the server may be on a block list, or an account sends spam."
          runbook: sending.md#dns-records
      - alert: SecuranetDoubleBounces
        expr: sum(increase(securanet_outbound_double_bounces_total[1h])) > 10
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} DSNs in an hour could not be delivered: senders do not know that their mail failed"
          action: "The log lines `DSN undeliverable` name the messages: forged senders, or a local domain that cannot receive mail."
          runbook: troubleshooting.md#undeliverable-reports
