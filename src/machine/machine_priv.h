/* Declarations shared by the files of src/machine. */
#ifndef MACHINE_MACHINE_PRIV_H
#define MACHINE_MACHINE_PRIV_H

#include "machine/machine.h"

#include "etcdserver.pb-c.h"
#include "raft_internal.pb-c.h"

/* machine.c: the parts of machine_load(), also used to load a snapshot in steps. machine__finish_load() requires
 * backend, lessor and mvcc to be loaded, and sets up the rest: watchers, alarms, the downgrade and struct apply. */
struct mvcc *machine__new_store(struct machine *machine, struct backend *backend);
struct lessor *machine__new_lessor(struct machine *machine, struct backend *backend);
FALLIBLE machine__finish_load(struct machine *machine, struct errbuf *why);
/* Compatibility: responses carry the term of the last applied entry, not Raft's current term. A member that lags thus
 * never shows a new term with older data, and Patroni recognizes a stale member by that. */
void machine__set_applied_term(struct machine *machine, raft_term term);

/* index_file.c: before mvcc_load(), fills the new store and lessor from the key index saved at the last clean shutdown,
 * if the database has not changed since. Removes the file. After an error, store and lessor can only be closed. */
FALLIBLE machine__read_index(struct machine *machine, struct errbuf *why);

/* membership.c: applies a membership change. `is_new` is true if the database does not have the entry yet. An error
 * means that the change is rejected. All members decide alike, unless their learner limits differ (see that file). */
enum status machine__apply_conf_change(struct machine *machine, const struct raft_entry *entry,
                                       bool is_new);
/* Frees all but the newest `keep` items of machine.rejected. */
void machine__forget_rejected(struct machine *machine, size_t keep);
/* Applies member attributes or the cluster version in their v2 form, a PUT under /0/. etcd 3.4 knows no other form, and
 * 3.5 and 3.6 read it. Returns the kind of the equivalent v3 request, or REQUEST_V2, having done nothing, for any other
 * PUT. */
enum request_kind machine__apply_v2_membership(struct machine *machine,
                                               const Etcdserverpb__Request *request, bool is_new);
/* Applies member attributes in the form of etcd 3.5 and later. */
void machine__apply_attributes(struct machine *machine,
                               const Membershippb__ClusterMemberAttrSetRequest *set, bool is_new);
enum status machine__apply_attributes_set(struct machine *machine, const void *message,
                                          struct arena *arena, struct slice *reply_out);

/* cluster_version.c */
void machine__apply_version(struct machine *machine, struct slice text, bool is_new);
enum status machine__apply_version_set(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out);
enum status machine__apply_downgrade_set(struct machine *machine, const void *message,
                                         struct arena *arena, struct slice *reply_out);
/* Reads the state of a downgrade from the database. ERR_CORRUPT. */
FALLIBLE machine__load_downgrade(struct machine *machine, struct errbuf *why);

/* permit.c, for requests.def: checks of the permissions that depend on the message */
void machine__need_range(struct permit_check *check, const void *message);
void machine__need_prefixes(struct permit_check *check, const void *message);
void machine__need_txn(struct permit_check *check, const void *message);
void machine__need_put(struct permit_check *check, const void *message);
void machine__need_delete(struct permit_check *check, const void *message);
void machine__need_lease_revoke(struct permit_check *check, const void *message);
void machine__need_lease_renew(struct permit_check *check, const void *message);
void machine__need_lease_time_to_live(struct permit_check *check, const void *message);
void machine__need_user_get(struct permit_check *check, const void *message);
void machine__need_role_get(struct permit_check *check, const void *message);

/* entry.c, for requests.def */
enum status machine__apply_put(struct machine *machine, const void *message, struct arena *arena,
                               struct slice *reply_out);
enum status machine__apply_compact(struct machine *machine, const void *message,
                                   struct arena *arena, struct slice *reply_out);
enum status machine__apply_alarm(struct machine *machine, const void *message, struct arena *arena,
                                 struct slice *reply_out);
enum status machine__apply_lease_grant(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out);
enum status machine__apply_lease_checkpoint(struct machine *machine, const void *message,
                                            struct arena *arena, struct slice *reply_out);

/* apply_auth.c, for requests.def */
enum status machine__apply_authenticate(struct machine *machine, const void *message,
                                        struct arena *arena, struct slice *reply_out);
enum status machine__apply_auth_enable(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out);
enum status machine__apply_auth_disable(struct machine *machine, const void *message,
                                        struct arena *arena, struct slice *reply_out);
enum status machine__apply_user_add(struct machine *machine, const void *message,
                                    struct arena *arena, struct slice *reply_out);
enum status machine__apply_user_delete(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out);
enum status machine__apply_user_password(struct machine *machine, const void *message,
                                         struct arena *arena, struct slice *reply_out);
enum status machine__apply_grant_role(struct machine *machine, const void *message,
                                      struct arena *arena, struct slice *reply_out);
enum status machine__apply_revoke_role(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out);
enum status machine__apply_role_add(struct machine *machine, const void *message,
                                    struct arena *arena, struct slice *reply_out);
enum status machine__apply_role_delete(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out);
enum status machine__apply_grant_permission(struct machine *machine, const void *message,
                                            struct arena *arena, struct slice *reply_out);
enum status machine__apply_revoke_permission(struct machine *machine, const void *message,
                                             struct arena *arena, struct slice *reply_out);

/* Makes the database list exactly the members in memory. The restore of etcd 3.4 leaves those of the old cluster there,
 * and upstream 3.6 and later would count them as voters. The database must have exactly the applied entries. */
void machine__repair_member_rows(struct machine *machine);

/* Continues the entry while machine_entry.deleted_role is set. True: it is applied, with that reply. */
bool machine__continue_role_delete(struct machine *machine, uint64_t *budget, struct arena *arena,
                                   struct slice *reply_out);

/* install.c: machine_tidy(), which with `may_block` closes the databases on this thread. */
bool machine__tidy(struct machine *machine, bool may_block);

#endif
