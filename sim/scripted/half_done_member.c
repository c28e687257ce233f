/* The member in which an operation is held. */
#include "half_done.h"

const char *formatted(const char *format, ...)
{
    static char text[512];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    assert_in_range(len, 0, sizeof(text) - 1);
    return text;
}

struct call *as_user(const char *user, struct call *call)
{
    call->request.who = (struct identity){.user = slice_str(user),
                                          .auth_revision = server_auth_revision(stage.server)};
    return call;
}

void run_as_root(struct call *call)
{
    assert_ends(stage_submit(as_user("root", call)), STATUS_OK);
}

static void add_keys(void)
{
    /* The TTLs are far apart, so that no renewal changes the order of the list. */
    for (int id = 1; id <= 3; id++) {
        run_as_root(CALL(LEASE_GRANT, lease_grant, formatted("{'ID':%d,'TTL':%d}", id, 60 * id)));
    }
    for (int i = 0; i < 2 * 26; i++) {
        run_as_root(
            CALL(PUT, put, formatted("{'key':'key%c','value':'valu','lease':1}", 'A' + i % 26)));
    }
    run_as_root(CALL(PUT, put, "{'key':'hidA','lease':2}"));
    run_as_root(call_compact(2, false));
}

static void add_users(void)
{
    static const char *const users[] = {"a", "b", "c", "root", "u"};
    run_as_root(CALL(ROLE_ADD, auth_role_add, "{'name':'r'}"));
    run_as_root(CALL(GRANT_PERMISSION, auth_role_grant_permission,
                     "{'name':'r','perm':{'permType':'READWRITE','key':'keyB'," SPAN "}}"));
    for (size_t i = 0; i < ARRAY_LEN(users); i++) {
        run_as_root(CALL(USER_ADD, auth_user_add,
                         formatted("{'name':'%s','hashedPassword':'hash'}", users[i])));
        run_as_root(CALL(GRANT_ROLE, auth_user_grant_role,
                         formatted("{'user':'%s','role':'r'}", users[i])));
    }
    run_as_root(CALL(GRANT_ROLE, auth_user_grant_role, "{'user':'root','role':'root'}"));
    run_as_root(CALL(AUTH_ENABLE, auth_enable, "{}"));
}

void open_with_state(enum who leader)
{
    (leader == SELF ? stage_open_leader : stage_open_follower)(3, "--compaction-batch-limit=1");
    stage.config->strict_reconfig_check = false; /* It wants connections of 5 s. */
    stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
    add_keys();
    add_users();
    stage_ticks(2);
}

void respond_to_forwarded(void)
{
    /* Any response shows that this member has permitted the request. */
    while (fake_call(ANN, "/leases") != NULL) {
        fake_respond(fake_call(ANN, "/leases"), &(struct peer_response){.status = 404});
    }
    if (fake_call(ANN, "/members/promote") != NULL) {
        fake_respond(fake_call(ANN, "/members/promote"), &(struct peer_response){.status = 200});
    }
    stage_settle();
}
