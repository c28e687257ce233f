/* The server's configuration: command line, environment or file in, one checked struct out.
 *
 * Flags, defaults, precedence, messages and exit statuses match upstream. A setting that has no effect here gets a
 * warning.
 *
 *   int main(int argc, char **argv, char **environ)
 *   {
 *       struct env *env = posix_env_new();
 *       struct config_input in = {.argc = argc, .argv = argv, .environ = environ,
 *                                 .disk = env->disk, .clock = clock, .clock_ctx = env,
 *                                 .local_time = true};
 *       struct config *config;
 *       int status;
 *       if (config_load(&in, &config, &status) == CONFIG_EXIT) {
 *           return status;                        // help, version or error was printed
 *       }
 *       struct log log = config_log(config);
 *       ...
 *       config_free(&config);                     // closes the log's files
 *   }
 *
 * On CONFIG_RUN the lines `Running: `, deprecations and warnings are already logged, defaults that
 * depend on others are filled in, and every value has met etcd's checks.
 *
 * Ownership: everything in struct config lives in it until config_free(); argv and environ are
 *            borrowed for as long.
 * Threads:   loop thread; read-only after config_load().
 * Failure:   config_load() logs the error or prints it on standard error, and sets the exit status. */
#ifndef CONFIG_CONFIG_H
#define CONFIG_CONFIG_H

#include "base/log.h"
#include "base/mem.h"
#include "base/text/url.h"
#include "env/env.h"
#include "env/sandbox/sandbox.h"

/* The etcd version that is reported to clients, some of which enable features by version. */
#define CONFIG_ETCD_VERSION "3.7.5"
#define CONFIG_ETCD_MINOR "3.7"
/* The storage version, and the version that peers see. Members of etcd.c take a peer with any other patch level for
 * upstream etcd, and upstream's leader warns every four seconds of a member with a higher one. */
#define CONFIG_PEER_VERSION CONFIG_ETCD_MINOR ".0"

/* The release of etcd.c. meson.build and tools/version read it from here. */
#define CONFIG_OWN_VERSION "0.6.0"

/* The environment file of the packaged service. */
#define CONFIG_PACKAGED_ENV_FILE "/etc/default/etcd"

#define CONFIG_LEADER_PRIORITY_DEFAULT 1
#define CONFIG_LEADER_PRIORITY_MAX 1000
#define CONFIG_MOVE_LEADER_HOLD_MAX_S (30 * 24 * 3600)

/* config_git_sha() returns the commit of this build, for /version, --version and the startup log line. */
struct config;
const char *config_git_sha(const struct config *config);
/* The operating system and the architecture under Go's names: "linux", "amd64". */
const char *config_os(void);
const char *config_arch(void);

/* One flag as --help shows it. */
struct config_flag {
    const char *section; /* heading of the section that starts here; NULL: same section */
    const char *name;
    const char *initial; /* the default; "": none */
    const char *help;    /* sentences; a newline begins an indented line */
    bool is_bool;        /* may be given without a value */
    bool is_deprecated;  /* a deprecated alias, or a flag without effect */
};

/* Returns the flag at `index`, in the order of --help. Returns false if `index` is past the last one. */
bool config_flag_at(size_t index, struct config_flag *out);

struct config_strings {
    const char *const *items;
    size_t count;
};

enum config_compaction_mode {
    CONFIG_COMPACTION_PERIODIC,
    CONFIG_COMPACTION_REVISION,
};

enum config_freelist {
    CONFIG_FREELIST_MAP,
    CONFIG_FREELIST_ARRAY,
};

/* --feature-gates, in the order of their names in config_gates.c. */
enum config_gate {
    CONFIG_GATE_COMPACT_HASH_CHECK,
    CONFIG_GATE_FAST_LEASE_KEEP_ALIVE,
    CONFIG_GATE_INITIAL_CORRUPT_CHECK,
    CONFIG_GATE_LEASE_CHECKPOINT,
    CONFIG_GATE_LEASE_CHECKPOINT_PERSIST,
    CONFIG_GATE_PRIORITY_REQUEST,
    CONFIG_GATE_SET_MEMBER_LOCAL_ADDR,
    CONFIG_GATE_STOP_GRPC_SERVICE_ON_DEFRAG,
    CONFIG_GATE_TXN_MODE_WRITE_WITH_SHARED_BUFFER,
    CONFIG_GATE_COUNT,
};

