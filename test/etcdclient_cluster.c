/* What libetcdclient says of the cluster, of leases and in snapshots. */
#include "etcdclient_test.h"

#include <sys/stat.h>

static struct etcd_result *execute(struct etcd_client *client, const struct etcd_op *op)
{
    struct etcd_result *result = NULL;
    struct etcd_error error;
    OK(etcd_do(client, op, &result, &error));
    CHECK(result->kind == op->kind);
    return result;
}

static void leases(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_error error;
    struct etcd_op op = etcd_op_lease_grant(100);
    struct etcd_result *result = execute(client, &op);
    int64_t lease = result->lease;
    etcd_result_free(&result);
    op = etcd_op_lease(ETCD_LEASE_LIST, 0);
    result = execute(client, &op);
    CHECK(result->kv_count == 1 && result->kvs[0].lease == lease && result->count == 1);
    etcd_result_free(&result);
    op = etcd_op_lease(ETCD_LEASE_RENEW, lease);
    result = execute(client, &op);
    CHECK(result->lease == lease && result->ttl_s == 100);
    CHECK(result->revision > 0 && result->cluster_id != 0);
    etcd_result_free(&result);
    op.kind = ETCD_LEASE_REVOKE;
    OK(etcd_do(client, &op, NULL, &error));
    op.kind = ETCD_LEASE_RENEW;
    IS(etcd_do(client, &op, NULL, &error), ETCD_NOT_FOUND);
    CHECK(strcmp(error.text, "etcdserver: requested lease not found") == 0);
    etcd_close(&client);
}

static void users(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_error error;
    struct etcd_op op = etcd_op_role(ETCD_ROLE_ADD, etcd_str("reader"));
    OK(etcd_do(client, &op, NULL, &error));
    op = etcd_op_role(ETCD_ROLE_GRANT, etcd_str("reader"));
    op.key = etcd_str("app/");
    op.flags = ETCD_PREFIX | ETCD_MAY_READ;
    OK(etcd_do(client, &op, NULL, &error));
    static const char *const words[][2] = {{"root", "r"}, {"ann", "a"}};
    for (size_t i = 0; i < 2; i++) {
        op = etcd_op_user(ETCD_USER_ADD, etcd_str(words[i][0]), etcd_str(words[i][1]));
        OK(etcd_do(client, &op, NULL, &error));
        op = etcd_op_user(ETCD_USER_GRANT, etcd_str(words[i][0]),
                          etcd_str(i == 0 ? "root" : "reader"));
        OK(etcd_do(client, &op, NULL, &error));
    }
    op = etcd_op_role(ETCD_ROLE_GET, etcd_str("reader"));
    struct etcd_result *result = execute(client, &op);
    const struct etcd_permission *permission = etcd_result_permission(result, 0);
    CHECK(is(permission->key, "app/") && is(permission->range_end, "app0"));
    CHECK(permission->rights == ETCD_MAY_READ && etcd_result_permission(result, 1) == NULL);
    etcd_result_free(&result);
    op = etcd_op_user(ETCD_USER_LIST, etcd_str(""), etcd_str(""));
    result = execute(client, &op);
    CHECK(strcmp(etcd_result_name(result, 0), "ann") == 0 && etcd_result_name(result, 2) == NULL);
    etcd_result_free(&result);
    op = etcd_op_user(ETCD_AUTH_ENABLE, etcd_str(""), etcd_str(""));
    OK(etcd_do(client, &op, NULL, &error));
    IS(etcd_put(client, "app/a", "1", &error), ETCD_INVALID_ARGUMENT);

    struct etcd_client *ann = open_with((const char *const[]){"user", "ann:a", NULL});
    OK(etcd_get(ann, "app/a", &result, &error));
    etcd_result_free(&result);
    IS(etcd_put(ann, "app/a", "1", &error), ETCD_PERMISSION_DENIED);
    etcd_close(&ann);
    struct etcd_client *root = open_with((const char *const[]){"user", "root:r", NULL});
    op = etcd_op_user(ETCD_AUTH_DISABLE, etcd_str(""), etcd_str(""));
    OK(etcd_do(root, &op, NULL, &error));
    etcd_close(&root);
    etcd_close(&client);
}

/* Upstream 3.4 acknowledges a membership change before Raft counts it as applied, and drops a change
 * that follows within that time. A write that has completed in between rules this out. */
static void await_change(struct etcd_client *client)
{
    struct etcd_error error;
    OK(etcd_put(client, "barrier", "", &error));
}

