/* Samples of a healthy cluster, which the tests of the rules modify. */
#ifndef DIAGNOSIS_FIXTURE_H
#define DIAGNOSIS_FIXTURE_H

#include "programs/diagnosis/sample.h"

#define SIZE 3
#define SAMPLES 6
#define LAST (SAMPLES - 1)
#define WALL 1800000000.0
#define ALL 0

/* Replaces or adds a series of the member with that ID, or of ALL. A line without a value removes it. */
struct change {
    uint64_t id;
    const char *line;
};
#define KNOWN(id) "etcd_network_known_peers{Remote=\"" id "\"} 1"
#define LOST(id) "etcd_network_active_peers{Remote=\"" id "\"} 0"
#define FSYNC "etcd_disk_wal_fsync_duration_seconds"
#define EXPIRY "etcdc_tls_certificate_expiry_timestamp_seconds"
#define CHANGES_MAX 8

/* Samples that are a second apart, of the members m1 to m3 with the IDs 1 to 3. m1 leads. */
struct scene {
    struct arena arena;
    struct health healths[SAMPLES];
    struct health_member rows[SAMPLES][SIZE];
    struct health_probe *probes[SAMPLES][SIZE];
    Etcdserverpb__StatusResponse *statuses[SAMPLES][SIZE];
    Etcdcpb__Evidence *evidence[SAMPLES][SIZE];
    struct member_sample members[SAMPLES][SIZE];
    struct sample samples[SAMPLES];
    struct backup_check backup;
    struct diagnosis diagnosis;
};

/* `changes` is NULL, or ends with a zeroed entry. */
struct scene *scene_new(const struct change *changes);
void scene_free(struct scene *scene);

/* Changes the state of a member from that sample on. */
void set_state(struct scene *scene, size_t from, uint64_t id, enum health_member_state state);
/* Evaluates the samples from `first` on. Returns the findings as "severity rule member<cause; ...". */
const char *findings_from(struct scene *scene, size_t first);
void expect_and_free(struct scene *scene, const char *findings);
void expect_first(struct scene *scene, const char *findings, const char *words);
/* Only m1 responds, without a login. The first `endpoints` members were named in --endpoints. */
struct scene *scene_without_login(const struct change *changes, size_t endpoints,
                                  enum health_member_state state);
struct scene *thorough_scene(const struct change *changes);
/* The member has logged the warning five times, and logs it `rate` times per second. */
void add_warning(struct scene *scene, size_t i, const char *message, const char *details,
                 uint64_t rate);
void fail_dials(struct scene *scene, size_t from, size_t to, const char *error);

#endif
