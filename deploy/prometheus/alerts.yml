# Alert rules for Millrace. They take the label `job` to identify a cluster.
# docs/operate/runbooks.md has a section for each; `promtool test rules alerts_test.yml` tests them.
groups:
  - name: millrace-cluster
    rules:
      - alert: MillraceNodeDown
        expr: up == 0 and on (job, instance) last_over_time(millrace_build_info[1d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} does not respond to scrapes."
          runbook: docs/operate/runbooks.md#millracenodedown
      - alert: MillraceNodeNotReady
        expr: millrace_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has not been ready for 15 minutes."
          runbook: docs/operate/runbooks.md#millracenodenotready
      - alert: MillraceNoMetadataLeader
        expr: millrace_metadata_unreachable == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} knows no metadata leader."
          runbook: docs/operate/runbooks.md#millracenometadataleader
      - alert: MillraceNodesFenced
        expr: max by (job) (millrace_nodes_fenced) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} node(s) are down."
          runbook: docs/operate/runbooks.md#millracenodesfenced
      - alert: MillraceNodeStale
        expr: millrace_metadata_stale > 0 unless millrace_metadata_unreachable > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not hear from the leaders of some partitions."
          runbook: docs/operate/runbooks.md#millracenodestale
      - alert: MillraceTooFewVoters
        expr: max by (job) (millrace_metadata_voters_missing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The metadata quorum lacks {{ $value }} voter(s), and tolerates fewer failures than intended."
          runbook: docs/operate/runbooks.md#millracetoofewvoters
      - alert: MillraceTooFewReplicas
        expr: max by (job) (millrace_partitions_lacking_replicas) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partition(s) have fewer replicas than before the recovery."
          runbook: docs/operate/runbooks.md#millracetoofewreplicas
      - alert: MillracePartitionsWithoutLeader
        expr: max by (job) (millrace_partitions_without_leader) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partition(s) have no leader."
          runbook: docs/operate/runbooks.md#millracepartitionswithoutleader
      - alert: MillracePartitionsUnderMinIsr
        expr: sum by (job) (millrace_partitions_under_min_insync) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partition(s) reject acks=all."
          runbook: docs/operate/runbooks.md#millracepartitionsunderminisr
      - alert: MillracePartitionsUnderReplicated
        expr: sum by (job) (millrace_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partition(s) have a replica out of the ISR."
          runbook: docs/operate/runbooks.md#millracepartitionsunderreplicated
      - alert: MillraceFrequentElections
        expr: sum by (job) (increase(millrace_elections_total[10m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Leaders have kept changing for 30 minutes."
          runbook: docs/operate/runbooks.md#millracefrequentelections
  - name: millrace-storage
    rules:
      - alert: MillraceDiskFull
        expr: millrace_disk_full > 0 or millrace_log_dirs_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} rejects produce because its disk is full."
          runbook: docs/operate/runbooks.md#millracediskfull
      - alert: MillraceDiskFillingUp
        expr: predict_linear(millrace_disk_available_bytes[1h], 4 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours."
          runbook: docs/operate/runbooks.md#millracediskfillingup
      - alert: MillraceLogDirOffline
        expr: millrace_log_dirs_offline > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} drive(s) of {{ $labels.instance }} have failed."
          runbook: docs/operate/runbooks.md#millracelogdiroffline
      - alert: MillraceDiskHung
        expr: millrace_health_problems{kind="stalled-disks"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A drive of {{ $labels.instance }} completes no writes."
          runbook: docs/operate/runbooks.md#millracediskhung
      - alert: MillraceWalCopiesMissing
        expr: millrace_wal_copies_missing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The WALs of {{ $labels.instance }} lack {{ $value }} of their copies."
          runbook: docs/operate/runbooks.md#millracewalcopiesmissing
      - alert: MillraceReplicasOffline
        expr: millrace_replicas_offline > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replica(s) on {{ $labels.instance }} are offline after a storage error."
          runbook: docs/operate/runbooks.md#millracereplicasoffline
      - alert: MillraceCorruptSegments
        expr: millrace_segments_to_repair + millrace_scrub_corrupt_segments > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} has found corrupt segments."
          runbook: docs/operate/runbooks.md#millracecorruptsegments
      - alert: MillraceSlowWalSync
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(millrace_shard_wal_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "WAL syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }} at p99."
          runbook: docs/operate/runbooks.md#millraceslowwalsync
  - name: millrace-load
    rules:
      - alert: MillraceShardSaturated
        expr: rate(millrace_shard_busy_seconds_total[5m]) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} busy."
          runbook: docs/operate/runbooks.md#millraceshardsaturated
      - alert: MillraceShardStalls
        expr: rate(millrace_shard_stall_seconds_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} is stalled {{ $value | humanizePercentage }} of the time."
          runbook: docs/operate/runbooks.md#millraceshardstalls
      - alert: MillraceFileDescriptors
        expr: process_open_fds / process_max_fds > 0.9 and on (job, instance) millrace_build_info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook: docs/operate/runbooks.md#millracefiledescriptors
      - alert: MillraceCertificateExpiring
        expr: millrace_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days."
          runbook: docs/operate/runbooks.md#millracecertificateexpiring
      - alert: MillraceHealthWarning
        expr: millrace_health_warnings{kind!~"certificate-expiring|missing-wal-copies"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has a health warning: {{ $labels.kind }}."
          runbook: docs/operate/runbooks.md#millracehealthwarning
      - alert: MillraceSeriesOmitted
        expr: millrace_series_omitted > 0
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "Node {{ $labels.instance }} omits {{ $value }} {{ $labels.kind }} series."
          runbook: docs/operate/runbooks.md#millraceseriesomitted
  - name: millrace-clients
    rules:
      - alert: MillraceRequestErrors
        expr: |
          sum by (job, api, error) (rate(millrace_api_errors_total{api=~"Produce|Fetch|OffsetCommit"}[5m]))
            / on (job, api) group_left sum by (job, api) (rate(millrace_api_requests_total[5m])) > 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.api }} requests fail with {{ $labels.error }}."
          runbook: docs/operate/runbooks.md#millracerequesterrors
      - alert: MillraceConsumerLag
        expr: |
          max by (job, group) (millrace_group_lag_seconds) > 300
            and max by (job, group) (millrace_group_members) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} lags by {{ $value | humanizeDuration }}."
          runbook: docs/operate/runbooks.md#millraceconsumerlag
      - alert: MillraceConsumerGroupStopped
        expr: |
          max by (job, group) (millrace_group_lag_seconds) > 300
            and max by (job, group) (millrace_group_members) == 0
            and max by (job, group) (max_over_time(millrace_group_members[6h])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} has lost all its members, and records are waiting."
          runbook: docs/operate/runbooks.md#millraceconsumergroupstopped
      - alert: MillraceFrequentRebalances
        expr: sum by (job, group) (increase(millrace_group_rebalances_total[10m])) > 3
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} has kept rebalancing for 30 minutes."
          runbook: docs/operate/runbooks.md#millracefrequentrebalances
      - alert: MillraceHangingTransaction
        expr: millrace_open_transaction_age_ms_max > 20 * 60 * 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open for more than 20 minutes."
          runbook: docs/operate/runbooks.md#millracehangingtransaction
  - name: millrace-backups
    rules:
      - alert: MillraceBackupOverdue
        expr: max by (job) (millrace_backup_overdue_ms_max) / 1000 > 10 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A backup is {{ $value | humanizeDuration }} older than its interval allows."
          runbook: docs/operate/runbooks.md#millracebackupoverdue
      - alert: MillraceObjectStoreUnusable
        expr: millrace_remote_store_failing > 0 or millrace_remote_store_conflict > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has not been able to use the object store for 10 minutes."
          runbook: docs/operate/runbooks.md#millraceobjectstoreunusable
  - name: millrace-links
    rules:
      - alert: MillraceLinkLag
        expr: |
          max by (job, link) (millrace_link_lag_seconds) > 300
            or max by (job, link) (millrace_link_sync_age_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} lags by {{ $value | humanizeDuration }}."
          runbook: docs/operate/runbooks.md#millracelinklag
      - alert: MillraceLinkFailed
        expr: max by (job, link) (millrace_link_topics_failed) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} topic(s) of link {{ $labels.link }} are not being mirrored."
          runbook: docs/operate/runbooks.md#millracelinkfailed
