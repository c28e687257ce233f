# Scrapes the cluster of docs/deployment/three-member-cluster.md, and the backup of the production checklist.
# Give each cluster its own job, with "etcd" in its name, and remove the targets of removed members.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
scrape_configs:
  - job_name: etcd
    scheme: https # http for a cluster without TLS
    tls_config:
      ca_file: /etc/etcd/ca.pem # a copy of the members' file
      # Members with --client-cert-auth or --trusted-ca-file also require a client certificate:
      # cert_file: /etc/etcd/prometheus.pem
      # key_file: /etc/etcd/prometheus.key
    static_configs:
      - targets: [10.0.0.1:2379, 10.0.0.2:2379, 10.0.0.3:2379]
  - job_name: continuous-backup # etcdctl backup run --listen-metrics=10.0.0.5:2390
    static_configs:
      - targets: [10.0.0.5:2390]
rule_files: [etcd.rules.yml]
