# These tests span days, so they evaluate the rules less often than those of etcd.rules.test.yml.
rule_files: [etcd.rules.yml]
evaluation_interval: 20m
tests:
  # Faults that outlast every range. Backup service a dies and returns, b has never run, and a replica stays down.
  - interval: 5m
    input_series:
      - {series: 'up{job="pitr", instance="a"}', values: '1x2 0x310 1x5'}
      - {series: 'etcdc_backup_covered_time_seconds{job="pitr", instance="a"}', values: '0+300x2 _x311 94200+300x5'}
      - {series: 'up{job="continuous-backup", instance="b"}', values: '0x313 1x5'}
      - {series: 'up{job="backup", instance="c"}', values: '0x320'}
      - {series: 'up{job="etcd", instance="m"}', values: '1x320'}
      - {series: 'etcd_server_is_leader{job="etcd", instance="m"}', values: '1x320'}
      - {series: 'up{job="etcd", instance="r"}', values: '1 0x320'}
      - {series: 'etcdc_server_is_read_replica{job="etcd", instance="r"}', values: '1'}
    alert_rule_test:
      - {alertname: EtcdQuorumLost, eval_time: 26h}
      - alertname: EtcdBackupOld
        eval_time: 26h
        exp_alerts:
          - exp_labels: {severity: critical, job: pitr, instance: a}
            exp_annotations: {summary: "a: the backup is not current: the service is down"}
          - exp_labels: {severity: critical, job: continuous-backup, instance: b}
            exp_annotations: {summary: "b: the backup is not current: the service is down"}
      - {alertname: EtcdBackupOld, eval_time: 26h20m}