/* The TLS settings of the client port or of the peer port. */
struct config_tls {
    const char *cert_file;
    const char *key_file;
    const char *client_cert_file;
    const char *client_key_file;
    const char *trusted_ca_file;
    const char *crl_file;
    bool client_cert_auth;
    bool client_cert_optional; /* client port only */
    bool auto_tls;
    bool skip_client_san_verify;
    struct config_strings allowed_cns;
    struct config_strings allowed_hostnames;
    struct config_strings cipher_suites; /* replaces --cipher-suites, unless it is empty */
    const char *server_name;             /* outgoing connections verify this name; "" = the host */
    bool insecure_skip_verify;           /* outgoing connections accept any certificate */
    bool empty_cn; /* the certificate of outgoing connections must have no common name */
};

/* These are the values of --on-inconsistency. */
enum config_inconsistency {
    CONFIG_INCONSISTENCY_RESYNC,
    CONFIG_INCONSISTENCY_FENCE,
    CONFIG_INCONSISTENCY_REPORT,
};

struct config {
    /* ---- member -------------------------------------------------------------------------- */
    const char *name;        /* "" only if set so; with --join, defaults to the host name */
    const char *data_dir;    /* never "": "<name>.etcd" by default */
    const char *wal_dir;     /* "" = <data_dir>/member/wal */
    uint64_t snapshot_count; /* applied entries between raft snapshots */
    uint64_t snapshot_catchup_entries; /* entries retained after a snapshot */
    uint64_t max_snapshots;            /* .snap files kept; 0 = all */
    uint64_t max_wals;                 /* WAL segments kept; 0 = all */
    uint64_t heartbeat_ms;             /* a raft tick; > 0 */
    uint64_t election_ms;              /* >= 5 ticks, <= 50000 */
    bool initial_election_tick_advance;
    struct url_list listen_peer_urls;        /* not empty */
    struct url_list listen_client_urls;      /* not empty */
    struct url_list listen_client_http_urls; /* if not empty, listen_client_urls is gRPC only */
    int64_t quota_backend_bytes;       /* as given: 0 = default, < 0 = none; see config_quota() */
    const char *backend_freelist_type; /* "array"; any other value means "map" */
    int64_t backend_batch_interval_ns; /* 0 = 100 ms; see config_batch_interval_ns() */
    int64_t backend_batch_limit;       /* 0 = 10000 */
    uint64_t max_txn_ops;
    uint64_t max_request_bytes;
    uint64_t max_concurrent_streams; /* <= 2^32 - 1 */
    int64_t grpc_keepalive_min_time_ns;
    int64_t grpc_keepalive_interval_ns; /* 0 = no server pings */
    int64_t grpc_keepalive_timeout_ns;  /* 0 = 20 s */
    bool socket_reuse_port;
    bool socket_reuse_address;
    bool enable_grpc_gateway;
    int64_t raft_read_timeout_ns;  /* >= 5 s */
    int64_t raft_write_timeout_ns; /* >= 5 s */
    bool memory_mlock;
    bool gates[CONFIG_GATE_COUNT];         /* effective values */
    bool gates_set_off[CONFIG_GATE_COUNT]; /* false by a flag, and not only by default */
    const char *gates_text;                /* the gates that were set: "A=true,B=false" or "" */

    /* ---- clustering ---------------------------------------------------------------------- */
    struct url_list initial_advertise_peer_urls;
    const char *initial_cluster;       /* "name=url,..."; "" with discovery */
    bool is_discovered;                /* initial_cluster was set by config_discover() */
    const char *initial_cluster_state; /* "new" or "existing" */
    const char *initial_cluster_token;
    struct url_list advertise_client_urls;
    const char *discovery;
    const char *discovery_proxy;
    const char *discovery_fallback; /* "exit" or "proxy" */
    const char *discovery_srv;
    const char *discovery_srv_name;
    struct config_strings discovery_endpoints;
    const char *discovery_token;
    int64_t discovery_dial_timeout_ns;
    int64_t discovery_request_timeout_ns;
    int64_t discovery_keepalive_time_ns;
    int64_t discovery_keepalive_timeout_ns;
    bool discovery_insecure_transport;
    bool discovery_insecure_skip_tls_verify;
    const char *discovery_cert;
    const char *discovery_key;
    const char *discovery_cacert;
    const char *discovery_user;
    const char *discovery_password;
    const char *discovery_auth_token;
    const char *discovery_server_name;
    uint64_t discovery_max_request_bytes; /* 0 = the client's default */
    uint64_t discovery_max_recv_bytes;    /* 0 = the client's default */
    bool strict_reconfig_check;
    bool pre_vote;
    const char *auto_compaction_retention; /* as given */
    const char *auto_compaction_mode;      /* as given */
    bool enable_v2;                        /* serve the v2 API */
    bool enable_discovery_service;         /* /new makes tokens for --discovery */
    const char *v2_deprecation;            /* "write-only" or "write-only-skip-check" */
    const char *proxy;                     /* "off", "readonly" or "on" */
    uint64_t proxy_failure_wait_ms;
    uint64_t proxy_refresh_interval_ms;
    uint64_t proxy_dial_timeout_ms;
    uint64_t proxy_write_timeout_ms;
    uint64_t proxy_read_timeout_ms;

