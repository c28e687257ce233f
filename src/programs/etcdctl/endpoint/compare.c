/* `etcdctl endpoint compare` compares every member with the first voter, the reference, at the reference's current
 * revision. Whatever cannot be read is a failure. For each member:
 *
 *   1. Wait until it has reached that revision.
 *   2. Check that it has the same leader.
 *   3. Compare the HashKV values; equal ones are sufficient.
 *   4. Otherwise compare all keys, page by page. Learners return no hash, and hashes depend on the compaction.
 *
 * Each response must come from the member that was addressed: an advertised URL may lead to another one. */
#include "programs/etcdctl/endpoint/compare.h"

#include "base/text/gotext.h"
#include "base/text/json_writer.h"
#include "codec/proto/pb.h"
#include "programs/common/output/readable.h"
#include "programs/common/pager.h"

#include <inttypes.h>

#define CATCH_UP_POLL_NS (100 * NS_PER_MS)

struct member_conn {
    const Etcdserverpb__Member *member;
    struct client *client;
    const Etcdserverpb__HashKVResponse *hash; /* NULL: the member has returned none */
};

struct compare {
    struct ctl *ctl;
    const Etcdserverpb__MemberListResponse *list;
    int64_t revision;
    struct member_conn reference;
    struct errbuf why;
};

/* ---- requests -------------------------------------------------------------------------------- */

/* Makes a call, and retries it while it is unauthenticated: a learner rejects a voter's token until it has applied the
 * login. */
static FALLIBLE call_with_retry(struct compare *compare, struct client *client, struct ctl_rpc *rpc)
{
    rpc->deadline = ctl__deadline(compare->ctl);
    while (!ctl__call(compare->ctl, client, rpc)) {
        if (rpc->status != GRPC_UNAUTHENTICATED ||
            env_now_mono(compare->ctl->env) + 2 * CATCH_UP_POLL_NS >= rpc->deadline) {
            return errf(&compare->why, ERR_IO, "%s", rpc->error);
        }
        ctl__sleep(compare->ctl, CATCH_UP_POLL_NS);
    }
    return ERR_OK;
}

static bool is_from(const struct compare *compare, const Etcdserverpb__ResponseHeader *header,
                    const Etcdserverpb__Member *member)
{
    return header != NULL && header->cluster_id == compare->list->header->cluster_id &&
           header->member_id == member->id;
}

static FALLIBLE read_range(struct compare *compare, const struct member_conn *conn,
                           struct ctl_rpc *rpc)
{
    rpc->method = METHOD_RANGE;
    TRY(call_with_retry(compare, conn->client, rpc));
    const Etcdserverpb__RangeResponse *response = rpc->reply;
    return is_from(compare, response->header, conn->member)
               ? ERR_OK
               : errf(&compare->why, ERR_INVALID,
                      "another server responds at its advertised URL %s",
                      conn->member->clienturls[0]);
}

/* Reads a member's current revision. On a voter the read is linearizable, which proves that it belongs to a quorum. */
static FALLIBLE read_revision(struct compare *compare, const struct member_conn *conn, int64_t *out)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct ctl_rpc rpc = {.request = &request};
    request.key = pb_binary(SLICE("health"));
    request.count_only = true;
    request.serializable = conn->member->islearner;
    TRY(read_range(compare, conn, &rpc));
    *out = ((const Etcdserverpb__RangeResponse *)rpc.reply)->header->revision;
    return ERR_OK;
}

/* Sets conn->hash to the member's HashKV at the compared revision. On any failure it stays NULL. */
static void read_hash(struct compare *compare, struct member_conn *conn)
{
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_HASH_KV, .request = &request};
    request.revision = compare->revision;
    if (!conn->member->islearner && call_with_retry(compare, conn->client, &rpc) == ERR_OK) {
        const Etcdserverpb__HashKVResponse *hash = rpc.reply;
        conn->hash = is_from(compare, hash->header, conn->member) ? hash : NULL;
    }
}