static void members(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_error error;
    struct etcd_op op = etcd_op_member(ETCD_MEMBER_LIST, 0, etcd_str(""));
    struct etcd_result *result = execute(client, &op);
    const struct etcd_member *member = etcd_result_member(result, 0);
    CHECK(member != NULL);
    while (member->client_url_count ==
           0) { /* it has just started, and not published its name yet */
        etcd_result_free(&result);
        result = execute(client, &op);
        member = etcd_result_member(result, 0);
    }
    CHECK(strcmp(member->name, "default") == 0 && !member->is_learner);
    CHECK(member->peer_url_count == 1 && member->client_url_count == 1);
    CHECK(etcd_result_member(result, 1) == NULL && etcd_result_status(result) == NULL);
    CHECK(etcd_result_alarm(result, 0) == NULL && etcd_result_hash(result) == NULL);
    etcd_result_free(&result);

    op = etcd_op_member(ETCD_MEMBER_ADD, 0, etcd_str("http://127.0.0.1:1,http://127.0.0.1:2"));
    op.flags = ETCD_LEARNER;
    result = execute(client, &op);
    member = etcd_result_member(result, 0);
    CHECK(member->is_learner && member->peer_url_count == 2 && member->name[0] == 0);
    CHECK(etcd_result_member(result, 1) != NULL && etcd_result_member(result, 2) != NULL);
    CHECK(etcd_result_member(result, 3) == NULL);
    uint64_t id = member->id;
    etcd_result_free(&result);
    await_change(client);
    op = etcd_op_member(ETCD_MEMBER_PROMOTE, id, etcd_str(""));
    IS(etcd_do(client, &op, NULL, &error), ETCD_FAILED_PRECONDITION); /* it has never run */
    op = etcd_op_member(ETCD_MEMBER_UPDATE, id, etcd_str("http://127.0.0.1:3"));
    result = execute(client, &op);
    for (size_t i = 0; (member = etcd_result_member(result, i)) != NULL; i++) {
        CHECK(member->id != id || strcmp(member->peer_urls[0], "http://127.0.0.1:3") == 0);
    }
    etcd_result_free(&result);
    await_change(client);
    op = etcd_op_member(ETCD_MEMBER_REMOVE, id, etcd_str(""));
    result = execute(client, &op);
    CHECK(etcd_result_member(result, 0) != NULL && etcd_result_member(result, 1) == NULL);
    etcd_result_free(&result);
    await_change(client);
    IS(etcd_do(client, &op, NULL, &error), ETCD_NOT_FOUND);
    etcd_close(&client);
}

static void one_member(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_error error;
    OK(etcd_put(client, "status", "1", &error));
    struct etcd_op op = etcd_op_at(ETCD_STATUS, etcd_str(endpoints));
    struct etcd_result *result = execute(client, &op);
    const struct etcd_status *status = etcd_result_status(result);
    CHECK(status->version[0] == '3' && status->leader == result->member_id);
    CHECK(status->db_size >= status->db_size_in_use && status->db_size_in_use > 0);
    CHECK(status->raft_index >= status->raft_applied_index && status->error_count == 0);
    uint64_t id = result->member_id;
    etcd_result_free(&result);
    op.kind = ETCD_HASH;
    result = execute(client, &op);
    CHECK(etcd_result_hash(result)->hash != 0);
    etcd_result_free(&result);
    op.kind = ETCD_DEFRAGMENT;
    OK(etcd_do(client, &op, NULL, &error));
    op = etcd_op_at(ETCD_ALARM_LIST, etcd_str(""));
    result = execute(client, &op);
    CHECK(etcd_result_alarm(result, 0) == NULL);
    etcd_result_free(&result);
    struct etcd_alarm alarm = {.member_id = id, .kind = ETCD_NOSPACE};
    op = etcd_op_disarm(&alarm); /* there is none: nothing happens */
    OK(etcd_do(client, &op, NULL, &error));
    op = etcd_op_move_leader(etcd_str(""), 1);
    CHECK(etcd_do(client, &op, NULL, &error) != ETCD_OK);
    op = etcd_op_at(ETCD_STATUS, etcd_str("127.0.0.1:9"));
    IS(etcd_do(client, &op, NULL, &error), ETCD_INVALID_ARGUMENT);
    etcd_close(&client);
}

/* ---- snapshots --------------------------------------------------------------------------- */

struct snapshot {
    struct reported reported;
    size_t size;
};

static void on_piece(void *ctx, const struct etcd_slice *piece, const struct etcd_error *error)
{
    struct snapshot *snapshot = ctx;
    if (piece != NULL) {
        snapshot->size += piece->len;
    } else {
        record_result(&snapshot->reported, error->code);
    }
}

static void snapshots(void)
{
    static char value[1024 * 1024];
    struct etcd_client *client = open_with(NULL);
    struct snapshot snapshot = {.size = 0};
    struct etcd_error error;
    struct stat info;
    memset(value, 'x', sizeof(value) - 1);
    for (int i = 0; i < 12; i++) {
        OK(etcd_put(client, "large", value, &error));
    }
    FILE *file = tmpfile();
    CHECK(file != NULL);
    OK(etcd_snapshot(client, etcd_str(endpoints), fileno(file), NULL, &error));
    CHECK(fstat(fileno(file), &info) == 0 && info.st_size > 12 * 1024 * 1024);
    CHECK(info.st_size % 512 == 32); /* pages, and the digest */
    fclose(file);
    etcd_snapshot_async(client, etcd_str(""), NULL, on_piece, &snapshot);
    await_count(&snapshot.reported, 1);
    CHECK(snapshot.reported.code == ETCD_OK && snapshot.size > 12 * 1024 * 1024);

    /* One that cannot be written, and one that is canceled. */
    IS(etcd_snapshot(client, etcd_str(""), -1, NULL, &error), ETCD_INTERNAL);
    CHECK(strstr(error.text, "Bad file descriptor") != NULL);
    struct etcd_limits limits = etcd_limit(0, etcd_canceler_new(client));
    etcd_cancel(limits.canceler);
    etcd_snapshot_async(client, etcd_str(""), &limits, on_piece, &snapshot);
    await_count(&snapshot.reported, 2);
    CHECK(snapshot.reported.code == ETCD_CANCELED);
    etcd_canceler_free(&limits.canceler);
    etcd_close(&client);
}

int main(int argc, char **argv)
{
    static const struct test tests[] = {
        TEST(leases), TEST(members), TEST(one_member), TEST(snapshots), TEST(users),
    };
    return run_tests(argc, argv, tests, sizeof(tests) / sizeof(tests[0]));
}