    /* ---- security ------------------------------------------------------------------------ */
    struct config_tls client_tls;
    struct config_tls peer_tls;
    uint64_t self_signed_cert_validity; /* years */
    struct config_strings cipher_suites;
    const char *tls_min_version;
    const char *tls_max_version;
    struct config_strings cors;           /* sorted; "*" among them allows all */
    struct config_strings host_whitelist; /* sorted; "*" or nothing allows all */

    /* ---- auth ---------------------------------------------------------------------------- */
    const char *auth_token;
    uint64_t bcrypt_cost;
    uint64_t auth_token_ttl_s;

    /* ---- monitoring, logging --------------------------------------------------------------- */
    bool enable_pprof;
    const char *metrics; /* "basic" or "extensive" */
    struct url_list listen_metrics_urls;
    const char *logger;
    struct config_strings log_outputs; /* sorted */
    const char *log_level;
    bool debug;                     /* overrides log_level, as in etcd 3.4 */
    const char *log_package_levels; /* without effect */
    const char *log_format;
    bool enable_log_rotation;
    const char *log_rotation_config_json;
    int64_t warning_unary_request_duration_ns;
    int64_t warning_apply_duration_ns;
    bool enable_distributed_tracing;
    const char *distributed_tracing_address;
    const char *distributed_tracing_service_name;
    const char *distributed_tracing_instance_id;
    int64_t distributed_tracing_sampling_rate; /* per million */

    /* ---- features -------------------------------------------------------------------------- */
    int64_t corrupt_check_time_ns;             /* 0 = never */
    int64_t compact_hash_check_time_ns;        /* > 0; used when its gate is on */
    int64_t compaction_batch_limit;            /* 0 = 1000 */
    int64_t compaction_sleep_interval_ns;      /* 0 = 10 ms */
    int64_t watch_progress_notify_interval_ns; /* 0 = 10 min */
    uint64_t bootstrap_defrag_threshold_megabytes;
    int64_t max_learners;
    int64_t downgrade_check_time_ns;
    bool force_new_cluster;
    bool unsafe_no_fsync;

    /* ---- extensions of etcd.c -------------------------------------------------------------------- */
    int64_t snapshot_stall_timeout_ns; /* 0 = never */
    int64_t scrub_interval_ns;         /* 0 = never */
    const char *on_inconsistency;      /* as given; see inconsistency_action */
    enum config_inconsistency inconsistency_action;
    uint64_t snapshot_catchup_bytes;           /* Raft log retained for lagging members */
    int64_t backend_shrink_delay_ns;           /* 0 = never */
    uint64_t nospace_disarm_threshold_percent; /* of the quota; 0 = never; else below 100 */
    uint64_t max_memory_bytes;                 /* 0 = no limit; else >= CONFIG_MEMORY_MIN */
    uint64_t max_request_bytes_in_flight; /* 0 = default; see config_request_bytes_in_flight() */

    const char *audit_log; /* "" = none, "-" = standard output */
    bool audit_reads;

    /* The first start of a cluster; "" and 0 mean not set. */
    const char *initial_root_password_file;
    const char *restore_from; /* a snapshot file or a backup directory */
    bool restore_accept_older_users;
    const char *restore_timeline;
    const char *restore_to_time;
    uint64_t restore_to_revision;

    /* Joining a running cluster, bootstrap/join_cluster.h. */
    struct config_strings join; /* client URLs of its members; empty: disabled */
    const char *join_user;      /* user or user:password */
    const char *join_password;
    const char *join_password_file;
    const char *join_cert;
    const char *join_key;
    const char *join_cacert;
    bool join_insecure_skip_tls_verify;
    bool join_replace;
    bool apply_ahead;
    bool client_failover;
    bool serve_before_rejoin;
    /* Automatic replacement of members, server/background/members/roster.c. */
    bool auto_promote;
    int64_t dead_member_timeout_ns; /* 0 = never */
    uint64_t cluster_size;          /* intended number of voters; > 0 with a timeout */