/* Replaces the user and password in `options` with a token from the reference. A learner accepts no login, but it
 * accepts a voter's token. */
static FALLIBLE log_in_through_reference(struct compare *compare, struct client_options *options)
{
    Etcdserverpb__AuthenticateRequest *request =
        pb_new(&compare->ctl->arena, &etcdserverpb__authenticate_request__descriptor);
    struct ctl_rpc rpc = {.method = METHOD_AUTHENTICATE, .request = request};
    if (options->username == NULL || options->username[0] == 0 || options->password == NULL) {
        return ERR_OK;
    }
    request->name = arena_printf(&compare->ctl->arena, "%s", options->username);
    request->password = arena_printf(&compare->ctl->arena, "%s", options->password);
    options->username = options->password = NULL;
    if (call_with_retry(compare, compare->reference.client, &rpc) != ERR_OK) {
        return rpc.status == GRPC_FAILED_PRECONDITION ? ERR_OK : ERR_IO; /* auth is disabled */
    }
    options->token = ((const Etcdserverpb__AuthenticateResponse *)rpc.reply)->token;
    return ERR_OK;
}

static FALLIBLE connect_to(struct compare *compare, const char *const *urls, size_t count,
                           bool may_be_learner, struct client **out)
{
    struct ctl *ctl = compare->ctl;
    struct client_options options = ctl->options;
    const char *error = NULL;
    if (count == 0) {
        return errf(&compare->why, ERR_INVALID, "it has not started");
    }
    options.endpoints = urls;
    options.endpoint_count = count;
    TRY(may_be_learner ? log_in_through_reference(compare, &options) : ERR_OK);
    TRY(client_new(ctl->env, ctl->loop, &options, out, &compare->why));
    return ctl__log_in(ctl, *out, &error) == GRPC_OK ? ERR_OK
                                                     : errf(&compare->why, ERR_IO, "%s", error);
}

