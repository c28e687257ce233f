# Alerts for clusters whose scrape job has "etcd" in its name, one job for each cluster. Scrape at least once a minute.
# Each corresponds to a rule of `etcdctl diagnose`, which docs/operations/troubleshooting.md#findings lists.
# An alert lasts as long as its fault. EtcdDatabaseReplaced and EtcdBackupNewTimeline report events, for an hour.
# Tests: monitoring/etcd.rules.test.yml, monitoring/etcd.rules.days.test.yml, test/e2e/server/scrape_intervals_test.py
groups:
  - name: etcd
    rules:
      # ---- the cluster does not answer, or is about to
      - alert: EtcdQuorumLost
        # Read replicas do not vote. One that is down is recognized by its last sample, but only for a day.
        # A leader proves a quorum, whatever targets are down.
        expr: >-
          sum by (job) (up{job=~".*etcd.*"} unless on (job, instance) last_over_time(etcdc_server_is_read_replica[1d]) == 1)
          <= count by (job) (up{job=~".*etcd.*"} unless on (job, instance) last_over_time(etcdc_server_is_read_replica[1d]) == 1) / 2
          unless on (job) etcd_server_is_leader{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: only {{ $value }} members are up, too few for a quorum; reads and writes fail"
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader and cannot accept writes"
      - alert: EtcdNoProgress
        expr: max by (job) (etcdc_server_progressing{job=~".*etcd.*"} and on (job, instance) etcd_server_is_leader == 1) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has a leader, but completes no writes"
      - alert: EtcdWritesFail
        # This covers any cause, and upstream members. A single failure leaves the range before the alert fires.
        # With scrapes every minute, that range has too few samples, so irate() compares the last two of a member that is up.
        expr: |
          sum by (job) (rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[1m])
                        or irate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[3m])
                          and changes(etcd_server_proposals_failed_total[3m]) > 1 and etcd_server_proposals_failed_total) > 0
            unless sum by (job) (rate(etcd_server_proposals_applied_total[1m])
                                 or irate(etcd_server_proposals_applied_total[3m]) and etcd_server_proposals_applied_total) > 0
          or sum by (job) ((rate(grpc_server_handled_total{job=~".*etcd.*", grpc_method=~"Put|Txn", grpc_code=~"ResourceExhausted|Unavailable|DataLoss"}[1m])
                            or irate(grpc_server_handled_total{job=~".*etcd.*", grpc_method=~"Put|Txn", grpc_code=~"ResourceExhausted|Unavailable|DataLoss"}[3m])
                              and changes(grpc_server_handled_total{grpc_method=~"Put|Txn"}[3m]) > 1 and grpc_server_handled_total{grpc_method=~"Put|Txn"})
                           unless on (job, instance) etcdc_server_is_read_replica == 1) > 0
            unless sum by (job) (rate(etcd_mvcc_put_total[1m]) or irate(etcd_mvcc_put_total[3m]) and etcd_mvcc_put_total) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: all writes fail"
      - alert: EtcdAlarm
        # Upstream's series can stay above 0 after a disarm.
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms{job=~".*etcd.*"} and on (job, instance) etcdc_server_version) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the {{ $labels.alarm_type }} alarm rejects writes until it is disarmed"
      - alert: EtcdMemberNotServing
        expr: etcdc_server_serving{job=~".*etcd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves no clients; its /readyz names the reason"
      - alert: EtcdMemberDown
        expr: up{job=~".*etcd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down"
      - alert: EtcdMemberNotReached
        # Other releases keep the series of removed members. Before etcd 3.6, nothing tells them apart.
        expr: |
          etcd_network_active_peers{job=~".*etcd.*"} == 0 and on (job, instance, Remote) etcd_network_known_peers == 1
          or etcd_network_active_peers{job=~".*etcd.*"} == 0 unless on (job, instance) etcd_network_known_peers
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach member {{ $labels.Remote }}"
      # Only the leader exports these two; the other members export -1 for both.
      - alert: EtcdFailureToleranceReduced
        expr: min by (job) (etcdc_server_failure_tolerance{job=~".*etcd.*"} < etcdc_server_failure_tolerance_max{job=~".*etcd.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} tolerates only {{ $value }} more failures; see etcdctl member list --status"
      - alert: EtcdLeaderChanges
        # In a rolling restart, each member may hand over leadership and get it back. Only one restart of each
        # is excused, so a crash loop still counts.
        expr: |
          max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m])) >= 4
          unless max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m]))
            < 4 + 2 * sum by (job) (changes(process_start_time_seconds{job=~".*etcd.*"}[20m]) > bool 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} leader changes in 15 minutes"

      # ---- data
      - alert: EtcdDataInconsistent
        expr: etcdc_server_data_inconsistent{job=~".*etcd.*"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has different data than the majority"
      - alert: EtcdDataDisputed
        expr: max by (job) (etcdc_server_data_disputed{job=~".*etcd.*"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: members have different data, and no majority agrees"
      - alert: EtcdDatabaseReplaced
        # increase() would miss a replacement between a start and the first scrape. Without last_over_time(), each
        # failed scrape would repeat the alert an hour later. The last clause covers an equal count before a restart.
        expr: >-
          etcdc_server_replaced_databases_total{job=~".*etcd.*"} > 0
          unless etcdc_server_replaced_databases_total == last_over_time(etcdc_server_replaced_databases_total[1d] offset 1h)
          or etcdc_server_replaced_databases_total{job=~".*etcd.*"} > 0 and time() - process_start_time_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has replaced its inconsistent database; the old one is in member/snap"

      # ---- space
      - alert: EtcdDiskFull
        expr: etcdc_disk_full{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the disk of the {{ $labels.directory }} directory is full"
      - alert: EtcdDiskAlmostFull
        # A negative value means unknown.
        expr: 0 <= etcdc_disk_free_bytes{job=~".*etcd.*"} < 8e6 unless on (job, instance) etcdc_disk_full == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk has {{ $value | humanize }}B free; only preallocated space is left"
      - alert: EtcdQuotaNear
        expr: etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} > 0.9 * (etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the database is at {{ $value | humanize1024 }}B, close to its quota; writes are rejected at the quota"
      - alert: EtcdQuotaSoonUsedUp
        # The trend alone would extrapolate a new member's first snapshot, and outlast a defragmentation.
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}[4h], 4 * 3600) > (etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 0)
          and etcd_mvcc_db_total_size_in_bytes > last_over_time(etcd_mvcc_db_total_size_in_bytes[1h] offset 1h)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: at the current growth rate, the database will exceed its quota within 4 hours"
      - alert: EtcdTenantQuotaNear
        expr: max by (job, rule, limit) (etcdc_quota_used_ratio{job=~".*etcd.*", mode="enforce"}) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.rule }} is at {{ $value | humanizePercentage }} of its {{ $labels.limit }}"
      - alert: EtcdTenantRejected
        expr: |
          sum by (job, rule, limit) (rate(etcdc_quota_exceeded_total{job=~".*etcd.*", mode="enforce"}[5m])) > 0
          or sum by (job, rule, limit) (rate(etcdc_limit_exceeded_total{job=~".*etcd.*", mode="enforce"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: requests keep exceeding the {{ $labels.limit }} of {{ $labels.rule }}"
      - alert: EtcdTenantQuotasOvercommitted
        expr: max by (job) (etcdc_quota_overcommitted{job=~".*etcd.*"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the quotas of prefixes sum to more than an eighth of --quota-backend-bytes, so one tenant can stop the others"
      - alert: EtcdSpaceUnused
        expr: etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} / etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} < 0.5 and etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} > 200e6
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the database file is in use; defragment to reclaim the rest"

      # ---- slowness and where it comes from
      - alert: EtcdDiskStalled
        expr: etcdc_disk_wal_stalled_seconds{job=~".*etcd.*"} > 10
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: a WAL write has hung for {{ $value | humanizeDuration }}"
      - alert: EtcdDatabaseStalled
        expr: etcdc_server_storing{job=~".*etcd.*"} == 0 unless etcdc_disk_wal_stalled_seconds > 0 unless etcdc_disk_space_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: a commit of the database hangs"
      - alert: EtcdLogSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: high WAL fsync latency: {{ $value | humanizeDuration }}"
      - alert: EtcdDatabaseSlow
        # A commit that hangs is in no bucket.
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 1
          or sum by (job, instance) (rate(etcd_disk_backend_commit_duration_seconds_count{job=~".*etcd.*"}[5m])) == 0
            and on (job, instance) min_over_time(etcdc_backend_pending_bytes[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: high database commit latency: {{ if $value }}{{ $value | humanizeDuration }}{{ else }}no commit completes{{ end }}"
      - alert: EtcdNetworkSlow
        expr: histogram_quantile(0.99, sum by (job, instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the round trip to member {{ $labels.To }} takes {{ $value | humanizeDuration }}"
      - alert: EtcdLoopHeldUp
        # The second clause sees pauses between iterations, as under a CPU quota.
        expr: |
          increase(etcdc_loop_stall_seconds_count{job=~".*etcd.*"}[5m]) - ignoring (le) increase(etcdc_loop_stall_seconds_bucket{job=~".*etcd.*", le="0.262144"}[5m]) > 5
          or increase(etcdc_loop_pauses_total{job=~".*etcd.*"}[5m]) > 5 and rate(etcdc_loop_paused_seconds_total[5m]) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the event loop stalled {{ $value | humanize }} times in 5 minutes"
      - alert: EtcdWatcherLate
        expr: etcdc_watch_lag_revisions{job=~".*etcd.*"} > 100000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a watcher is {{ $value }} revisions behind"

      # ---- clients
      - alert: EtcdRequestsFail
        expr: |
          sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*", grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
            / sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*"}[5m])) > 0.05
        # Twice the range, or the streams that a rolling restart ends would raise it afterwards.
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the requests for {{ $labels.grpc_method }} fail"
      - alert: EtcdDescriptorsNearLimit
        expr: process_open_fds{job=~".*etcd.*"} / process_max_fds{job=~".*etcd.*"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the file descriptors are in use; at the limit, new connections wait"
      - alert: EtcdDescriptorsExhausted
        # Clients leave 32 descriptors to files, and up to 118 to peers. A few more come and go.
        expr: process_open_fds{job=~".*etcd.*"} >= process_max_fds - 36 - clamp_max((process_max_fds - 32) / 4, 118)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} accepts no new clients for lack of file descriptors"

      # ---- certificates and CAs; upstream etcd does not export their expiry
      - alert: EtcdCertificateExpiring
        expr: min by (job, instance, use, kind) (etcdc_tls_certificate_expiry_timestamp_seconds - time() > 0) < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the {{ $labels.use }} {{ $labels.kind }} expires in {{ $value | humanizeDuration }}"
      - alert: EtcdCertificateExpired
        # After a rotation, a CA file may still contain the old CA.
        expr: >-
          min by (job, instance, use, kind) (etcdc_tls_certificate_expiry_timestamp_seconds{kind="certificate"}) <= time()
          or max by (job, instance, use, kind) (etcdc_tls_certificate_expiry_timestamp_seconds) <= time()
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the {{ $labels.use }} {{ $labels.kind }} has expired; new TLS connections fail"

      # ---- backup, of the job that scrapes `etcdctl backup run --listen-metrics`
      # abs() catches a timestamp in the future. The second clause keeps the alert firing while the
      # clock catches up with such a timestamp after the service has stopped.
      # A target that has vanished is excused once its job has a new one: the service has moved.
      # The last two clauses hold while the target is down, however long. Under another job name than
      # the supplied one, it is recognized by its earlier alert.
      - alert: EtcdBackupOld
        expr: |
          (abs(time() - last_over_time(etcdc_backup_covered_time_seconds[1d])) > 300
           or (abs(time() - last_over_time(etcdc_backup_covered_time_seconds[1d]))
               unless changes(etcdc_backup_covered_time_seconds[5m]) > 0))
          unless (last_over_time(etcdc_backup_covered_time_seconds[1d]) unless on (job, instance) up
                  and on (job) (up unless up offset 2d))
          or up{job="continuous-backup"} == 0
          or up == 0 and on (job, instance) last_over_time(ALERTS{alertname="EtcdBackupOld"}[1d])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the backup is not current: {{ if $value }}its timestamp differs from the present by {{ $value | humanizeDuration }}{{ else }}the service is down{{ end }}"
      - alert: EtcdBackupVolumeFilling
        expr: etcdc_backup_full_in_seconds < 7 * 86400 unless etcdc_backup_announced_points > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ if $value }}the backup volume will be full in {{ $value | humanizeDuration }}; enlarge it, shorten the retention, or set --max-size and --compress{{ else }}the backup is short of space; raise --max-size, enlarge the volume, or shorten the retention{{ end }}"
      # The service counts a stall of up to 90 minutes toward the three days, so the alert must outlast one.
      - alert: EtcdBackupDeletionAnnounced
        expr: last_over_time(etcdc_backup_announced_points[90m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} daily snapshots will be deleted for lack of space; see etcdctl backup list, and raise --max-size or enlarge the volume"
      # The series exists only with --exec. EtcdBackupOld covers a service that is down.
      - alert: EtcdBackupUploadOld
        expr: abs(time() - last_over_time(etcdc_backup_uploaded_time_seconds[5m])) > 300
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the off-site copy is not current: its timestamp differs from the present by {{ $value | humanizeDuration }}"
      # The gauge survives restarts of the service; the second clause covers a long downtime. The counter catches
      # a timeline that started before the first scrape.
      - alert: EtcdBackupNewTimeline
        expr: |
          changes(etcdc_backup_timeline_time_seconds[1h]) > 0
          or etcdc_backup_timeline_time_seconds != last_over_time(etcdc_backup_timeline_time_seconds[7d] offset 1h)
          or increase(etcdc_backup_timelines_started_total[1h]) > 0
          or (etcdc_backup_timelines_started_total > 0
              unless last_over_time(etcdc_backup_timelines_started_total[1d] offset 1h))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the backup started a new timeline; the cluster may have been restored or rebuilt"
