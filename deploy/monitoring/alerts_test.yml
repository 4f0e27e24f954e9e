# Run with: promtool test rules alerts_test.yml
# In each test, the job "bad" must fire the alert and the job "good" must not.
rule_files: [alerts.yml]
tests:
  # The targets vanish from service discovery, as deleted pods do.
  - interval: 1m
    input_series:
      - {series: 'kahuna_build_info{job="bad",instance="n1"}', values: 1x5 stale}
      - {series: 'kahuna_build_info{job="good",instance="n1"}', values: 1x5 stale}
      - {series: 'kahuna_build_info{job="good",instance="n2"}', values: 1x200}
    external_labels: {runbook_base: 'https://git.example/kahuna/'}
    alert_rule_test:
      - alertname: KahunaDown
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: No node of the Kahuna cluster reports metrics.
              runbook: https://git.example/kahuna/docs/operations/runbook.md#kahunadown
  # Prometheus has no sample left of any node.
  - interval: 1m
    input_series:
      - {series: 'up{job="bad",instance="n1"}', values: 0x10}
    alert_rule_test:
      - alertname: KahunaDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No node of the Kahuna cluster reports metrics.
              runbook: docs/operations/runbook.md#kahunadown
  - interval: 1m
    input_series:
      - {series: 'kahuna_node_down{job="bad",instance="n1",node="n2"}', values: 0x10}
      - {series: 'kahuna_node_down{job="bad",instance="n1",node="n3"}', values: 1x10}
      - {series: 'kahuna_node_down{job="good",instance="n1",node="n2"}', values: 0x8 1 1}
    alert_rule_test:
      - alertname: KahunaNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, node: n3}
            exp_annotations:
              summary: 'A Kahuna node is unreachable: n3.'
              runbook: docs/operations/runbook.md#kahunanodedown
  - interval: 1m
    input_series:
      - {series: 'kahuna_cluster_health{job="bad",instance="n1"}', values: 2x90}
      - {series: 'kahuna_cluster_health{job="good",instance="n1"}', values: 1x90}
    alert_rule_test:
      - alertname: KahunaUnavailable
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: Some reads or writes of the Kahuna cluster fail.
              runbook: docs/operations/runbook.md#kahunaunavailable
  - interval: 1m
    input_series:
      - {series: 'up{job="bad",instance="n1"}', values: 1x10 0x79}
      - {series: 'kahuna_build_info{job="bad",instance="n1"}', values: 1x10}
      - {series: 'up{job="good",instance="n1"}', values: 1x10 0x79}
    alert_rule_test:
      - alertname: KahunaNoMetrics
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: Prometheus cannot scrape a Kahuna node.
              runbook: docs/operations/runbook.md#kahunanometrics
  - interval: 1m
    input_series:
      - {series: 'kahuna_partitions_under_replicated{job="bad",instance="n1"}', values: 3x90}
      - {series: 'kahuna_partitions_under_replicated{job="good",instance="n1"}', values: 0x80 3x9}
    alert_rule_test:
      - alertname: KahunaUnderReplicated
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations:
              summary: Some Kahuna partitions have too few healthy replicas.
              runbook: docs/operations/runbook.md#kahunaunderreplicated
  - interval: 1m
    input_series:
      - {series: 'kahuna_leader_changes_total{job="bad",instance="n1"}', values: 0+2x90}
      - {series: 'kahuna_partitions{job="bad",instance="n1"}', values: 4x90}
      - {series: 'kahuna_leader_changes_total{job="good",instance="n1"}', values: 0x80 5x9}
      - {series: 'kahuna_partitions{job="good",instance="n1"}', values: 4x90}
    alert_rule_test:
      - alertname: KahunaFrequentElections
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations:
              summary: Kahuna partitions change their leaders often.
              runbook: docs/operations/runbook.md#kahunafrequentelections
  - interval: 1m
    input_series:
      - {series: 'kahuna_log_fsync_duration_seconds_bucket{job="bad",instance="n1",le="0.1"}', values: 0x90}
      - {series: 'kahuna_log_fsync_duration_seconds_bucket{job="bad",instance="n1",le="1"}', values: 0+60x90}
      - {series: 'kahuna_log_fsync_duration_seconds_bucket{job="bad",instance="n1",le="+Inf"}', values: 0+60x90}
      - {series: 'kahuna_log_fsync_duration_seconds_bucket{job="good",instance="n1",le="0.1"}', values: 0+60x90}
      - {series: 'kahuna_log_fsync_duration_seconds_bucket{job="good",instance="n1",le="+Inf"}', values: 0+60x90}
    alert_rule_test:
      - alertname: KahunaSlowDisk
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: Syncs of the Raft log are slow.
              runbook: docs/operations/runbook.md#kahunaslowdisk
  - interval: 1m
    input_series:
      - {series: 'kahuna_commit_duration_seconds_bucket{job="bad",instance="n1",le="0.25"}', values: 0x90}
      - {series: 'kahuna_commit_duration_seconds_bucket{job="bad",instance="n1",le="1"}', values: 0+60x90}
      - {series: 'kahuna_commit_duration_seconds_bucket{job="bad",instance="n1",le="+Inf"}', values: 0+60x90}
      - {series: 'kahuna_commit_duration_seconds_bucket{job="good",instance="n1",le="0.25"}', values: 0+60x90}
      - {series: 'kahuna_commit_duration_seconds_bucket{job="good",instance="n1",le="+Inf"}', values: 0+60x90}
    alert_rule_test:
      - alertname: KahunaSlowCommits
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: Kahuna commits writes slowly.
              runbook: docs/operations/runbook.md#kahunaslowcommits
  - interval: 1m
    input_series:
      - {series: 'kahuna_errors_total{job="bad",instance="n1",prefix="UNCERTAIN"}', values: 0+20x90}
      - {series: 'kahuna_commands_total{job="bad",instance="n1"}', values: 0+1000x90}
      - {series: 'kahuna_errors_total{job="good",instance="n1",prefix="CONFLICT"}', values: 0+500x90}
      - {series: 'kahuna_errors_total{job="good",instance="n1",prefix="UNCERTAIN"}', values: 0+1x90}
      - {series: 'kahuna_commands_total{job="good",instance="n1"}', values: 0+1000x90}
    alert_rule_test:
      - alertname: KahunaClientErrors
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: Over 1% of the commands fail because of the Kahuna cluster.
              runbook: docs/operations/runbook.md#kahunaclienterrors
  - interval: 1m
    input_series:
      - {series: 'kahuna_connections_rejected_total{job="bad",instance="n1"}', values: 0x80 1+5x9}
      - {series: 'kahuna_connections_rejected_total{job="good",instance="n1"}', values: 0x85 3x4}
    alert_rule_test:
      - alertname: KahunaClientsRefused
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna node keeps refusing new clients.
              runbook: docs/operations/runbook.md#kahunaclientsrefused
  - interval: 1m
    input_series:
      - {series: 'kahuna_disk_free_bytes{job="bad",instance="n1"}', values: 3000-10x90}
      - {series: 'kahuna_disk_reserve_bytes{job="bad",instance="n1"}', values: 100x90}
      - {series: 'kahuna_disk_free_bytes{job="good",instance="n1"}', values: 3000-1x90}
      - {series: 'kahuna_disk_reserve_bytes{job="good",instance="n1"}', values: 100x90}
    alert_rule_test:
      - alertname: KahunaDiskFilling
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna node will soon refuse writes for lack of disk space.
              runbook: docs/operations/runbook.md#kahunadiskfilling
  - interval: 1m
    input_series:
      - {series: 'kahuna_writes_refused{job="bad",instance="n1"}', values: 1x90}
      - {series: 'kahuna_writes_refused{job="good",instance="n1"}', values: 0x90}
    alert_rule_test:
      - alertname: KahunaWritesRefused
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna node refuses writes because its disk is nearly full.
              runbook: docs/operations/runbook.md#kahunawritesrefused
  - interval: 1m
    input_series:
      - {series: 'kahuna_memory_refusals_total{job="bad",instance="n1"}', values: 0+5x90}
      - {series: 'kahuna_memory_refusals_total{job="good",instance="n1"}', values: 5x90}
    alert_rule_test:
      - alertname: KahunaMemoryExhausted
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna node refuses commands for lack of memory.
              runbook: docs/operations/runbook.md#kahunamemoryexhausted
  - interval: 1m
    input_series:
      - {series: 'kahuna_history_excess_bytes{job="bad",instance="n1"}', values: 100x90}
      - {series: 'kahuna_history_excess_bytes{job="good",instance="n1"}', values: 0x90}
      - {series: 'kahuna_history_early_advances_total{job="good",instance="n1"}', values: 2x90}
    alert_rule_test:
      - alertname: KahunaHistoryOverLimit
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: The history has reached history-bytes-max.
              runbook: docs/operations/runbook.md#kahunahistoryoverlimit
  - interval: 1m
    input_series:
      - {series: 'kahuna_consistency_mismatches_total{job="bad",instance="n1"}', values: 0x80 1x9}
      - {series: 'kahuna_consistency_mismatches_total{job="good",instance="n1"}', values: 0x90}
    alert_rule_test:
      - alertname: KahunaReplicasDiffer
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad, instance: n1}
            exp_annotations:
              summary: The replicas of a Kahuna partition held different data.
              runbook: docs/operations/runbook.md#kahunareplicasdiffer
  - interval: 1m
    input_series:
      - {series: 'kahuna_backup_failing{job="bad",instance="n1"}', values: 1x90}
      - {series: 'kahuna_backup_failing{job="good",instance="n1"}', values: 0x90}
    alert_rule_test:
      - alertname: KahunaBackupFailing
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations:
              summary: Scheduled Kahuna backups fail.
              runbook: docs/operations/runbook.md#kahunabackupfailing
  - interval: 1m
    input_series:
      - {series: 'kahuna_backup_last_success_timestamp_seconds{job="bad",instance="n1"}', values: 60x1800}
      - {series: 'kahuna_backup_last_success_timestamp_seconds{job="good",instance="n1"}', values: 0x900 50000x899}
    alert_rule_test:
      - alertname: KahunaBackupOld
        eval_time: 30h
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations:
              summary: The last scheduled Kahuna backup is over a day old.
              runbook: docs/operations/runbook.md#kahunabackupold
  - interval: 1m
    input_series:
      - {series: 'kahuna_clock_offset_seconds{job="bad",instance="n1"}', values: -2x90}
      - {series: 'kahuna_clock_offset_seconds{job="good",instance="n1"}', values: 0.01x87 8x2}
    alert_rule_test:
      - alertname: KahunaClockOffset
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: Kahuna's cluster time differs from the wall clock of a node.
              runbook: docs/operations/runbook.md#kahunaclockoffset
  - interval: 1m
    input_series:
      - {series: 'kahuna_certificate_expiry_timestamp_seconds{job="bad",instance="n1"}', values: 600000x90}
      - {series: 'kahuna_certificate_expiry_timestamp_seconds{job="good",instance="n1"}', values: 6000000x90}
    alert_rule_test:
      - alertname: KahunaCertificateExpiring
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna certificate expires within two weeks.
              runbook: docs/operations/runbook.md#kahunacertificateexpiring
  - interval: 1m
    input_series:
      - {series: 'kahuna_panics_total{job="bad",instance="n1"}', values: 0x80 1x9}
      - {series: 'kahuna_panics_total{job="good",instance="n1"}', values: 0x90}
    alert_rule_test:
      - alertname: KahunaPanics
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: A bug in Kahuna has closed a connection.
              runbook: docs/operations/runbook.md#kahunapanics
  - interval: 1m
    input_series:
      - {series: 'kahuna_foreign_nodes{job="bad",instance="n1"}', values: 0x90}
      - {series: 'kahuna_foreign_nodes{job="bad",instance="n2"}', values: 0x87 2 2 2}
      - {series: 'kahuna_foreign_nodes{job="good",instance="n1"}', values: 0x90}
    alert_rule_test:
      - alertname: KahunaForeignCluster
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: Two Kahuna clusters share addresses, and both grant the same locks.
              runbook: docs/operations/runbook.md#kahunaforeigncluster
  - interval: 1m
    input_series:
      - {series: 'kahuna_log_lines_dropped_total{job="bad",instance="n1"}', values: 0x80 7x9}
      - {series: 'kahuna_log_lines_dropped_total{job="good",instance="n1"}', values: 7x90}
    alert_rule_test:
      - alertname: KahunaLogLinesDropped
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna node cannot write its log and drops lines.
              runbook: docs/operations/runbook.md#kahunaloglinesdropped
  - interval: 1m
    input_series:
      - {series: 'kahuna_broken_links{job="bad",instance="n1"}', values: 0x80 1 0 1 0 1 0 1 0 1 1}
      - {series: 'kahuna_broken_links{job="good",instance="n1"}', values: 0x88 1 0}
    alert_rule_test:
      - alertname: KahunaBrokenLink
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: The link between two running Kahuna nodes is broken.
              runbook: docs/operations/runbook.md#kahunabrokenlink
  - interval: 1m
    input_series:
      - {series: 'kahuna_cluster_secret_mismatches{job="bad",instance="n1"}', values: 0x80 2x9}
      - {series: 'kahuna_cluster_secret_mismatches{job="good",instance="n1"}', values: 0x89 2}
    alert_rule_test:
      - alertname: KahunaSecretsDiffer
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna node has another cluster secret than its peers, and cannot reconnect to them.
              runbook: docs/operations/runbook.md#kahunasecretsdiffer
  - interval: 1m
    input_series:
      - {series: 'kahuna_certificate_unusable{job="bad",instance="n1",setting="tls-cert-file"}', values: _x80 1x10}
      - {series: 'kahuna_certificate_unusable{job="good",instance="n1",setting="tls-cert-file"}', values: _x90 1}
    alert_rule_test:
      - alertname: KahunaCertificateUnusable
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad, instance: n1, setting: tls-cert-file}
            exp_annotations:
              summary: The peers or clients of a Kahuna node would refuse its certificate.
              runbook: docs/operations/runbook.md#kahunacertificateunusable
  - interval: 1m
    input_series:
      - {series: 'kahuna_replaced_disk_replicas_missing{job="bad",instance="n1",node="n3"}', values: 0x80 4x9}
      - {series: 'kahuna_replaced_disk_replicas_missing{job="good",instance="n1",node="n3"}', values: 0x89 4}
    alert_rule_test:
      - alertname: KahunaDiskReplaced
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, node: n3}
            exp_annotations:
              summary: 'The disk of the Kahuna node n3 was replaced. Replicas still to be copied: 4.'
              runbook: docs/operations/runbook.md#kahunadiskreplaced
  - interval: 1m
    input_series:
      - {series: 'kahuna_waiting_to_stop{job="bad",instance="n1"}', values: 0x80 1x9}
      - {series: 'kahuna_waiting_to_stop{job="good",instance="n1"}', values: 0x89 1}
    alert_rule_test:
      - alertname: KahunaWaitsToStop
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: n1}
            exp_annotations:
              summary: A Kahuna node was told to stop, but its cluster cannot lose it yet.
              runbook: docs/operations/runbook.md#kahunawaitstostop
  - interval: 1m
    input_series:
      - {series: 'kahuna_node_slow_disk{job="bad",instance="n1",node="n3"}', values: 0x80 1x9}
      - {series: 'kahuna_node_slow_disk{job="good",instance="n1",node="n3"}', values: 0x88 1 1}
    alert_rule_test:
      - alertname: KahunaSlowNode
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, node: n3}
            exp_annotations:
              summary: The disk of the Kahuna node n3 is much slower than the others.
              runbook: docs/operations/runbook.md#kahunaslownode
  - interval: 1m
    input_series:
      - {series: 'kahuna_zones{job="bad",instance="n1"}', values: 3x90}
      - {series: 'kahuna_zone_needed{job="bad",instance="n1",zone="east"}', values: 0x70 1x19}
      - {series: 'kahuna_zone_needed{job="bad",instance="n1",zone="west"}', values: 0x85 1x4}
      - {series: 'kahuna_zones{job="two sites",instance="n1"}', values: 2x90}
      - {series: 'kahuna_zone_needed{job="two sites",instance="n1",zone="east"}', values: 1x90}
      - {series: 'kahuna_zone_loss_recoverable{job="two sites",instance="n1"}', values: 1x90}
      - {series: 'kahuna_zones{job="unequal sites",instance="n1"}', values: 2x90}
      - {series: 'kahuna_zone_needed{job="unequal sites",instance="n1",zone="east"}', values: 1x90}
      - {series: 'kahuna_zone_loss_recoverable{job="unequal sites",instance="n1"}', values: 0x90}
    alert_rule_test:
      - alertname: KahunaZoneNeeded
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, zone: east}
            exp_annotations:
              summary: The Kahuna cluster would stop without the zone east.
              runbook: docs/operations/runbook.md#kahunazoneneeded
          - exp_labels: {severity: warning, job: unequal sites, zone: east}
            exp_annotations:
              summary: The Kahuna cluster would stop without the zone east.
              runbook: docs/operations/runbook.md#kahunazoneneeded