    uint64_t leader_priority;    /* at most CONFIG_LEADER_PRIORITY_MAX */
    int64_t move_leader_hold_ns; /* at most CONFIG_MOVE_LEADER_HOLD_MAX_S */
    bool read_replica;           /* determines the role only when the member joins */

    int64_t io_threads; /* -1: derived from the usable CPUs */

    const char *sandbox; /* as given; see sandbox_mode */
    enum sandbox_mode sandbox_mode;
    struct config_strings sandbox_read_paths;

    /* ---- derived --------------------------------------------------------------------------- */
    uint64_t election_ticks; /* election_ms / heartbeat_ms */
    enum config_compaction_mode compaction_mode;
    int64_t compaction_retention; /* periodic: nanoseconds; revision: a count; 0 = off */
    const char *config_file;      /* "" when none was used */
    bool is_check;                /* --check-config: validate the settings and exit */
    /* The command line without secrets: the only form that may be shown. */
    struct config_strings redacted_args;

    struct config_priv *priv; /* parsing state and log sinks */
};

/* The process environment that config_load() reads from and writes to. */
struct config_input {
    int argc; /* with the program's name in argv[0] */
    const char *const *argv;
    const char *const *environ; /* "K=V" strings and a final NULL */
    const char *git_sha;        /* The commit of the build is a string constant, or NULL. */
    struct disk *disk;          /* for the configuration file, log files, default host */
    log_clock_fn *clock;
    void *clock_ctx;
    bool is_lenient; /* --check-config accepts every configuration that a server starts with. */
    bool local_time; /* log timestamps in the local time zone, as upstream does */
    bool queues_log; /* as logging_options.is_queued, from config_start_log_threads() on */
    /* Where text and log lines go; NULL fn: the process's own standard streams. */
    struct log_sink standard_out;
    struct log_sink standard_error;
};

enum config_verdict {
    CONFIG_RUN,  /* *out is ready */
    CONFIG_EXIT, /* exit with *status; all messages have been printed; *out is NULL */
};

enum config_verdict config_load(const struct config_input *in, struct config **out, int *status);
/* Overwrites the secrets in a process's own arguments with asterisks, so that the process list does not show
 * them. Give config_load() a copy that was made before. */
void config_blank_secrets(int argc, char **argv);
/* With --discovery-srv, looks up the members of a new cluster in DNS, and sets initial_cluster. */
struct logging_options;
struct resolver;
FALLIBLE config_discover(struct config *config, struct disk *disk, const struct resolver *resolver,
                         struct errbuf *why);
void config_free(struct config **config); /* safe on NULL; closes log files */

/* For a member without data. ERR_INVALID: --config-file has overridden a flag or variable that protects data or access. */
FALLIBLE config_check_first_start(const struct config *config, struct errbuf *why);
/* Logs the names of the given settings whose values appear in `error`. Call it before logging that error: lower layers
 * and upstream's texts name a path or a value, but not its setting. */
void config_log_suspects(const struct config *config, const char *error);

/* Confines the process to what this configuration needs (env/sandbox/sandbox.h), and creates the data and WAL
 * directories for that. It fails if one of them cannot be created. */
FALLIBLE config_enter_sandbox(const struct config *config, struct errbuf *why);
/* With config_input.queues_log, call it once, after config_enter_sandbox(). */
FALLIBLE config_start_log_threads(struct config *config, struct errbuf *why);

/* The configured logger. Valid until config_free(). */
struct log config_log(const struct config *config);
/* Returns the options of that logger (logging/logging.h), for opening other logs in the same way. */
const struct logging_options *config_logging_options(const struct config *config);

/* ---- derived values -------------------------------------------------------------------------- */

#define CONFIG_QUOTA_DEFAULT ((int64_t)2 << 30)
#define CONFIG_QUOTA_WARN INT64_C(30000000000) /* the largest store of bench/bench-large */
#define CONFIG_REQUEST_WARN ((uint64_t)10 << 20)
#define CONFIG_GRPC_OVERHEAD ((uint64_t)512 << 10)
/* The lowest --max-memory-bytes. A member without data uses a sixth of it. */
#define CONFIG_MEMORY_MIN ((uint64_t)64 << 20)

