# Alerts for the stores of a cluster. `severity: page`: mail is not delivered, or one more failure would stop it; `ticket`
# can wait for office hours. Remedies: the page of the manual in `runbook`.
#
# Each store exports the state of the whole cluster, so the rules also suit a Prometheus for each site.
groups:
  - name: securanet-cluster
    rules:
      - alert: SecuranetGroupWithoutLeader
        expr: >-
          max by (group) (securanet_group_leader) == 0
          unless max by (group) (securanet_cluster_group_has_leader) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "group {{ $labels.group }} has no leader: its mail is refused temporarily"
          action: "Start the nodes that `securanet status` reports as unreachable. If they are lost for good, use `securanet group recover`."
          runbook: troubleshooting.md#failed-shard
      # The stores report it, because the targets of gateways vanish when they are scaled to zero. With the 30 seconds between
      # two counts, and a minute each between scrapes and evaluations, it fires within five minutes.
      - alert: SecuranetNoGateway
        expr: max(securanet_cluster_gateways) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "no gateway runs: no mail is received, read or sent"
          action: "Start a gateway. If they run, their log says why they cannot join or reach the stores."
          runbook: monitoring.md#no-gateway
      # A site that has had no gateway for a day is not meant to have one.
      - alert: SecuranetSiteWithoutGateway
        expr: >-
          max by (at) (securanet_cluster_site_gateways) == 0
          and max by (at) (max_over_time(securanet_cluster_site_gateways[1d])) > 0
          unless on () max(securanet_cluster_gateways) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "no gateway runs at site {{ $labels.at }}: clients must use the other sites"
          action: "Start a gateway there, or take the site's address out of DNS."
          runbook: monitoring.md#no-gateway
      - alert: SecuranetMemberSilent
        expr: max by (group, member) (securanet_group_member_silent_seconds) > 60
        labels: {severity: page}
        annotations:
          summary: "node {{ $labels.member }} does not respond to the leader of group {{ $labels.group }}"
          action: "Check the node and its network connection. `securanet status` shows which further failures the cluster survives."
          runbook: monitoring.md#node-down
      # A cluster of one or two stores never survives the loss of one. After the removal of a third, this fires for a day.
      - alert: SecuranetNoNodeMayBeLost
        expr: >-
          max by (loss) (securanet_survives{loss="node"}) == 0
          unless on () max(max_over_time(securanet_cluster_stores[1d])) < 3
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "the cluster does not survive the loss of any one store"
          action: "`securanet status` names the nodes that must not fail now, and the problems of the others."
          runbook: cluster.md#failures-that-a-cluster-survives
      # The same for a cluster whose stores are at one or two sites.
      - alert: SecuranetNoSiteMayBeLost
        expr: >-
          max by (loss) (securanet_survives{loss="site"}) == 0
          unless on () max(max_over_time(securanet_cluster_store_sites[1d])) < 3
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "the cluster does not survive the loss of any one site"
          action: "`securanet status` names the site. Start the stores of the other sites, or add a store there."
          runbook: cluster.md#failures-that-a-cluster-survives
      # Placements with sites may differ in their number of voters; SecuranetReplicasMissing covers their shards.
      - alert: SecuranetVotersMissing
        expr: >-
          max by (group) (securanet_group_voters unless on (group) securanet_shard_replicas_missing)
          < on () group_left () max(securanet_group_voters unless on (group) securanet_shard_replicas_missing)
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "group {{ $labels.group }} has {{ $value }} voters, fewer than other groups"
          action: "No store has replaced the missing voter. The log of the group's leader has the reason."
          runbook: cluster.md#sites
      - alert: SecuranetMemberLags
        expr: max by (group, member) (securanet_group_member_lag_entries) > 1000
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "node {{ $labels.member }} is {{ $value }} entries behind in group {{ $labels.group }}: it does not count for redundancy"
          action: "Its disk or its network connection is too slow for the write load."
          runbook: monitoring.md#groups
      - alert: SecuranetClockWrong
        expr: max by (node) (abs(securanet_peer_clock_ahead_seconds)) > 0.5
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "the clocks of {{ $labels.node }} and of another store differ by {{ $value }} s: the node with the wrong clock leads no group"
          action: "`securanet status` names the node whose clock is wrong. Correct it, and check that NTP runs there."
          runbook: troubleshooting.md#clocks
      - alert: SecuranetReplicaHollow
        expr: max by (instance, group) (securanet_group_hollow) == 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is missing blobs of group {{ $labels.group }}: it does not count for redundancy"
          action: "securanet_group_hollow_blobs should decrease. If it does not, the log names the blobs that cannot be fetched."
          runbook: monitoring.md#traffic-between-sites
      - alert: SecuranetBlobsAwaited
        expr: max by (instance) (securanet_blobs_awaited - on (instance) sum by (instance) (securanet_group_hollow_blobs)) > 100
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }}: changes wait for {{ $value }} blobs from other nodes"
          action: "The bandwidth between the sites is too low for the mail, or another node cannot read its copies: see the logs."
          runbook: troubleshooting.md#narrow-links
      - alert: SecuranetOutboundDueNotTaken
        expr: max by (group) (securanet_outbound_oldest_due_seconds) > 600
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "group {{ $labels.group }}: outbound mail has been due for {{ $value }} s and no node delivers it"
          action: "Check that a node has delivery.enabled = true. Its log has the reason why its worker has no lease."
          runbook: sending.md#queue-and-retries
      - alert: SecuranetMailWaitsForMailboxes
        expr: max by (group) (securanet_queue_oldest_pending_seconds) > 300
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "group {{ $labels.group }}: accepted mail has waited for {{ $value }} s for its delivery to local mailboxes"
          action: "The mail is safe. `securanet status` names the group of these mailboxes, which has no majority: start its stores."
          runbook: troubleshooting.md#failed-shard
      - alert: SecuranetDiskBelowReserve
        expr: securanet_disk_free_bytes < on (instance) securanet_disk_reserve_bytes
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses mail: free disk space is below the reserve"
          action: "Free disk space. Until then, lower disk_reserve_bytes and restart the node if necessary."
          runbook: monitoring.md#disk-space
      - alert: SecuranetStoreFilling
        expr: max by (store) (securanet_store_fill_ratio) >= 0.8
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "store {{ $labels.store }} has used {{ $value | humanizePercentage }} of its capacity"
          action: "Enlarge it, or add a store at its site. From 90 % on, no replica or account moves to it."
          runbook: placements.md#growing-capacity
      - alert: SecuranetReplicasMissing
        expr: min by (group) (securanet_shard_replicas_missing) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "shard {{ $labels.group }} lacks a complete replica at {{ $value }} of its sites"
          action: "`securanet status` names the site and the cause. Start or add a store there, or wait for the copy."
          runbook: troubleshooting.md#missing-replicas
      - alert: SecuranetMovesStalled
        expr: min(securanet_account_moves{state="stalled"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} account moves make no progress"
          action: "`securanet move list` shows why they wait. They continue once the cause is gone."
          runbook: moves.md#why-a-move-waits
      - alert: SecuranetRoundTripLong
        expr: max by (from, to) (securanet_site_round_trip_seconds) > 0.33
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "a round trip between sites {{ $labels.from }} and {{ $labels.to }} takes {{ $value }} s; 0.3 s are supported"
          action: "Look for congestion or a detour. Until then, leaders may change and commits are slow."
          runbook: troubleshooting.md#narrow-links
