# Alerts for nodes that do not report, and for certificates. They expect that the scrape job of all nodes is named
# `securanet`. `severity: page`: mail is not delivered, or one more failure would stop it; `ticket` can wait for office
# hours. Remedies: the manual's page in `runbook`.
groups:
  - name: securanet-nodes
    rules:
      - alert: SecuranetNodeDown
        expr: up{job="securanet"} == 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not respond to Prometheus"
          action: "Check the machine, the process and its log. `securanet status` on another node shows what the cluster still survives."
          runbook: monitoring.md#node-down
      - alert: SecuranetNoStoreReports
        expr: absent(securanet_group_leader)
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "no store exports metrics: no other alert about mail can fire"
          action: "If the stores run, correct the addresses of the scrape job, or the firewall. Otherwise start them."
          runbook: monitoring.md#node-down
      - alert: SecuranetNoTargets
        expr: absent(up{job="securanet"})
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "Prometheus has no targets in the job `securanet`: nothing is monitored"
          action: "Correct the scrape configuration or the service discovery."
          runbook: monitoring.md#scraping
      - alert: SecuranetGroupStopped
        expr: max by (instance, group) (securanet_group_stopped) == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: the replica of group {{ $labels.group }} has stopped after an error"
          action: "The ERROR line in its log has the reason. Restart the node; if the error returns, replace the node's disk."
          runbook: cluster.md#replace-a-disk
      - alert: SecuranetCertificateExpiresSoon
        expr: min by (instance, certificate) (securanet_tls_certificate_expiry_seconds) - time() < 14 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: certificate {{ $labels.certificate }} expires in {{ $value | humanizeDuration }}"
          action: "Renew it. The node reads the new files within seconds, without a restart."
          runbook: install.md#certificates
      - alert: SecuranetCertificateExpires
        expr: min by (instance, certificate) (securanet_tls_certificate_expiry_seconds) - time() < 2 * 86400
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: certificate {{ $labels.certificate }} expires in two days or has expired; clients will refuse it"
          action: "Renew it now. The node reads the new files within seconds, without a restart."
          runbook: install.md#certificates
      - alert: SecuranetCertificateNotReloaded
        expr: sum by (instance, listener) (increase(securanet_tls_reloads_total{outcome="failed"}[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: the new certificate of listener {{ $labels.listener }} cannot be used; the old one is still in use"
          action: "The log line `certificates not reloaded` has the reason."
          runbook: install.md#certificates
      - alert: SecuranetAuthenticationResolverDown
        expr: max by (instance) (securanet_authentication_resolver_down) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} accepts mail without checks of SPF, DKIM and DMARC: no DNS resolver responds"
          action: "Restore the resolver, or add another one to `delivery.dns.servers`."
          runbook: authentication.md#dns-outages
      - alert: SecuranetFilterDown
        expr: max by (instance, filter) (securanet_filter_down) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }}: filter {{ $labels.filter }} does not work; mail is deferred or accepted unchecked"
          action: "`securanet status` on that gateway names the cause."
          runbook: filters.md#failures
      - alert: SecuranetAccountSuspected
        expr: sum by (instance) (increase(securanet_accounts_suspected_total[30m])) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has found an account that seems compromised"
          action: "`securanet status` names it. Run `securanet account secure` or `securanet account release`."
          runbook: break_ins.md#compromised-accounts
      - alert: SecuranetSourceFailing
        expr: max by (instance, source) (securanet_source_failing) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot check passwords at source {{ $labels.source }}: only users with a recent login can log in"
          action: "`securanet source test` names the step that fails. Restore the directory servers, or the network to them."
          runbook: sources.md#outages
      - alert: SecuranetSourceSyncFailing
        expr: max by (source) (securanet_source_sync_failing) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "source {{ $labels.source }} is not synchronised: new, changed and disabled users are not noticed"
          action: "`securanet status` shows the reason and its remedy."
          runbook: synchronisation.md#blocked-runs
