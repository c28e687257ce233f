# promtool test rules monitoring/etcd.rules.test.yml
rule_files: [etcd.rules.yml]
evaluation_interval: 1m
tests:
  # One member of three goes, then a second one.
  - interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '1x30'}
      - {series: 'up{job="etcd", instance="b"}', values: '1x10 0x20'}
      - {series: 'up{job="etcd", instance="c"}', values: '1x20 0x10'}
    alert_rule_test:
      - {alertname: EtcdMemberDown, eval_time: 15m}
      - {alertname: EtcdQuorumLost, eval_time: 20m}
      - alertname: EtcdMemberDown
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: b}
            exp_annotations: {summary: b is down}
      - alertname: EtcdQuorumLost
        eval_time: 23m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "etcd: only 1 members are up, too few for a quorum; reads and writes fail"}

  # One full or stalled disk fails no write, so only the alert shows it.
  - interval: 1m
    input_series:
      - {series: 'etcdc_disk_full{job="etcd", instance="a", directory="WAL"}', values: 1x5}
      - {series: 'etcdc_disk_full{job="etcd", instance="a", directory="data"}', values: 0x5}
      - {series: 'etcdc_disk_wal_stalled_seconds{job="etcd", instance="a"}', values: 2x5}
      - {series: 'etcdc_disk_wal_stalled_seconds{job="etcd", instance="b"}', values: 30x5}
    alert_rule_test:
      - alertname: EtcdDiskStalled
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: b}
            exp_annotations: {summary: "b: a WAL write has hung for 30s"}
      - alertname: EtcdDiskFull
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, directory: WAL}
            exp_annotations: {summary: "a: the disk of the WAL directory is full"}

  # The members' verdicts and alarms. Member b has only faults that other alerts report, and u runs upstream etcd.
  - interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="etcd", instance="a"}', values: 1x7}
      - {series: 'etcdc_server_progressing{job="etcd", instance="a"}', values: 0x7}
      - {series: 'etcdc_server_serving{job="etcd", instance="a"}', values: 0x7}
      - {series: 'etcdc_server_storing{job="etcd", instance="a"}', values: 0x7}
      - {series: 'etcdc_server_version{job="etcd", instance="a"}', values: 1x7}
      - {series: 'etcdc_disk_free_bytes{job="etcd", instance="a"}', values: 0x7}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="a", alarm_type="NOSPACE"}', values: 1x7}
      - {series: 'etcdc_server_progressing{job="etcd-2", instance="b"}', values: 0x7}
      - {series: 'etcdc_server_storing{job="etcd-2", instance="b"}', values: 0x7}
      - {series: 'etcdc_disk_space_low{job="etcd-2", instance="b"}', values: 1x7}
      - {series: 'etcdc_disk_free_bytes{job="etcd-2", instance="b"}', values: -1x7}
      - {series: 'etcd_debugging_server_alarms{job="etcd-2", instance="u", alarm_type="NOSPACE"}', values: 1x7}
    alert_rule_test:
      - alertname: EtcdNoProgress
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "etcd has a leader, but completes no writes"}
      - alertname: EtcdAlarm
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, alarm_type: NOSPACE}
            exp_annotations: {summary: "etcd: the NOSPACE alarm rejects writes until it is disarmed"}
      - alertname: EtcdDatabaseStalled
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "a: a commit of the database hangs"}
      - alertname: EtcdDiskAlmostFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "a: the disk has 0B free; only preallocated space is left"}
      - alertname: EtcdMemberNotServing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "a serves no clients; its /readyz names the reason"}

  # Writes time out or are rejected: all of them, some of them, or a single one.
  - interval: 15s
    input_series:
      - {series: 'etcd_server_proposals_failed_total{job="etcd-slow"}', values: 0+1x12}
      - {series: 'grpc_server_handled_total{job="etcd-full", grpc_method="Txn", grpc_code="ResourceExhausted"}', values: 0+1x12}
      - {series: 'etcd_server_proposals_failed_total{job="etcd-some"}', values: 0+1x12}
      - {series: 'grpc_server_handled_total{job="etcd-some", grpc_method="Txn", grpc_code="ResourceExhausted"}', values: 0+1x12}
      - {series: 'etcd_server_proposals_applied_total{job="etcd-some"}', values: 0+1x12}
      - {series: 'etcd_mvcc_put_total{job="etcd-some"}', values: 0+1x12}
      - {series: 'etcd_server_proposals_failed_total{job="etcd-once"}', values: 0x3 1x8}
    alert_rule_test:
      - alertname: EtcdWritesFail
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-slow}
            exp_annotations: {summary: "etcd-slow: all writes fail"}
          - exp_labels: {severity: critical, job: etcd-full}
            exp_annotations: {summary: "etcd-full: all writes fail"}

  # Read replicas neither make up for lost voters, nor count as lost ones.
  - interval: 1m
    input_series:
      - {series: 'up{job="etcd-lost", instance="a"}', values: 0x10}
      - {series: 'up{job="etcd-lost", instance="r1"}', values: 1x10}
      - {series: 'up{job="etcd-lost", instance="r2"}', values: 1x10}
      - {series: 'etcdc_server_is_read_replica{job="etcd-lost", instance="r1"}', values: 1x10}
      - {series: 'etcdc_server_is_read_replica{job="etcd-lost", instance="r2"}', values: 1x10}
      - {series: 'up{job="etcd-well", instance="a"}', values: 1x10}
      - {series: 'up{job="etcd-well", instance="r1"}', values: 1 0x9}
      - {series: 'etcdc_server_is_read_replica{job="etcd-well", instance="r1"}', values: 1 stale}
    alert_rule_test:
      - alertname: EtcdQuorumLost
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-lost}
            exp_annotations: {summary: "etcd-lost: only 0 members are up, too few for a quorum; reads and writes fail"}

  # A link between two followers breaks, and the leader changes later. A single member tolerates no failure by design.
  - interval: 1m
    input_series:
      - {series: 'etcdc_server_failure_tolerance{job="etcd", instance="a"}', values: '1x9 0x2 -1x10'}
      - {series: 'etcdc_server_failure_tolerance_max{job="etcd", instance="a"}', values: '1x12 -1x10'}
      - {series: 'etcdc_server_failure_tolerance{job="etcd", instance="b"}', values: '-1x12 0x10'}
      - {series: 'etcdc_server_failure_tolerance_max{job="etcd", instance="b"}', values: '-1x12 1x10'}
      - {series: 'etcdc_server_failure_tolerance{job="etcd-lone", instance="a"}', values: '0x23'}
      - {series: 'etcdc_server_failure_tolerance_max{job="etcd-lone", instance="a"}', values: '0x23'}
    alert_rule_test:
      - {alertname: EtcdFailureToleranceReduced, eval_time: 14m}
      - alertname: EtcdFailureToleranceReduced
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd}
            exp_annotations: {summary: etcd tolerates only 0 more failures; see etcdctl member list --status}

  # Member a is resynchronized within minutes, member b is not, and a second cluster has no majority.
  - interval: 1m
    input_series:
      - {series: 'etcdc_server_data_inconsistent{job="etcd", instance="a"}', values: '0 1 1 0x80'}
      - {series: 'etcdc_server_replaced_databases_total{job="etcd", instance="a"}', values: '0 0 0 1x80'}
      - {series: 'etcdc_server_data_inconsistent{job="etcd", instance="b"}', values: '1x83'}
      - {series: 'etcdc_server_replaced_databases_total{job="etcd", instance="b"}', values: '0x83'}
      - {series: 'etcdc_server_data_disputed{job="etcd", instance="a"}', values: '0x83'}
      - {series: 'etcdc_server_data_disputed{job="etcd-split", instance="a"}', values: '1x83'}
    alert_rule_test:
      - alertname: EtcdDataInconsistent
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: b}
            exp_annotations: {summary: "b has different data than the majority"}
      - alertname: EtcdDataDisputed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-split}
            exp_annotations: {summary: "etcd-split: members have different data, and no majority agrees"}
      - alertname: EtcdDatabaseReplaced
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "a has replaced its inconsistent database; the old one is in member/snap"}
      - {alertname: EtcdDatabaseReplaced, eval_time: 70m}

  # Two of four are no majority; a lone member that runs is one.
  - interval: 1m
    input_series:
      - {series: 'up{job="etcd-even", instance="a"}', values: '1x10'}
      - {series: 'up{job="etcd-even", instance="b"}', values: '1x10'}
      - {series: 'up{job="etcd-even", instance="c"}', values: '0x10'}
      - {series: 'up{job="etcd-even", instance="d"}', values: '0x10'}
      - {series: 'up{job="etcd-lone", instance="a"}', values: '1x10'}
    alert_rule_test:
      - alertname: EtcdQuorumLost
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-even}
            exp_annotations: {summary: "etcd-even: only 2 members are up, too few for a quorum; reads and writes fail"}

  # A database of 1 GB grows to its quota of 2 GB; one without a quota grows beyond that.
  - interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: '1000000000+4000000x300'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: '2000000000x300'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="free"}', values: '1000000000+4000000x300'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="free"}', values: '0x300'}
    alert_rule_test:
      - {alertname: EtcdQuotaNear, eval_time: 200m}
      - alertname: EtcdQuotaSoonUsedUp
        eval_time: 100m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations:
              summary: "a: at the current growth rate, the database will exceed its quota within 4 hours"
      - alertname: EtcdQuotaNear
        eval_time: 210m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "a: the database is at 1.714GiB, close to its quota; writes are rejected at the quota"}

  # A tenant fills its quota and is rejected; a quota in report mode raises nothing.
  - interval: 1m
    input_series:
      - {series: 'etcdc_quota_used_ratio{job="etcd", instance="a", rule="quota a/", limit="max_bytes", mode="enforce"}', values: '0.95x30'}
      - {series: 'etcdc_quota_used_ratio{job="etcd", instance="a", rule="quota b/", limit="max_bytes", mode="report"}', values: '2x30'}
      - {series: 'etcdc_quota_exceeded_total{job="etcd", instance="a", rule="quota a/", limit="max_bytes", mode="enforce"}', values: '0+5x30'}
      - {series: 'etcdc_quota_exceeded_total{job="etcd", instance="a", rule="quota b/", limit="max_bytes", mode="report"}', values: '0+5x30'}
      - {series: 'etcdc_quota_overcommitted{job="etcd", instance="a"}', values: '1x30'}
    alert_rule_test:
      - alertname: EtcdTenantQuotaNear
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, rule: quota a/, limit: max_bytes}
            exp_annotations: {summary: "etcd: quota a/ is at 95% of its max_bytes"}
      - alertname: EtcdTenantRejected
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, rule: quota a/, limit: max_bytes}
            exp_annotations: {summary: "etcd: requests keep exceeding the max_bytes of quota a/"}
      - alertname: EtcdTenantQuotasOvercommitted
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd}
            exp_annotations: {summary: "etcd: the quotas of prefixes sum to more than an eighth of --quota-backend-bytes, so one tenant can stop the others"}

  # A disk that takes half a second for each sync, and one that takes a millisecond.
  - interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.256"}', values: '0x40'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.512"}', values: '0+100x40'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}', values: '0+100x40'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="b", le="0.001"}', values: '0+100x40'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="b", le="+Inf"}', values: '0+100x40'}
    alert_rule_test:
      - alertname: EtcdLogSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "a: high WAL fsync latency: 509.4ms"}

  # A tenth of the puts fails; refusals that are the client's own doing do not count.
  - interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}', values: '0+90x30'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}', values: '0+10x30'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_service="etcdserverpb.KV", grpc_method="Range", grpc_code="OK"}', values: '0+10x30'}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_service="etcdserverpb.KV", grpc_method="Range", grpc_code="OutOfRange"}', values: '0+90x30'}
    alert_rule_test:
      - alertname: EtcdRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, grpc_service: etcdserverpb.KV, grpc_method: Put}
            exp_annotations: {summary: "a: 10% of the requests for Put fail"}

  # One backup stops being current, and its service dies later; another one goes on.
  - interval: 1m
    input_series:
      - {series: 'etcdc_backup_covered_time_seconds{job="backup", instance="a"}', values: '0+60x10 600x10 _x20'}
      - {series: 'etcdc_backup_covered_time_seconds{job="backup", instance="b"}', values: '0+60x40'}
    alert_rule_test:
      - {alertname: EtcdBackupOld, eval_time: 15m}
      - alertname: EtcdBackupOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: backup, instance: a}
            exp_annotations: {summary: "a: the backup is not current: its timestamp differs from the present by 20m 0s"}

  # The service reports a time one hour ahead, and dies. The alert also fires when that time has come.
  - interval: 1m
    input_series:
      - {series: 'etcdc_backup_covered_time_seconds{job="backup", instance="a"}', values: '0+60x9 3600 _x60'}
    alert_rule_test:
      - alertname: EtcdBackupOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: backup, instance: a}
            exp_annotations: {summary: "a: the backup is not current: its timestamp differs from the present by 40m 0s"}
      - alertname: EtcdBackupOld
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: critical, job: backup, instance: a}
            exp_annotations: {summary: "a: the backup is not current: its timestamp differs from the present by 2m 0s"}

  # The uploads of a stop, those of b continue, c has no --exec, and the clock of d is an hour ahead.
  - interval: 1m
    input_series:
      - {series: 'etcdc_backup_uploaded_time_seconds{job="backup", instance="a"}', values: '0+60x10 600x30'}
      - {series: 'etcdc_backup_uploaded_time_seconds{job="backup", instance="b"}', values: '0+60x40'}
      - {series: 'etcdc_backup_covered_time_seconds{job="backup", instance="c"}', values: '0+60x40'}
      - {series: 'etcdc_backup_uploaded_time_seconds{job="backup", instance="d"}', values: '0+60x14 4500+60x25'}
    alert_rule_test:
      - {alertname: EtcdBackupUploadOld, eval_time: 20m}
      - alertname: EtcdBackupUploadOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: backup, instance: a}
            exp_annotations: {summary: "a: the off-site copy is not current: its timestamp differs from the present by 20m 0s"}
          - exp_labels: {severity: critical, job: backup, instance: d}
            exp_annotations: {summary: "d: the off-site copy is not current: its timestamp differs from the present by 1h 0m 0s"}

  # Service a starts a timeline while it runs, b before its first scrape, and c never.
  - interval: 1m
    input_series:
      - {series: 'etcdc_backup_timelines_started_total{job="backup", instance="a"}', values: '0x10 1x90'}
      - {series: 'etcdc_backup_timelines_started_total{job="backup", instance="b"}', values: '_x10 1x90'}
      - {series: 'etcdc_backup_timelines_started_total{job="backup", instance="c"}', values: '0x100'}
    alert_rule_test:
      - {alertname: EtcdBackupNewTimeline, eval_time: 5m}
      - alertname: EtcdBackupNewTimeline
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: backup, instance: a}
            exp_annotations: {summary: "a: the backup started a new timeline; the cluster may have been restored or rebuilt"}
          - exp_labels: {severity: warning, job: backup, instance: b}
            exp_annotations: {summary: "b: the backup started a new timeline; the cluster may have been restored or rebuilt"}
      - {alertname: EtcdBackupNewTimeline, eval_time: 90m}

  # Services a and b start a timeline at each of two starts, so their counters never rise; b is down for two hours
  # in between. Service c restarts in the same timeline.
  - interval: 1m
    input_series:
      - {series: 'etcdc_backup_timelines_started_total{job="backup", instance="a"}', values: '1x300'}
      - {series: 'etcdc_backup_timeline_time_seconds{job="backup", instance="a"}', values: '1000x200 2000x99'}
      - {series: 'etcdc_backup_timelines_started_total{job="backup", instance="b"}', values: '1x80 _x120 1x99'}
      - {series: 'etcdc_backup_timeline_time_seconds{job="backup", instance="b"}', values: '1000x80 _x120 2000x99'}
      - {series: 'etcdc_backup_timeline_time_seconds{job="backup", instance="c"}', values: '1000x80 _x120 1000x99'}
    alert_rule_test:
      - {alertname: EtcdBackupNewTimeline, eval_time: 195m}
      - alertname: EtcdBackupNewTimeline
        eval_time: 210m
        exp_alerts:
          - exp_labels: {severity: warning, job: backup, instance: a}
            exp_annotations: {summary: "a: the backup started a new timeline; the cluster may have been restored or rebuilt"}
          - exp_labels: {severity: warning, job: backup, instance: b}
            exp_annotations: {summary: "b: the backup started a new timeline; the cluster may have been restored or rebuilt"}
      - {alertname: EtcdBackupNewTimeline, eval_time: 290m}

  # A certificate expires after an hour, and its CA after 31 days. The CA file also has an expired CA.
  - interval: 1m
    input_series:
      - {series: 'etcdc_tls_certificate_expiry_timestamp_seconds{job="etcd", instance="a", use="peer", kind="certificate"}', values: 3600x70}
      - {series: 'etcdc_tls_certificate_expiry_timestamp_seconds{job="etcd", instance="a", use="peer", kind="ca"}', values: 2678400x70}
      - {series: 'etcdc_tls_certificate_expiry_timestamp_seconds{job="etcd", instance="a", use="peer", kind="ca", serial="1"}', values: 0x70}
    alert_rule_test:
      - {alertname: EtcdCertificateExpired, eval_time: 59m}
      - {alertname: EtcdCertificateExpiring, eval_time: 61m}
      - alertname: EtcdCertificateExpiring
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, use: peer, kind: certificate}
            exp_annotations: {summary: "a: the peer certificate expires in 30m 0s"}
      - alertname: EtcdCertificateExpired
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, use: peer, kind: certificate}
            exp_annotations: {summary: "a: the peer certificate has expired; new TLS connections fail"}

  # The backup service moves from a to b.
  - interval: 1m
    input_series:
      - {series: 'up{job="backup", instance="a"}', values: '1x10 stale'}
      - {series: 'etcdc_backup_covered_time_seconds{job="backup", instance="a"}', values: '0+60x10 stale'}
      - {series: 'up{job="backup", instance="b"}', values: '_x12 1x30'}
      - {series: 'etcdc_backup_covered_time_seconds{job="backup", instance="b"}', values: '_x12 720+60x30'}
    alert_rule_test:
      - {alertname: EtcdBackupOld, eval_time: 30m}

  # The volume of a has room for three days until it is enlarged, and that of b for eight.
  - interval: 1m
    input_series:
      - {series: 'etcdc_backup_full_in_seconds{job="backup", instance="a"}', values: '259200x20 Inf'}
      - {series: 'etcdc_backup_full_in_seconds{job="backup", instance="b"}', values: '691200x21'}
    alert_rule_test:
      - {alertname: EtcdBackupVolumeFilling, eval_time: 14m}
      - alertname: EtcdBackupVolumeFilling
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: backup, instance: a}
            exp_annotations: {summary: "a: the backup volume will be full in 3d 0h 0m 0s; enlarge it, shorten the retention, or set --max-size and --compress"}
      - {alertname: EtcdBackupVolumeFilling, eval_time: 21m}

  # Service a announces two daily snapshots, stalls for an hour, and gets more space. Service b has none to announce.
  - interval: 1m
    input_series:
      - {series: 'etcdc_backup_announced_points{job="backup", instance="a"}', values: '2x20 stale _x59 0'}
      - {series: 'etcdc_backup_announced_points{job="backup", instance="b"}', values: '0x20'}
      - {series: 'etcdc_backup_full_in_seconds{job="backup", instance="a"}', values: '0x20'}
      - {series: 'etcdc_backup_full_in_seconds{job="backup", instance="b"}', values: '0x20'}
    alert_rule_test:
      - alertname: EtcdBackupVolumeFilling
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: backup, instance: b}
            exp_annotations: {summary: "b: the backup is short of space; raise --max-size, enlarge the volume, or shorten the retention"}
      - alertname: EtcdBackupDeletionAnnounced
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: warning, job: backup, instance: a}
            exp_annotations: {summary: "a: 2 daily snapshots will be deleted for lack of space; see etcdctl backup list, and raise --max-size or enlarge the volume"}
      - {alertname: EtcdBackupDeletionAnnounced, eval_time: 82m}

  # Member c is down, d was removed, and e was never a member. Instance b runs etcd 3.5.
  - interval: 1m
    input_series:
      - {series: 'etcd_network_active_peers{job="etcd", instance="a", Remote="c"}', values: '0x10'}
      - {series: 'etcd_network_active_peers{job="etcd", instance="a", Remote="d"}', values: '0x10'}
      - {series: 'etcd_network_active_peers{job="etcd", instance="a", Remote="e"}', values: '0x10'}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Remote="c"}', values: '1x10'}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Remote="d"}', values: '0x10'}
      - {series: 'etcd_network_active_peers{job="etcd", instance="b", Remote="c"}', values: '0x10'}
    alert_rule_test:
      - alertname: EtcdMemberNotReached
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, Remote: c}
            exp_annotations: {summary: "a cannot reach member c"}
          - exp_labels: {severity: warning, job: etcd, instance: b, Remote: c}
            exp_annotations: {summary: "b cannot reach member c"}

  # A rolling restart, and a member that crashes every minute.
  - interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="a"}', values: '1x20 1 2 3 4 5x20'}
      - {series: 'process_start_time_seconds{job="etcd", instance="a"}', values: '0x20 1260x24'}
      - {series: 'process_start_time_seconds{job="etcd", instance="b"}', values: '0x22 1380x22'}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd-loop", instance="a"}', values: '0+1x40'}
      - {series: 'process_start_time_seconds{job="etcd-loop", instance="b"}', values: '0+60x40'}
    alert_rule_test:
      - alertname: EtcdLeaderChanges
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-loop}
            exp_annotations: {summary: "etcd-loop: 15 leader changes in 15 minutes"}

  # Long after a replacement, a scrape of a fails, and b restarts and replaces its database again.
  - interval: 1m
    input_series:
      - {series: 'etcdc_server_replaced_databases_total{job="etcd", instance="a"}', values: '1x69 stale 1x70'}
      - {series: 'process_start_time_seconds{job="etcd", instance="a"}', values: '0x140'}
      - {series: 'etcdc_server_replaced_databases_total{job="etcd", instance="b"}', values: '1x140'}
      - {series: 'process_start_time_seconds{job="etcd", instance="b"}', values: '0x119 7200x20'}
    alert_rule_test:
      - alertname: EtcdDatabaseReplaced
        eval_time: 130m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: b}
            exp_annotations: {summary: "b has replaced its inconsistent database; the old one is in member/snap"}

  # A new member receives half a quota of data.
  - interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: '0x2 1000x90'}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: '2000x93'}
    alert_rule_test:
      - {alertname: EtcdQuotaSoonUsedUp, eval_time: 20m}
      - {alertname: EtcdQuotaSoonUsedUp, eval_time: 72m}

  # The database disk of a hangs, b is idle, and c gets the CPU for half of the time.
  - interval: 1m
    input_series:
      - {series: 'etcd_disk_backend_commit_duration_seconds_count{job="etcd", instance="a"}', values: '7x20'}
      - {series: 'etcdc_backend_pending_bytes{job="etcd", instance="a"}', values: '4096x20'}
      - {series: 'etcd_disk_backend_commit_duration_seconds_count{job="etcd", instance="b"}', values: '7x20'}
      - {series: 'etcdc_backend_pending_bytes{job="etcd", instance="b"}', values: '0x20'}
      - {series: 'etcdc_loop_pauses_total{job="etcd", instance="c"}', values: '0+100x20'}
      - {series: 'etcdc_loop_paused_seconds_total{job="etcd", instance="c"}', values: '0+30x20'}
    alert_rule_test:
      - alertname: EtcdDatabaseSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "a: high database commit latency: no commit completes"}
      - alertname: EtcdLoopHeldUp
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: c}
            exp_annotations: {summary: "c: the event loop stalled 500 times in 5 minutes"}

  # The restarts of two other members end streams.
  - interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_method="Watch", grpc_code="Unavailable"}', values: '0x9 5x2 10x20'}
    alert_rule_test:
      - {alertname: EtcdRequestsFail, eval_time: 16m}
      - {alertname: EtcdRequestsFail, eval_time: 21m}

  - name: new clients wait below 80 % of a small descriptor limit
    interval: 15s
    input_series:
      - {series: 'process_open_fds{job="etcd", instance="a"}', values: 362x10}
      - {series: 'process_max_fds{job="etcd", instance="a"}', values: 512x10}
      - {series: 'process_open_fds{job="etcd", instance="b"}', values: 340x10}
      - {series: 'process_max_fds{job="etcd", instance="b"}', values: 512x10}
    alert_rule_test:
      - eval_time: 2m
        alertname: EtcdDescriptorsExhausted
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: a accepts no new clients for lack of file descriptors}
