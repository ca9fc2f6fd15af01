# Alerts for gateways that run but do not serve their clients. `severity: page`: mail is not received or read; `ticket` can
# wait for office hours. Remedies: the page of the manual in `runbook`.
#
# A counter appears with its first event. So the rules compare with `unless`, which also works while there was no success.
groups:
  - name: securanet-gateways
    rules:
      - alert: SecuranetGatewayWithoutStore
        expr: max by (instance) (securanet_store_reachable) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} reaches no store: it serves no client"
          action: "The log line `store unreachable` has the reason. Check the stores, DNS, and the firewall for the cluster's port."
          runbook: monitoring.md#clients-are-not-served
      # Greylisting and filters defer mail on purpose, or have their own alert.
      - alert: SecuranetMessagesDeferred
        expr: >-
          sum by (instance) (increase(securanet_smtp_messages_total{outcome="deferred"}[10m])) > 5
          unless sum by (instance) (increase(securanet_smtp_messages_total{outcome="kept"}[10m]))
          >= sum by (instance) (increase(securanet_smtp_messages_total{outcome="deferred"}[10m]))
          unless 2 * sum by (instance) (increase(securanet_messages_screened_total{action="defer"}[10m]))
          >= sum by (instance) (increase(securanet_smtp_messages_total{outcome="deferred"}[10m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} answers most messages with a temporary error"
          action: "`securanet status` on that gateway names the cause; the log lines `message` have the replies."
          runbook: monitoring.md#clients-are-not-served
      - alert: SecuranetRecipientsDeferred
        expr: >-
          sum by (instance) (increase(securanet_smtp_recipients_total{outcome="deferred"}[10m])) > 20
          unless sum by (instance) (increase(securanet_smtp_recipients_total{outcome="accepted"}[10m]))
          >= sum by (instance) (increase(securanet_smtp_recipients_total{outcome="deferred"}[10m]))
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} answers most recipients with a temporary error"
          action: "If `securanet status` shows no problem, mailboxes are full or a sender is at its limit."
          runbook: monitoring.md#clients-are-not-served
      - alert: SecuranetSmtpSlow
        expr: >-
          histogram_quantile(0.9, sum by (instance, le) (rate(securanet_smtp_commit_seconds_bucket[10m]))) > 5
          and sum by (instance) (increase(securanet_smtp_messages_total{outcome="kept"}[10m])) > 20
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} needs more than 5 s to accept a tenth of the messages"
          action: "Check the disks of the stores, the links between the sites, and the filters."
          runbook: monitoring.md#clients-are-not-served
      # Wrong passwords cause no alert: scanners send them all day.
      - alert: SecuranetLoginsUnavailable
        expr: >-
          sum by (instance) (increase(securanet_logins_total{outcome="unavailable"}[10m])) > 5
          unless sum by (instance) (increase(securanet_logins_total{outcome="done"}[10m]))
          >= sum by (instance) (increase(securanet_logins_total{outcome="unavailable"}[10m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot check most passwords: users cannot log in"
          action: "`securanet status` on that gateway names the group or the source that does not respond."
          runbook: monitoring.md#clients-are-not-served
      - alert: SecuranetImapCommandsFail
        expr: >-
          sum by (instance) (increase(securanet_imap_commands_total{status="NO"}[10m])) > 100
          unless sum by (instance) (increase(securanet_imap_commands_total{status="OK"}[10m]))
          >= sum by (instance) (increase(securanet_imap_commands_total{status="NO"}[10m]))
          unless 2 * sum by (instance) (increase(securanet_logins_total{outcome!~"done|unavailable"}[10m]))
          >= sum by (instance) (increase(securanet_imap_commands_total{status="NO"}[10m]))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} answers most IMAP commands with NO, and not for wrong passwords"
          action: "If `securanet status` shows no problem, a client repeats a command that fails."
          runbook: monitoring.md#clients-are-not-served
      - alert: SecuranetPop3MaildropsFail
        expr: >-
          sum by (instance) (increase(securanet_pop3_maildrops_total{outcome="failed"}[10m])) > 5
          unless sum by (instance) (increase(securanet_pop3_maildrops_total{outcome="opened"}[10m]))
          >= sum by (instance) (increase(securanet_pop3_maildrops_total{outcome="failed"}[10m]))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot open most mailboxes for POP3"
          action: "`securanet status` names the group that has no majority: start its stores."
          runbook: monitoring.md#clients-are-not-served
      - alert: SecuranetListenerFull
        expr: sum by (instance, listener) (increase(securanet_connections_refused_total{reason="too_many_connections"}[5m])) > 5
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: listener {{ $labels.listener }} is at its limit and refuses clients"
          action: "Add a gateway, or raise connections_max of the listener."
          runbook: monitoring.md#clients-are-not-served
