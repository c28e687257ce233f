/* What the formats of print.h share. */
#ifndef CTL_OUTPUT_PRINT_PRIV_H
#define CTL_OUTPUT_PRINT_PRIV_H

#include "codec/proto/pb.h"
#include "programs/common/output/print.h"
#include "programs/common/output/table.h"

/* One function a kind of answer; NULL: not supported as output format. */
struct print_ops {
    void (*put)(struct printer *p, const Etcdserverpb__PutResponse *put);
    void (*get)(struct printer *p, const Etcdserverpb__RangeResponse *range);
    void (*del)(struct printer *p, const Etcdserverpb__DeleteRangeResponse *del);
    void (*txn)(struct printer *p, const Etcdserverpb__TxnResponse *txn);
    void (*watch)(struct printer *p, const Etcdserverpb__WatchResponse *watch);
    void (*members)(struct printer *p, const Etcdserverpb__MemberListResponse *list);
    void (*member_change)(struct printer *p, const struct print_member_change *change);
    void (*alarms)(struct printer *p, const Etcdserverpb__AlarmResponse *alarms,
                   const Etcdserverpb__MemberListResponse *members);
    void (*lease_grant)(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant);
    void (*lease_revoke)(struct printer *p, int64_t id,
                         const Etcdserverpb__LeaseRevokeResponse *revoke);
    void (*lease_kept)(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept);
    void (*lease_time)(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                       bool shows_keys);
    void (*leases)(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list);
    void (*health)(struct printer *p, const struct print_health *list, size_t count);
    void (*status)(struct printer *p, const struct print_status *list, size_t count);
    void (*move_leader)(struct printer *p, uint64_t leader, uint64_t target,
                        const Etcdserverpb__MoveLeaderResponse *move);
    void (*downgrade)(struct printer *p, const char *verb,
                      const Etcdserverpb__DowngradeResponse *downgrade);
    void (*hashkv)(struct printer *p, const struct print_hashkv *list, size_t count);
};

extern const struct print_ops print_simple_ops;
extern const struct print_ops print_fields_ops;
extern const struct print_ops print_json_ops;
extern const struct print_ops print_protobuf_ops;
extern const struct print_ops print_table_ops;

/* "NONE" "NOSPACE" "CORRUPT", or the number. Appends. */
void print__alarm_type(Etcdserverpb__AlarmType type, struct buf *out);
/* The header, or an empty one when the server sent none. */
const Etcdserverpb__ResponseHeader *print__header(const Etcdserverpb__ResponseHeader *header);

/* Appends each byte as \x and two digits. */
void print__hex(struct slice bytes, struct buf *out);
/* As a value of JSON, in hexadecimal with -w json-hex; the second one ends the line. Appends. */
void print__json(const struct printer *p, const void *message, struct buf *out);
void print__json_line(struct printer *p, const void *message);
/* A lease ID with 16 hexadecimal digits. Appends. */
void print__lease_id(int64_t id, struct buf *out);
/* The member's name; "" when it has none, or is none of `members` (may be NULL). */
const char *print__member_name(const Etcdserverpb__MemberListResponse *members, uint64_t id);

/* How long a health check took, as Go shows a duration; "" when it never began. Appends. */
void print__took(const struct print_health *health, struct buf *out);

/* Empty tables with the columns of each kind. */
struct table *print__member_table(void);
struct table *print__health_table(void);
struct table *print__status_table(void);
struct table *print__hashkv_table(void);

/* Rows of cells, as the table shows them and the simple format joins them. */
void print__member_rows(const Etcdserverpb__MemberListResponse *list, struct table *table);
void print__health_rows(const struct print_health *list, size_t count, struct table *table);
void print__status_rows(const struct print_status *list, size_t count, struct table *table);
void print__hashkv_rows(const struct print_hashkv *list, size_t count, struct table *table);

/* print_lease.c: the columns of each format's table. */
void print__simple_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant);
void print__simple_lease_revoke(struct printer *p, int64_t id,
                                const Etcdserverpb__LeaseRevokeResponse *revoke);
void print__simple_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept);
void print__simple_lease_time(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                              bool shows_keys);
void print__simple_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list);
void print__table_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list);
void print__fields_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant);
void print__fields_lease_revoke(struct printer *p, int64_t id,
                                const Etcdserverpb__LeaseRevokeResponse *revoke);
void print__fields_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept);
void print__fields_lease_time(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                              bool shows_keys);
void print__fields_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list);
void print__json_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant);
void print__json_lease_kept(struct printer *p, const Etcdserverpb__LeaseKeepAliveResponse *kept);
void print__json_lease_time(struct printer *p, const Etcdserverpb__LeaseTimeToLiveResponse *time,
                            bool shows_keys);
void print__json_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list);
void print__protobuf_lease_grant(struct printer *p, const Etcdserverpb__LeaseGrantResponse *grant);
void print__protobuf_lease_kept(struct printer *p,
                                const Etcdserverpb__LeaseKeepAliveResponse *kept);
void print__protobuf_lease_time(struct printer *p,
                                const Etcdserverpb__LeaseTimeToLiveResponse *time, bool shows_keys);
void print__protobuf_leases(struct printer *p, const Etcdserverpb__LeaseLeasesResponse *list);
/* In print_fields.c. */
void print__fields_header(struct printer *p, const Etcdserverpb__ResponseHeader *header);

#endif
