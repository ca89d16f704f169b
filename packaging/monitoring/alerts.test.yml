# Unit tests of alerts.yml, for `promtool test rules`.
rule_files: [alerts.yml]
tests:
  - name: a healthy ensemble raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x30}
      - {series: 'quorate_serving{job="quorate", instance="a"}', values: 1x30}
      - {series: 'synced_followers{job="quorate", instance="a"}', values: 2x30}
      - {series: 'synced_non_voting_followers{job="quorate", instance="a"}', values: 0x30}
      - {series: 'quorum_size{job="quorate", instance="a"}', values: 3x30}
      - {series: 'quorate_memory_tree_bytes{job="quorate", instance="a"}', values: 790x30}
      - {series: 'quorate_memory_budget_bytes{job="quorate", instance="a"}', values: 1000x30}
      - {series: 'quorate_memory_refused_writes_total{job="quorate", instance="a"}', values: 7x30}
      - {series: 'process_start_time_seconds{job="quorate", instance="a"}', values: 100x10 700x20}
      - {series: 'quorate_backup_age_seconds{job="quorate", instance="a"}', values: 600x30}
      - {series: 'quorate_backup_age_seconds{job="quorate", instance="missed-reports"}', values: 90000x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 25m, exp_samples: []}

  - name: one of three voters is down, and two followers have no vote
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x30}
      - {series: 'up{job="quorate", instance="b"}', values: 0x30}
      - {series: 'quorate_serving{job="quorate", instance="a"}', values: 1x30}
      - {series: 'synced_followers{job="quorate", instance="a"}', values: 3x30}
      - {series: 'synced_non_voting_followers{job="quorate", instance="a"}', values: 2x30}
      - {series: 'quorum_size{job="quorate", instance="a"}', values: 3x30}
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateServerDown"}', value: 1}
          - {labels: '{alertname="QuorateNoFaultTolerance"}', value: 1}

  - name: one ensemble has lost its quorum, and all servers of another are down
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", ensemble="x", instance="a"}', values: 1x30}
      - {series: 'quorate_serving{job="quorate", ensemble="x", instance="a"}', values: 0x30}
      - {series: 'quorate_data_suspect{job="quorate", ensemble="x", instance="a"}', values: 1x30}
      - {series: 'up{job="quorate", ensemble="y", instance="b"}', values: 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateNoLeader"}', value: 2}
          - {labels: '{alertname="QuorateServerDown"}', value: 1}
          - {labels: '{alertname="QuorateServerNotServing"}', value: 1}
          - {labels: '{alertname="QuorateDataSuspect"}', value: 1}

  - name: one ensemble has lost all of its targets, and another one of five
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", ensemble="gone", instance="a"}', values: 1x10 stale}
      - {series: 'up{job="quorate", ensemble="five", instance="a"}', values: 1x60}
      - {series: 'quorate_serving{job="quorate", ensemble="five", instance="a"}', values: 1x60}
      - {series: 'synced_followers{job="quorate", ensemble="five", instance="a"}', values: 4x10 3x50}
      - {series: 'synced_non_voting_followers{job="quorate", ensemble="five", instance="a"}', values: 0x60}
      - {series: 'quorum_size{job="quorate", ensemble="five", instance="a"}', values: 5x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - expr: count by (alertname, ensemble) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="QuorateEnsembleAbsent", ensemble="gone"}', value: 1}
          - {labels: '{alertname="QuorateVoterAbsent", ensemble="five"}', value: 1}

  - name: the alert for the only ensemble does not end after a day
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x10 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 1453m, exp_samples: [{labels: '{alertname="QuorateEnsembleAbsent"}', value: 1}]}

  - name: a server exceeds every threshold
    interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 1x30}
      - {series: 'quorate_serving{job="quorate"}', values: 1x30}
      - {series: 'election_time_count{job="quorate"}', values: 0+1x30}
      - {series: 'process_start_time_seconds{job="quorate"}', values: 0+60x30}
      - {series: 'digest_mismatches_count{job="quorate"}', values: 0x20 1x10}
      - {series: 'quorate_fsync_seconds_bucket{job="quorate", le="0.512"}', values: 0x30}
      - {series: 'quorate_fsync_seconds_bucket{job="quorate", le="+Inf"}', values: 0+60x30}
      - {series: 'quorate_log_lag_ms{job="quorate"}', values: 2000x30}
      - {series: 'quorate_update_seconds_bucket{job="quorate", le="2.048"}', values: 0x30}
      - {series: 'quorate_update_seconds_bucket{job="quorate", le="+Inf"}', values: 0+60x30}
      - {series: 'quorate_memory_tree_bytes{job="quorate"}', values: 1001x30}
      - {series: 'quorate_memory_budget_bytes{job="quorate"}', values: 1000x30}
      - {series: 'quorate_memory_refused_writes_total{job="quorate"}', values: 0+5x30}
      - {series: 'process_resident_memory_bytes{job="quorate"}', values: 3300x30}
      - {series: 'quorate_memory_limit_bytes{job="quorate"}', values: 4000x30}
      - {series: 'open_file_descriptor_count{job="quorate"}', values: 900x30}
      - {series: 'max_file_descriptor_count{job="quorate"}', values: 1024x30}
      - {series: 'quorate_certificate_valid_seconds{job="quorate", key="clients"}', values: 86400x30}
      - {series: 'quorate_backup_age_seconds{job="quorate"}', values: 10800+60x30}
      - {series: 'quorate_log_lines_dropped_total{job="quorate"}', values: 0+5x30}
      - {series: 'quorate_checksum_mismatches_total{job="quorate"}', values: 0+1x30}
      - {series: 'quorate_file_repairs_total{job="quorate"}', values: 0+1x30}
      - {series: 'quorate_file_repair_pending{job="quorate"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="QuorateFrequentElections"}', value: 1}
          - {labels: '{alertname="QuorateRestartLoop"}', value: 1}
          - {labels: '{alertname="QuorateDigestMismatch"}', value: 1}
          - {labels: '{alertname="QuorateSlowFsync"}', value: 1}
          - {labels: '{alertname="QuorateDiskBehind"}', value: 1}
          - {labels: '{alertname="QuorateSlowWrites"}', value: 1}
          - {labels: '{alertname="QuorateMemoryBudgetLow"}', value: 1}
          - {labels: '{alertname="QuorateWritesRefused"}', value: 1}
          - {labels: '{alertname="QuorateMemoryBudgetExceeded"}', value: 1}
          - {labels: '{alertname="QuorateMemoryLow"}', value: 1}
          - {labels: '{alertname="QuorateFileDescriptorsLow"}', value: 1}
          - {labels: '{alertname="QuorateCertificateExpiring"}', value: 1}
          - {labels: '{alertname="QuorateBackupStale"}', value: 1}
          - {labels: '{alertname="QuorateLogLinesDropped"}', value: 1}
          - {labels: '{alertname="QuorateChecksumMismatch"}', value: 1}
          - {labels: '{alertname="QuorateFilesRepaired"}', value: 1}
          - {labels: '{alertname="QuorateFileRepairFailing"}', value: 1}

  - name: logs or kept files that fill a disk raise their alert
    interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 1x30}
      - {series: 'quorate_serving{job="quorate"}', values: 1x30}
      - {series: 'quorate_data_files_bytes{job="quorate", instance="kept", key="data"}', values: 10x30}
      - {series: 'quorate_kept_files_bytes{job="quorate", instance="kept", key="data"}', values: 75x30}
      - {series: 'quorate_disk_available_bytes{job="quorate", instance="kept", key="data"}', values: 15x30}
      - {series: 'quorate_data_files_bytes{job="quorate", instance="logs", key="data"}', values: 10x30}
      - {series: 'quorate_kept_files_bytes{job="quorate", instance="logs", key="data"}', values: 0x30}
      - {series: 'quorate_disk_available_bytes{job="quorate", instance="logs", key="data"}', values: 90x30}
      - {series: 'quorate_data_files_bytes{job="quorate", instance="logs", key="log"}', values: 85x30}
      - {series: 'quorate_kept_files_bytes{job="quorate", instance="logs", key="log"}', values: 0x30}
      - {series: 'quorate_disk_available_bytes{job="quorate", instance="logs", key="log"}', values: 15x30}
    promql_expr_test:
      - expr: count by (alertname, instance, key) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateDiskFilling", instance="kept", key="data"}', value: 1}
          - {labels: '{alertname="QuorateDiskFilling", instance="logs", key="log"}', value: 1}

  - name: files that are not verified for a day raise their alert
    interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 1x1500}
      - {series: 'quorate_serving{job="quorate"}', values: 1x1500}
      - {series: 'quorate_last_scrub_timestamp_seconds{job="quorate", instance="stuck"}', values: 60x1500}
      - {series: 'quorate_last_scrub_timestamp_seconds{job="quorate", instance="well"}', values: 60+60x1500}
      - {series: 'quorate_last_scrub_timestamp_seconds{job="quorate", instance="loading"}', values: 0x1500}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1490m
        exp_samples:
          - {labels: '{alertname="QuorateFilesNotVerified", instance="stuck"}', value: 1}

  - name: only a backup that keeps failing raises its alert
    interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 1x120}
      - {series: 'quorate_serving{job="quorate"}', values: 1x120}
      - {series: 'quorate_backup_age_seconds{job="quorate", ensemble="failing", instance="a"}', values: 0+60x120}
      - {series: 'quorate_backup_failing{job="quorate", ensemble="failing", instance="a"}', values: 1x120}
      - {series: 'quorate_backup_age_seconds{job="quorate", ensemble="failing", instance="not-told"}', values: 0+60x120}
      - {series: 'quorate_backup_failing{job="quorate", ensemble="failing", instance="not-told"}', values: 0x120}
      - {series: 'quorate_backup_age_seconds{job="quorate", ensemble="once", instance="a"}', values: 3600+60x59 0+60x60}
      - {series: 'quorate_backup_failing{job="quorate", ensemble="once", instance="a"}', values: 1x59 0x60}
      - {series: 'quorate_backup_age_seconds{job="quorate", ensemble="once", instance="not-told"}', values: 3600+60x120}
      - {series: 'quorate_backup_failing{job="quorate", ensemble="once", instance="not-told"}', values: 1x120}
    promql_expr_test:
      - {expr: *firing, eval_time: 50m, exp_samples: []}
      - expr: count by (alertname, ensemble) (ALERTS{alertstate="firing"})
        eval_time: 110m
        exp_samples:
          - {labels: '{alertname="QuorateBackupFailing", ensemble="failing"}', value: 1}
