# Sample configuration for `etcd --config-file`. The keys are the names of flags (`etcd --help`).
# With a configuration file, etcd ignores other flags and ETCD_* variables.
# Validate it with: etcd --check-config --config-file /etc/etcd/etcd.conf.yml

# These settings run a single-member cluster that is reachable only from this host.
name: default
data-dir: /var/lib/etcd/default
listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380

# Only the first start reads the initial cluster. List every member as name=peer URL.
initial-cluster: default=http://127.0.0.1:2380
initial-cluster-state: new

# Enable TLS before listening on other addresses, and change the URLs to https (docs/deployment/tls.md).
# client-transport-security:
#   cert-file: /etc/etcd/server.crt
#   key-file: /etc/etcd/server.key
#   trusted-ca-file: /etc/etcd/ca.crt
#   client-cert-auth: true
# peer-transport-security:
#   cert-file: /etc/etcd/peer.crt
#   key-file: /etc/etcd/peer.key
#   trusted-ca-file: /etc/etcd/ca.crt
#   client-cert-auth: true