static FALLIBLE connect_member(struct compare *compare, struct member_conn *conn)
{
    const Etcdserverpb__Member *member = conn->member;
    return connect_to(compare, (const char *const *)member->clienturls, member->n_clienturls,
                      member->islearner, &conn->client);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static bool is_same_key(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    return slice_eq(pb_bytes(a->key), pb_bytes(b->key)) &&
           slice_eq(pb_bytes(a->value), pb_bytes(b->value)) && a->lease == b->lease &&
           a->create_revision == b->create_revision && a->mod_revision == b->mod_revision &&
           a->version == b->version;
}

static const char *name_of(const struct compare *compare, const Etcdserverpb__Member *member)
{
    return readable_name(&compare->ctl->arena, slice_str(member->name));
}

/* Fails with the first key in which two pages differ. */
static FALLIBLE compare_pages(struct compare *compare, const Etcdserverpb__RangeResponse *a,
                              const Etcdserverpb__RangeResponse *b)
{
    size_t i = 0;
    while (i < a->n_kvs && i < b->n_kvs && is_same_key(a->kvs[i], b->kvs[i])) {
        i++;
    }
    if (i == a->n_kvs && i == b->n_kvs) {
        return ERR_OK;
    }
    /* Name the smaller of the two keys at the mismatch, or the only one if a page has ended. */
    bool is_in_a = i == b->n_kvs || (i < a->n_kvs && slice_cmp(pb_bytes(a->kvs[i]->key),
                                                               pb_bytes(b->kvs[i]->key)) < 0);
    struct buf key = {0};
    go_quote(pb_bytes((is_in_a ? a : b)->kvs[i]->key), &key);
    errf(&compare->why, ERR_CORRUPT, "at revision %" PRId64 ", it differs from %s in the key %s",
         compare->revision, name_of(compare, compare->reference.member), buf_cstr(&key));
    buf_fini(&key);
    return ERR_CORRUPT;
}

/* Reads the next page from both members and compares it. If smaller pages may cure an error, it returns ERR_OK
 * without advancing, so that the page is retried. */
static FALLIBLE compare_next_page(struct compare *compare, const struct member_conn *other,
                                  struct range_pager *pager, struct arena *arena)
{
    Etcdserverpb__RangeRequest request = range_pager_request(pager);
    const struct member_conn *sides[] = {&compare->reference, other};
    const Etcdserverpb__RangeResponse *pages[2];
    request.serializable = true;
    for (size_t i = 0; i < ARRAY_LEN(sides); i++) {
        struct ctl_rpc rpc = {.request = &request, .arena = arena};
        enum err err = read_range(compare, sides[i], &rpc);
        if (err != ERR_OK) {
            return err == ERR_IO && range_pager_shrink(pager, rpc.status, rpc.error) ? ERR_OK : err;
        }
        pages[i] = rpc.reply;
    }
    TRY(compare_pages(compare, pages[0], pages[1]));
    range_pager_advance(pager, pages[0]->more ? pages[0] : pages[1]);
    return ERR_OK;
}

static FALLIBLE compare_keys(struct compare *compare, const struct member_conn *other)
{
    struct range_pager pager;
    struct arena arena;
    enum err err = ERR_OK;
    arena_init(&arena);
    range_pager_init(&pager, SLICE_EMPTY, slice_of("", 1), compare->revision);
    while (err == ERR_OK && pager.has_more) {
        arena_reset(&arena);
        err = compare_next_page(compare, other, &pager, &arena);
    }
    range_pager_fini(&pager);
    arena_fini(&arena);
    return err;
}

/* ---- members --------------------------------------------------------------------------------- */

/* Checks that the member has the same leader as the reference. The sides of a split cluster have the same IDs, and the
 * same data until their next write. */
static FALLIBLE check_leader(struct compare *compare, struct client *client)
{
    const Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const char *name = name_of(compare, compare->reference.member);
    struct ctl_rpc rpc = {.method = METHOD_STATUS, .request = &request};
    bool is_member = false;
    TRY(call_with_retry(compare, client, &rpc));
    const Etcdserverpb__StatusResponse *status = rpc.reply;
    TRY(call_with_retry(compare, compare->reference.client, &rpc));
    const Etcdserverpb__StatusResponse *reference_status = rpc.reply;
    for (size_t i = 0; i < compare->list->n_members; i++) {
        is_member |= is_from(compare, status->header, compare->list->members[i]);
    }
    if (!is_member) {
        return errf(&compare->why, ERR_INVALID, "it is not a member of the cluster of %s", name);
    }
    return status->leader != 0 && status->leader == reference_status->leader
               ? ERR_OK
               : errf(&compare->why, ERR_INVALID,
                      "its leader is %" PRIx64 ", but that of %s is %" PRIx64, status->leader, name,
                      reference_status->leader);
}

/* Waits until the member has reached the compared revision. It must not be ahead of the reference either, as a member
 * that was left out of a restore would be. */
static FALLIBLE await_revision(struct compare *compare, const struct member_conn *other)
{
    mono_ns deadline = ctl__deadline(compare->ctl);
    int64_t revision = 0;
    int64_t reference_revision = 0;
    TRY(read_revision(compare, other, &revision));
    while (revision < compare->revision && env_now_mono(compare->ctl->env) < deadline) {
        ctl__sleep(compare->ctl, CATCH_UP_POLL_NS);
        TRY(read_revision(compare, other, &revision));
    }
    TRY(read_revision(compare, &compare->reference, &reference_revision));
    return revision >= compare->revision && revision <= reference_revision
               ? ERR_OK
               : errf(&compare->why, ERR_INVALID,
                      "it is at revision %" PRId64 ", but %s is at %" PRId64, revision,
                      name_of(compare, compare->reference.member), reference_revision);
}

static FALLIBLE compare_member(struct compare *compare, struct member_conn *other)
{
    const Etcdserverpb__HashKVResponse *hash = compare->reference.hash;
    TRY(connect_member(compare, other));
    TRY(await_revision(compare, other));
    TRY(check_leader(compare, other->client));
    read_hash(compare, other);
    bool are_comparable = hash != NULL && other->hash != NULL &&
                          hash->compact_revision == other->hash->compact_revision;
    if (are_comparable && hash->hash == other->hash->hash) {
        return ERR_OK;
    }
    TRY(compare_keys(compare, other));
    return are_comparable
               ? errf(&compare->why, ERR_CORRUPT,
                      "it has the same keys as %s, but the hash of their history differs",
                      name_of(compare, compare->reference.member))
               : ERR_OK;
}

static FALLIBLE open_reference(struct compare *compare)
{
    TRY(connect_member(compare, &compare->reference));
    TRY(read_revision(compare, &compare->reference, &compare->revision));
    read_hash(compare, &compare->reference);
    return ERR_OK;
}

/* Checks that one of --endpoints responds, and leads to this cluster, because clients use these URLs. */
static FALLIBLE check_endpoint(struct compare *compare, const char *endpoint,
                               struct client **client)
{
    TRY(connect_to(compare, &endpoint, 1, true, client));
    return check_leader(compare, *client);
}

static int fail_member(struct compare *compare, const Etcdserverpb__Member *member)
{
    return ctl__fail(compare->ctl, CTL_ERROR, "member %" PRIx64 " (%s): %s", member->id,
                     name_of(compare, member), compare->why.text);
}

static int compare_all(struct compare *compare)
{
    struct ctl *ctl = compare->ctl;
    int code = CTL_OK;
    if (open_reference(compare) != ERR_OK) {
        return fail_member(compare, compare->reference.member);
    }
    for (size_t i = 0; i < compare->list->n_members; i++) {
        struct member_conn other = {.member = compare->list->members[i]};
        if (other.member != compare->reference.member &&
            compare_member(compare, &other) != ERR_OK) {
            code = fail_member(compare, other.member);
        }
        client_free(&other.client);
    }
    for (size_t i = 0; i < ctl->options.endpoint_count && code == CTL_OK; i++) {
        const char *endpoint = ctl->options.endpoints[i];
        struct client *client = NULL;
        if (endpoint[0] != 0 && check_endpoint(compare, endpoint, &client) != ERR_OK) {
            code = ctl__fail(ctl, CTL_ERROR, "endpoint %s: %s", endpoint, compare->why.text);
        }
        client_free(&client);
    }
    return code;
}

int ctl__endpoint_compare(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct ctl_rpc rpc;
    size_t voters = 0;
    int code = pager_open(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (!ctl__member_list(ctl, ctl->client, false, &rpc)) {
        return ctl__fail(ctl, CTL_ERROR, "cannot read the member list: %s", rpc.error);
    }
    struct compare compare = {.ctl = ctl, .list = rpc.reply};
    for (size_t i = 0; i < compare.list->n_members; i++) {
        if (!compare.list->members[i]->islearner && voters++ == 0) {
            compare.reference.member = compare.list->members[i];
        }
    }
    if (compare.reference.member == NULL || compare.list->header == NULL) {
        return ctl__fail(ctl, CTL_ERROR, "the member list is incomplete; connect to a member");
    }
    code = compare_all(&compare);
    client_free(&compare.reference.client);
    if (code == CTL_OK && ctl->printer.format == PRINT_JSON) {
        struct json_writer json = json_begin_object(&ctl->out, JSON_ESCAPE_GO);
        json_put_i64(&json, "revision", compare.revision);
        json_put_u64(&json, "voters", voters);
        json_put_u64(&json, "learners", compare.list->n_members - voters);
        json_end_line(&json);
    } else if (code == CTL_OK) {
        buf_printf(&ctl->out,
                   "Compared revision %" PRId64
                   ".\nAll members agree (voters: %zu, learners: %zu).\n",
                   compare.revision, voters, compare.list->n_members - voters);
    }
    return code;
}
