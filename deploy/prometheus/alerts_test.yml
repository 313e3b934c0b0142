# Each test has series that must fire its alert, and checks that no other alert or series fires.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: MillraceNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="m",instance="a"}', values: 1x4 0x55}
      - {series: 'up{job="m",instance="b"}', values: 0x60}
      - {series: 'millrace_build_info{job="m",instance="a"}', values: 1x4 stale}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceNodeDown",instance="a",job="m"}', value: 1}]
  - name: MillraceNodeNotReady
    interval: 1m
    input_series:
      - {series: 'millrace_ready{job="m",instance="a"}', values: 0x60}
      - {series: 'millrace_ready{job="m",instance="b"}', values: 1x10 0x10 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceNodeNotReady",instance="a",job="m"}', value: 1}]
  - name: MillraceNoMetadataLeader
    interval: 1m
    input_series:
      - {series: 'millrace_metadata_unreachable{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_metadata_unreachable{job="m",instance="b"}', values: 0x19 1 0x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceNoMetadataLeader",instance="a",job="m"}', value: 1}]
  - name: MillraceNodesFenced
    interval: 1m
    input_series:
      - {series: 'millrace_nodes_fenced{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_nodes_fenced{job="m",instance="b"}', values: 1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceNodesFenced",job="m"}', value: 1}]
  - name: MillraceNodeStale
    interval: 1m
    input_series:
      - {series: 'millrace_metadata_stale{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_metadata_unreachable{job="m",instance="a"}', values: 0x60}
      - {series: 'millrace_metadata_stale{job="m",instance="b"}', values: 0x19 1 0x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceNodeStale",instance="a",job="m"}', value: 1}]
  - name: MillraceTooFewVoters
    interval: 1m
    input_series:
      - {series: 'millrace_metadata_voters_missing{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_metadata_voters_missing{job="m",instance="b"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceTooFewVoters",job="m"}', value: 1}]
  - name: MillraceTooFewReplicas
    interval: 1m
    input_series:
      - {series: 'millrace_partitions_lacking_replicas{job="m",instance="a"}', values: 6x60}
      - {series: 'millrace_partitions_lacking_replicas{job="m",instance="b"}', values: 6x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceTooFewReplicas",job="m"}', value: 1}]
  - name: MillracePartitionsWithoutLeader
    interval: 1m
    input_series:
      - {series: 'millrace_partitions_without_leader{job="m",instance="a"}', values: 3x60}
      - {series: 'millrace_partitions_without_leader{job="m",instance="b"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillracePartitionsWithoutLeader",job="m"}', value: 1}]
  - name: MillracePartitionsUnderMinIsr
    interval: 1m
    input_series:
      - {series: 'millrace_partitions_under_min_insync{job="m",instance="a"}', values: 2x60}
      - {series: 'millrace_partitions_under_min_insync{job="m",instance="b"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillracePartitionsUnderMinIsr",job="m"}', value: 1}]
  - name: MillracePartitionsUnderReplicated
    interval: 1m
    input_series:
      - {series: 'millrace_partitions_under_replicated{job="m",instance="a"}', values: 2x10 0x50}
      - {series: 'millrace_partitions_under_replicated{job="m",instance="b"}', values: 0x10 2x50}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillracePartitionsUnderReplicated",job="m"}', value: 1}]
  - name: MillraceFrequentElections
    interval: 1m
    input_series:
      - {series: 'millrace_elections_total{job="m",instance="a"}', values: 0+1x60}
      - {series: 'millrace_elections_total{job="m",instance="b"}', values: 5x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="MillraceFrequentElections",job="m"}', value: 1}]
  - name: MillraceDiskFull
    interval: 1m
    input_series:
      - {series: 'millrace_disk_full{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_disk_full{job="m",instance="b"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceDiskFull",instance="a",job="m"}', value: 1}]
  - name: MillraceDiskFillingUp
    interval: 1m
    input_series:
      - {series: 'millrace_disk_available_bytes{job="m",instance="a"}', values: 20000-100x60}
      - {series: 'millrace_disk_available_bytes{job="m",instance="b"}', values: 20000-10x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="MillraceDiskFillingUp",instance="a",job="m"}', value: 1}]
  - name: MillraceLogDirOffline
    interval: 1m
    input_series:
      - {series: 'millrace_log_dirs_offline{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_log_dirs_offline{job="m",instance="b"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceLogDirOffline",instance="a",job="m"}', value: 1}]
  - name: MillraceDiskHung
    interval: 1m
    input_series:
      - {series: 'millrace_health_problems{job="m",instance="a",kind="stalled-disks"}', values: 1x60}
      - {series: 'millrace_health_problems{job="m",instance="b",kind="fenced-nodes"}', values: 1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceDiskHung",instance="a",job="m",kind="stalled-disks"}', value: 1}]
  - name: MillraceWalCopiesMissing
    interval: 1m
    input_series:
      - {series: 'millrace_wal_copies_missing{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_wal_copies_missing{job="m",instance="b"}', values: 0x60}
      - {series: 'millrace_health_warnings{job="m",instance="a",kind="missing-wal-copies"}', values: 1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceWalCopiesMissing",instance="a",job="m"}', value: 1}]
  - name: MillraceReplicasOffline
    interval: 1m
    input_series:
      - {series: 'millrace_replicas_offline{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_replicas_offline{job="m",instance="b"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceReplicasOffline",instance="a",job="m"}', value: 1}]
  - name: MillraceCorruptSegments
    interval: 1m
    input_series:
      - {series: 'millrace_segments_to_repair{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_segments_to_repair{job="m",instance="b"}', values: 0x60}
      - {series: 'millrace_scrub_corrupt_segments{job="m",instance="a"}', values: 0x60}
      - {series: 'millrace_scrub_corrupt_segments{job="m",instance="b"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceCorruptSegments",instance="a",job="m"}', value: 1}]
  - name: MillraceSlowWalSync
    interval: 1m
    input_series:
      - {series: 'millrace_shard_wal_sync_seconds_bucket{job="m",instance="a",shard="0",le="0.05"}', values: 0+90x60}
      - {series: 'millrace_shard_wal_sync_seconds_bucket{job="m",instance="a",shard="0",le="0.5"}', values: 0+100x60}
      - {series: 'millrace_shard_wal_sync_seconds_bucket{job="m",instance="a",shard="0",le="+Inf"}', values: 0+100x60}
      - {series: 'millrace_shard_wal_sync_seconds_bucket{job="m",instance="b",shard="0",le="0.05"}', values: 0+100x60}
      - {series: 'millrace_shard_wal_sync_seconds_bucket{job="m",instance="b",shard="0",le="0.5"}', values: 0+100x60}
      - {series: 'millrace_shard_wal_sync_seconds_bucket{job="m",instance="b",shard="0",le="+Inf"}', values: 0+100x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceSlowWalSync",instance="a",job="m"}', value: 1}]
  - name: MillraceShardSaturated
    interval: 1m
    input_series:
      - {series: 'millrace_shard_busy_seconds_total{job="m",instance="a",shard="0"}', values: 0+58x60}
      - {series: 'millrace_shard_busy_seconds_total{job="m",instance="b",shard="0"}', values: 0+40x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="MillraceShardSaturated",instance="a",job="m",shard="0"}', value: 1}]
  - name: MillraceShardStalls
    interval: 1m
    input_series:
      - {series: 'millrace_shard_stall_seconds_total{job="m",instance="a",shard="0"}', values: 0+6x60}
      - {series: 'millrace_shard_stall_seconds_total{job="m",instance="b",shard="0"}', values: 0+1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceShardStalls",instance="a",job="m",shard="0"}', value: 1}]
  - name: MillraceFileDescriptors
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="m",instance="a"}', values: 950x60}
      - {series: 'process_open_fds{job="m",instance="b"}', values: 950x60}
      - {series: 'process_max_fds{job="m",instance="a"}', values: 1000x60}
      - {series: 'process_max_fds{job="m",instance="b"}', values: 1000x60}
      - {series: 'millrace_build_info{job="m",instance="a"}', values: 1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceFileDescriptors",instance="a",job="m"}', value: 1}]
  - name: MillraceCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'millrace_tls_certificate_expiry_timestamp_seconds{job="m",instance="a"}', values: 86400x60}
      - {series: 'millrace_tls_certificate_expiry_timestamp_seconds{job="m",instance="b"}', values: 2592000x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceCertificateExpiring",instance="a",job="m"}', value: 1}]
  - name: MillraceHealthWarning
    interval: 1m
    input_series:
      - {series: 'millrace_health_warnings{job="m",instance="a",kind="clock-skew"}', values: 1x60}
      - {series: 'millrace_health_warnings{job="m",instance="b",kind="certificate-expiring"}', values: 1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceHealthWarning",instance="a",job="m",kind="clock-skew"}', value: 1}]
  - name: MillraceSeriesOmitted
    interval: 1m
    input_series:
      - {series: 'millrace_series_omitted{job="m",instance="a",kind="topic"}', values: 7x60}
      - {series: 'millrace_series_omitted{job="m",instance="b",kind="topic"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="MillraceSeriesOmitted",instance="a",job="m",kind="topic"}', value: 1}]
  - name: MillraceRequestErrors
    interval: 1m
    input_series:
      - {series: 'millrace_api_requests_total{job="m",instance="a",api="Produce"}', values: 0+100x60}
      - {series: 'millrace_api_errors_total{job="m",instance="a",api="Produce",error="MESSAGE_TOO_LARGE"}', values: 0+10x60}
      - {series: 'millrace_api_errors_total{job="m",instance="a",api="Produce",error="NOT_LEADER_OR_FOLLOWER"}', values: 0+1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="MillraceRequestErrors",api="Produce",error="MESSAGE_TOO_LARGE",job="m"}', value: 1}]
  - name: MillraceConsumerLag
    interval: 1m
    input_series:
      - {series: 'millrace_group_lag_seconds{job="m",instance="a",group="slow"}', values: 600x14 stale}
      - {series: 'millrace_group_members{job="m",instance="a",group="slow"}', values: 1x14 stale}
      - {series: 'millrace_group_lag_seconds{job="m",instance="b",group="slow"}', values: _x15 600x45}
      - {series: 'millrace_group_members{job="m",instance="b",group="slow"}', values: _x15 1x45}
      - {series: 'millrace_group_lag_seconds{job="m",instance="a",group="fast"}', values: 2x60}
      - {series: 'millrace_group_members{job="m",instance="a",group="fast"}', values: 1x60}
      - {series: 'millrace_group_lag_seconds{job="m",instance="a",group="unused"}', values: 9000x60}
      - {series: 'millrace_group_members{job="m",instance="a",group="unused"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceConsumerLag",group="slow",job="m"}', value: 1}]
    # The alert has outlasted a change of the group's coordinator.
    alert_rule_test:
      - alertname: MillraceConsumerLag
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: m, group: slow}
            exp_annotations: {summary: Group slow lags by 10m 0s., runbook: "docs/operate/runbooks.md#millraceconsumerlag"}
  - name: MillraceConsumerGroupStopped
    interval: 1m
    input_series:
      - {series: 'millrace_group_lag_seconds{job="m",instance="a",group="gone"}', values: 0+60x60}
      - {series: 'millrace_group_members{job="m",instance="a",group="gone"}', values: 2x2 0x58}
      - {series: 'millrace_group_lag_seconds{job="m",instance="a",group="done"}', values: 0x60}
      - {series: 'millrace_group_members{job="m",instance="a",group="done"}', values: 2x2 0x58}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceConsumerGroupStopped",group="gone",job="m"}', value: 1}]
  - name: MillraceFrequentRebalances
    interval: 1m
    input_series:
      - {series: 'millrace_group_rebalances_total{job="m",instance="a",group="flapping"}', values: 0+1x60}
      - {series: 'millrace_group_rebalances_total{job="m",instance="a",group="deployed"}', values: 0+20x5 100x55}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="MillraceFrequentRebalances",group="flapping",job="m"}', value: 1}]
  - name: MillraceHangingTransaction
    interval: 1m
    input_series:
      - {series: 'millrace_open_transaction_age_ms_max{job="m",instance="a"}', values: 1200000+60000x60}
      - {series: 'millrace_open_transaction_age_ms_max{job="m",instance="b"}', values: 500x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceHangingTransaction",instance="a",job="m"}', value: 1}]
  - name: MillraceBackupOverdue
    interval: 1m
    input_series:
      - {series: 'millrace_backup_overdue_ms_max{job="stuck",instance="a"}', values: 0+60000x60}
      - {series: 'millrace_backup_overdue_ms_max{job="stuck",instance="b"}', values: 0x60}
      - {series: 'millrace_backup_overdue_ms_max{job="busy",instance="c"}', values: 20000x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MillraceBackupOverdue",job="stuck"}', value: 1}]
  - name: MillraceObjectStoreUnusable
    interval: 1m
    input_series:
      - {series: 'millrace_remote_store_failing{job="m",instance="a"}', values: 1x60}
      - {series: 'millrace_remote_store_failing{job="m",instance="b"}', values: 0x60}
      - {series: 'millrace_remote_store_conflict{job="m",instance="b"}', values: 1x60}
      - {series: 'millrace_remote_store_failing{job="m",instance="c"}', values: 1x3 0x57}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MillraceObjectStoreUnusable",instance="a",job="m"}', value: 1}
          - {labels: '{alertname="MillraceObjectStoreUnusable",instance="b",job="m"}', value: 1}
  - name: MillraceLinkLag
    interval: 1m
    input_series:
      - {series: 'millrace_link_lag_seconds{job="m",instance="a",link="cut"}', values: 0+60x60}
      - {series: 'millrace_link_lag_seconds{job="m",instance="a",link="unsynced"}', values: 0x60}
      - {series: 'millrace_link_sync_age_seconds{job="m",instance="a",link="unsynced"}', values: 0+60x60}
      - {series: 'millrace_link_lag_seconds{job="m",instance="a",link="current"}', values: 1x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MillraceLinkLag",job="m",link="cut"}', value: 1}
          - {labels: '{alertname="MillraceLinkLag",job="m",link="unsynced"}', value: 1}
  - name: MillraceLinkFailed
    interval: 1m
    input_series:
      - {series: 'millrace_link_topics_failed{job="m",instance="a",link="dc1"}', values: 0x2 1x58}
      - {series: 'millrace_link_topics_failed{job="m",instance="b",link="dc1"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="MillraceLinkFailed",job="m",link="dc1"}', value: 1}]
