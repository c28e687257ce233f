/* A registry daemon with threads on libetcdclient: services register under
 * leases of their own, and one thread keeps a copy of who is there. Runs until a line comes on standard
 * input, whatever happens to the server meanwhile.
 *
 * What must hold: the copy never misses a change and sees none twice (versions of a key grow by one),
 * and at the end it is what the server has at the same revision. */
#include "etcdclient_test.h"

#define SERVICES 4

struct entry {
    int64_t version; /* 0: not there */
    int64_t mod_revision;
};

struct registry {
    struct etcd_client *client;
    atomic_bool is_over;
    atomic_int puts;
    atomic_int sessions;
    struct entry entries[SERVICES + 1]; /* the copying thread's; the last one is the end */
    int64_t end_revision;
    int changes;
    int lists;
};

struct service {
    pthread_t id;
    struct registry *registry;
    int number;
};

/* ---- services ---------------------------------------------------------------------------- */

static void serve_session(struct service *service, struct etcd_session *session)
{
    struct registry *registry = service->registry;
    struct etcd_error error;
    char key[32];
    snprintf(key, sizeof(key), "registry/%d", service->number);
    struct etcd_op op = etcd_op_put(etcd_str(key), etcd_str("here"));
    op.lease = etcd_session_lease(session);
    while (!registry->is_over && !etcd_session_is_lost(session)) {
        int code = etcd_do(registry->client, &op, NULL, &error);
        registry->puts += code == ETCD_OK;
        if (code == ETCD_NOT_FOUND) {
            return; /* the lease is gone */
        }
        usleep(2000);
    }
}

static void *serve(void *arg)
{
    struct service *service = arg;
    struct registry *registry = service->registry;
    while (!registry->is_over) {
        struct etcd_session *session = NULL;
        struct etcd_error error;
        if (etcd_session_open(registry->client, 5, NULL, NULL, &session, &error) == ETCD_OK) {
            registry->sessions++;
            serve_session(service, session);
            etcd_session_close(&session);
        }
    }
    return NULL;
}

/* ---- the copy ---------------------------------------------------------------------------- */

static struct entry *entry_of(struct registry *registry, struct etcd_slice key)
{
    int number = ((const char *)key.data)[key.len - 1] - '0';
    CHECK(key.len == strlen("registry/0") && number >= 0 && number <= SERVICES);
    return &registry->entries[number];
}

static void apply(struct registry *registry, const struct etcd_event *event)
{
    struct entry *entry = entry_of(registry, event->kv.key);
    CHECK(event->kv.mod_revision > entry->mod_revision);
    CHECK(event->is_delete ? entry->version > 0 : event->kv.version == entry->version + 1);
    entry->version = event->is_delete ? 0 : event->kv.version;
    entry->mod_revision = event->kv.mod_revision;
    registry->changes++;
    if (entry == &registry->entries[SERVICES]) {
        registry->end_revision = event->kv.mod_revision;
    }
}

/* Lists the entries at a revision (0: the newest). Returns that revision, or 0 if the server did not respond. */
static int64_t list(struct registry *registry, int64_t revision, struct entry *entries)
{
    struct etcd_op op = etcd_op_get(etcd_str("registry/"));
    struct etcd_result *result = NULL;
    op.flags = ETCD_PREFIX;
    op.revision = revision;
    if (etcd_do(registry->client, &op, &result, NULL) != ETCD_OK) {
        return 0;
    }
    memset(entries, 0, sizeof(registry->entries));
    for (size_t i = 0; i < result->kv_count; i++) {
        size_t number = (size_t)(entry_of(registry, result->kvs[i].key) - registry->entries);
        entries[number].version = result->kvs[i].version;
        entries[number].mod_revision = result->kvs[i].mod_revision;
    }
    revision = result->revision;
    etcd_result_free(&result);
    return revision;
}

static void follow(struct registry *registry, int64_t revision)
{
    struct etcd_watch_options options = {
        .key = etcd_str("registry/"), .flags = ETCD_WATCH_PREFIX, .start_revision = revision + 1};
    struct etcd_watch *watch = etcd_watch_open(registry->client, &options, NULL, NULL);
    const struct etcd_watch_response *response = NULL;
    struct etcd_error error;
    int code = ETCD_OK;
    while (registry->end_revision == 0 && code == ETCD_OK) {
        code = etcd_watch_next(watch, 0, &response, NULL, &error);
        for (size_t i = 0; code == ETCD_OK && i < response->event_count; i++) {
            apply(registry, &response->events[i]);
        }
    }
    CHECK(code == ETCD_OK || code == ETCD_OUT_OF_RANGE); /* nothing else ends it */
    etcd_watch_close(&watch);
}

static void *copy(void *arg)
{
    struct registry *registry = arg;
    while (registry->end_revision == 0) {
        int64_t revision = list(registry, 0, registry->entries);
        if (revision != 0) {
            registry->lists++;
            follow(registry, revision);
        }
    }
    return NULL;
}

/* ---- the daemon -------------------------------------------------------------------------- */

static void run_registry(void)
{
    static const char *const settings[] = {"command-timeout", "2s", NULL};
    struct registry registry = {.client = open_with(settings)};
    struct service services[SERVICES];
    struct entry last[SERVICES + 1];
    struct etcd_error error;
    pthread_t copying;
    char line[64];
    CHECK(pthread_create(&copying, NULL, copy, &registry) == 0);
    for (int i = 0; i < SERVICES; i++) {
        services[i] = (struct service){.registry = &registry, .number = i};
        CHECK(pthread_create(&services[i].id, NULL, serve, &services[i]) == 0);
    }
    printf("ready\n");
    CHECK(fgets(line, sizeof(line), stdin) != NULL);
    registry.is_over = true;
    for (int i = 0; i < SERVICES; i++) {
        pthread_join(services[i].id, NULL);
    }
    OK(etcd_put(registry.client, "registry/4", "end", &error));
    pthread_join(copying, NULL);
    CHECK(list(&registry, registry.end_revision, last) != 0);
    for (int i = 0; i <= SERVICES; i++) {
        CHECK(last[i].version == registry.entries[i].version);
        CHECK(last[i].version == 0 || last[i].mod_revision == registry.entries[i].mod_revision);
    }
    CHECK(registry.changes >= registry.puts - SERVICES * registry.lists || registry.lists > 1);
    printf("# %d puts in %d sessions, %d changes seen, listed %d times\n", registry.puts,
           registry.sessions, registry.changes, registry.lists);
    etcd_close(&registry.client);
}

int main(int argc, char **argv)
{
    static const struct test tests[] = {{"registry", run_registry}};
    return run_tests(argc, argv, tests, 1);
}