/* Bytes the database may grow to; INT64_MAX when there is no quota. */
int64_t config_quota(const struct config *config);
int64_t config_batch_interval_ns(const struct config *config);
uint64_t config_batch_limit(const struct config *config);
uint64_t config_compaction_batch_limit(const struct config *config);
int64_t config_compaction_sleep_ns(const struct config *config);
int64_t config_watch_progress_ns(const struct config *config);
/* Returns the maximum total size of in-flight client requests. The default is 5,000 requests of the maximum size,
 * because upstream etcd rejects writes once 5,000 entries are unapplied. */
uint64_t config_request_bytes_in_flight(const struct config *config);
/* Returns true if --max-memory-bytes is set, even to 0. Otherwise the limit follows from the cgroup. */
bool config_has_memory_setting(const struct config *config);
enum config_freelist config_freelist(const struct config *config);
/* Returns how long a request may wait to be committed: 5 s plus two election timeouts. */
int64_t config_request_timeout_ns(const struct config *config);

/* Paths, in the configuration's memory. */
const char *config_member_dir(const struct config *config);
const char *config_wal_dir(const struct config *config);
const char *config_snap_dir(const struct config *config);
/* With the feature gate SetMemberLocalAddr, returns the source address for connections to peers: the
 * first advertised peer IP address that is neither loopback nor unspecified. Otherwise NULL. */
const char *config_local_address(const struct config *config);
const char *config_backend_path(const struct config *config);

/* The file of a unix or unixs URL: unix://name:123 is "name:123" in the working directory. */
const char *config_socket_path(struct arena *arena, const struct url *url);

/* Parses --initial-cluster and validates it as upstream does: it contains this member's name, no URL occurs twice,
 * and, for a new cluster, this member's URLs resolve to the advertised ones. Call it only if the data directory is
 * empty, because a member with data ignores these flags.
 *
 * Fails with ERR_INVALID and upstream's error message. The configuration owns the map. */
FALLIBLE config_bootstrap(const struct config *config, const struct resolver *resolver,
                          struct url_map *out, struct errbuf *why);

/* Stores the members that --discovery or --discovery-endpoints has found in initial_cluster, and the discovery URL
 * or token in initial_cluster_token, as if both flags had been given. `cluster` is copied. */
void config_set_discovered(struct config *config, const char *cluster);

/* Returns true if a warning has named a setting that has no effect or an implausible value. */
bool config_has_suspect_settings(const struct config *config);

/* For --join: substitutes `host`, an address of this machine, in the default URLs, and for localhost and 0.0.0.0 in
 * the advertised URLs. A loopback address means that the whole cluster is on this machine.
 *
 * ERR_INVALID: other hosts cannot reach a configured URL; the error message suggests one. */
FALLIBLE config_set_host(struct config *config, const char *host, struct errbuf *why);
/* Returns true for "localhost" and for a loopback IP address. */
bool config_is_loopback(const char *host);

/* The input of config_check_bootstrap(), which does what config_bootstrap() does for a tool that creates a member
 * without a struct config. */
struct config_bootstrap {
    struct arena *arena; /* holds the result */
    const char *name;
    const char *initial_cluster;
    bool is_discovered; /* the members come from SRV records; `advertised` is not compared */
    const struct url_list *advertised; /* --initial-advertise-peer-urls; NULL: not compared */
    const struct resolver *resolver;   /* NULL: URLs are compared as texts */
    const struct log *log;             /* may be NULL */
};
FALLIBLE config_check_bootstrap(const struct config_bootstrap *initial_cluster, struct url_map *out,
                                struct errbuf *why);

/* ---- the data directory ---------------------------------------------------------------------- */

enum config_dir {
    CONFIG_DIR_EMPTY,  /* no data: a new member */
    CONFIG_DIR_MEMBER, /* has been initialized */
    CONFIG_DIR_PROXY,  /* the directory of a v2 proxy */
};

/* Returns true if --enable-v2 is set, and --discovery-fallback is "proxy" or not given. */
bool config_falls_back_to_proxy(const struct config *config);
/* Returns true if this process starts as a v2 proxy: the flags allow that, and the data directory is a proxy's, or
 * is empty while --proxy is set. A member's directory always starts a member. Logs nothing. */
bool config_is_proxy(const struct config *config, struct disk *disk);

/* Determines and logs the type of the data directory, and warns about unexpected files in it, as upstream does. If
 * the directory is invalid or cannot be listed, it logs a fatal line and returns an error; the caller exits with
 * status 1. */
FALLIBLE config_identify_dir(const struct config *config, struct disk *disk, enum config_dir *out);

#endif
