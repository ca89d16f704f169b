# Prometheus alert rules for Quorate. They expect the scrape job "quorate"; with several ensembles, give each target an "ensemble"
# label. docs/monitoring.md explains the metrics.
groups:
  - name: quorate
    rules:
      - alert: QuorateServerDown
        expr: up{job="quorate"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: The server is down or hung. Read the end of its log, then restart it.
      # Service discovery drops a target without an address, such as a pending pod, so that `up` is absent and not 0.
      # The second term takes over before the first forgets the ensemble.
      - alert: QuorateEnsembleAbsent
        expr: |
          max by (job, ensemble) (max_over_time(up{job="quorate"}[1d])) unless on (job, ensemble) up{job="quorate"}
            or absent_over_time(up{job="quorate"}[23h])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus finds no server of the ensemble
          description: Check why its pods do not run. If it was removed on purpose, silence this alert for a day.
      - alert: QuorateVoterAbsent
        expr: |
          synced_followers{job="quorate"} - synced_non_voting_followers{job="quorate"} + 1 < quorum_size{job="quorate"}
            unless on (job, ensemble) (up{job="quorate"} == 0 or quorate_serving{job="quorate"} == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A voter is not in the quorum, and Prometheus does not find it
          description: "`quorate status` names the voter. Check why its pod does not run."
      - alert: QuorateNoLeader
        expr: (max by (job, ensemble) (quorate_serving{job="quorate"}) or 0 * max by (job, ensemble) (up{job="quorate"})) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No server of the ensemble accepts writes
          description: Start the missing servers. `quorate members` and the console show the cause. Do not empty a data directory.
      - alert: QuorateServerNotServing
        expr: quorate_serving{job="quorate"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but is not in a quorum"
          description: Request /commands/ready on the server's admin port to see the cause.
      - alert: QuorateNoFaultTolerance
        expr: synced_followers{job="quorate"} - synced_non_voting_followers{job="quorate"} + 1 <= floor(quorum_size{job="quorate"} / 2) + 1 and synced_followers{job="quorate"} - synced_non_voting_followers{job="quorate"} + 1 < quorum_size{job="quorate"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: One more failure loses the quorum
          description: Restart the missing voters. This rule assumes majority quorums; adapt it if you use weights or groups.
      - alert: QuorateFrequentElections
        expr: increase(election_time_count{job="quorate"}[30m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} took part in more than five elections in 30 minutes"
          description: Check the network between the servers, and the disk and CPU of the leader.
      - alert: QuorateRestartLoop
        expr: changes(process_start_time_seconds{job="quorate"}[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted more than twice in 30 minutes"
          description: Check the server's exit code and the end of its log.
      - alert: QuorateDataSuspect
        expr: quorate_data_suspect{job="quorate"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} may have lost acknowledged transactions"
          description: The server is repaired when it syncs with a leader. If no leader is elected, run `quorate members resolve`.
      - alert: QuorateHistoryConflict
        expr: quorate_history_conflicts{job="quorate"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that the leader lacks committed transactions"
          description: The ensemble may have lost its data. Do not empty any disk. Run `quorate members resolve`.
      - alert: QuorateDigestMismatch
        expr: increase(digest_mismatches_count{job="quorate"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The tree of {{ $labels.instance }} differed from the leader's"
          description: The server's log shows the zxid of the mismatch. Check the memory and the disk of that machine.
      - alert: QuorateChecksumMismatch
        expr: increase(quorate_checksum_mismatches_total{job="quorate"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Data from another server to {{ $labels.instance }} changed on its way"
          description: None of it was used. The server's log names both ends. Check their memory, and the network between them.
      - alert: QuorateFilesRepaired
        expr: increase(quorate_file_repairs_total{job="quorate"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired missing or corrupt data files"
          description: Nothing was lost. `quorate status` names the files. Check the disk, and any job that cleans it.
      - alert: QuorateFileRepairFailing
        expr: quorate_file_repair_pending{job="quorate"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot repair its data files"
          description: Do not kill the server, because its memory may hold the only copy. `quorate status` shows the cause.
      # The threshold suits the default of quorate.scrubInterval.
      - alert: QuorateFilesNotVerified
        expr: time() - (quorate_last_scrub_timestamp_seconds{job="quorate"} > 0) > 86400
        labels: {severity: warning}
        annotations:
          summary: "The data files of {{ $labels.instance }} were last verified {{ $value | humanizeDuration }} ago"
          description: Check quorate.scrubInterval, and whether reads from the disk hang.
      - alert: QuorateDiskFilling
        expr: quorate_data_files_bytes{job="quorate"} + quorate_kept_files_bytes > 4 * quorate_disk_available_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Logs, snapshots and kept files are filling the {{ $labels.key }} disk of {{ $labels.instance }}"
          description: Turn autopurge on, move quorate-kept to another disk, or enlarge this one. Do not delete logs by hand.
      - alert: QuorateSlowFsync
        expr: histogram_quantile(0.99, rate(quorate_fsync_seconds_bucket{job="quorate"}[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The transaction log of {{ $labels.instance }} is slow"
          description: The 99th percentile of fsync is above 250 ms. Look for other writers on that disk.
      - alert: QuorateDiskBehind
        expr: avg_over_time(quorate_log_lag_ms{job="quorate"}[1m]) > 250
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is behind the quorum"
          description: Its transaction log is slow or hangs. Clients do not wait for it, until another disk or server fails.
      - alert: QuorateSlowWrites
        expr: histogram_quantile(0.99, rate(quorate_update_seconds_bucket{job="quorate"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes on {{ $labels.instance }} are slow"
          description: The 99th percentile is above one second. Check the fsync times of all voters, and outstanding requests.
      - alert: QuorateMemoryBudgetLow
        expr: quorate_memory_tree_bytes{job="quorate"} > 0.8 * quorate_memory_budget_bytes{job="quorate"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The tree uses more than 80% of the memory budget of {{ $labels.instance }}"
          description: At the budget, writes that grow the tree are refused. Delete znodes, or give the servers more memory.
      - alert: QuorateWritesRefused
        expr: increase(quorate_memory_refused_writes_total{job="quorate"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes because the tree has reached the memory budget"
          description: The leader's log names a path and a session. Delete znodes, or give the servers more memory.
      - alert: QuorateMemoryBudgetExceeded
        expr: quorate_memory_tree_bytes{job="quorate"} > quorate_memory_budget_bytes{job="quorate"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The tree is larger than the memory budget of {{ $labels.instance }}"
          description: The server may run out of memory. Its budget was lowered, or the leader has a larger one or none.
      - alert: QuorateMemoryLow
        expr: process_resident_memory_bytes{job="quorate"} > 0.8 * quorate_memory_limit_bytes{job="quorate"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 80% of its memory limit"
          description: The server may run out of memory. Give it more, or delete znodes.
      - alert: QuorateFileDescriptorsLow
        expr: open_file_descriptor_count{job="quorate"} > 0.8 * max_file_descriptor_count{job="quorate"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 80% of its file descriptors"
          description: Raise the limit of open files, or find the client that leaks connections with the four-letter word cons.
      - alert: QuorateCertificateExpiring
        expr: quorate_certificate_valid_seconds{job="quorate"} < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.key }} certificate of {{ $labels.instance }} expires within 14 days"
          description: Renew the certificate and replace the key store.
      # A server that was down has missed reports, so the newest one counts. The threshold suits hourly backups.
      - alert: QuorateBackupStale
        expr: min by (job, ensemble) (quorate_backup_age_seconds{job="quorate"}) > 3 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old"
          description: Read the log of `quorate backup`. It must name the admin port of at least one running server.
      # Only servers that heard of the newest backup count. The duration covers two hourly runs.
      - alert: QuorateBackupFailing
        expr: |
          max by (job, ensemble) (
            quorate_backup_failing{job="quorate"} and (
              quorate_backup_age_seconds{job="quorate"}
                < on (job, ensemble) group_left min by (job, ensemble) (quorate_backup_age_seconds{job="quorate"}) + 300
            )
          ) == 1
        for: 90m
        labels: {severity: warning}
        annotations:
          summary: "`quorate backup` keeps failing"
          description: Read the log of `quorate backup`, which names the cause.
      - alert: QuorateLogLinesDropped
        expr: increase(quorate_log_lines_dropped_total{job="quorate"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} dropped log lines, which may include audit lines"
          description: The process that reads the server's standard output has stalled, or the disk that holds the log is full.
