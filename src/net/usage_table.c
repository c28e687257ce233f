#include "net/usage_table.h"

#include "base/digest.h"
#include "base/mem.h"

/* The typical costs that `loop_ns` omits: Raft and the WAL, the kernel, and the I/O threads. A byte weighs
 * one nanosecond. */
#define REQUEST_NS ((uint64_t)2000)
#define CONNECTION_NS ((uint64_t)20000)

static bool is_lighter(const struct heap_node *a, const struct heap_node *b)
{
    return CONTAINER_OF_CONST(a, struct usage_account, by_weight)->weight <
           CONTAINER_OF_CONST(b, struct usage_account, by_weight)->weight;
}

static bool has_key(const struct map_node *node, const void *wanted)
{
    const struct usage_key *a = &CONTAINER_OF_CONST(node, struct usage_account, by_key)->key;
    const struct usage_key *b = wanted;
    return slice_eq(a->user, b->user) && slice_eq(a->host, b->host);
}

/* The seed is fixed: the size of the table bounds the cost of collisions. */
static uint64_t hash_key(struct usage_key key)
{
    return hash64(hash64(0, key.host), key.user);
}

static struct usage_account *account_new(struct usage_table *accounts, struct usage_key key,
                                         uint64_t weight)
{
    ASSERT(accounts->by_key.count < USAGE_TABLE_MAX);
    ASSERT(key.user.len <= USAGE_NAME_MAX);
    ASSERT(key.host.len <= USAGE_NAME_MAX);
    struct usage_account *account = mem_alloc(sizeof(*account) + key.user.len + key.host.len);
    uint8_t *text = (uint8_t *)(account + 1);
    *account = (struct usage_account){.id = ++accounts->last_id, .weight = weight};
    account->key = usage_key_copy(key, text);
    list_add_tail(&accounts->list, &account->link);
    map_insert(&accounts->by_key, &account->by_key, hash_key(key));
    heap_push(&accounts->by_weight, &account->by_weight);
    return account;
}

static void account_free(struct usage_table *accounts, struct usage_account *account)
{
    list_del(&account->link);
    map_remove(&accounts->by_key, &account->by_key);
    heap_remove(&accounts->by_weight, &account->by_weight);
    mem_free(account);
}

/* Halves all weights once for each half-life that has elapsed. That keeps their order, so the heap stays valid. */
static void decay(struct usage_table *accounts, mono_ns now)
{
    uint64_t halvings = (now - accounts->halved_at) / USAGE_TABLE_HALF_LIFE_NS;
    if (halvings == 0) {
        return;
    }
    accounts->halved_at += halvings * USAGE_TABLE_HALF_LIFE_NS;
    LIST_FOR_EACH (&accounts->list, link) {
        struct usage_account *account = CONTAINER_OF(link, struct usage_account, link);
        account->weight = halvings < 64 ? account->weight >> halvings : 0;
    }
}

static void add_counts(struct usage_counts *sum, const struct usage_counts *counts)
{
    sum->requests += counts->requests;
    sum->reads += counts->reads;
    sum->writes += counts->writes;
    sum->bytes_in += counts->bytes_in;
    sum->bytes_out += counts->bytes_out;
    sum->loop_ns += counts->loop_ns;
    sum->connections_opened += counts->connections_opened;
}

void usage_table_init(struct usage_table *accounts, mono_ns now)
{
    *accounts = (struct usage_table){.halved_at = now};
    list_init(&accounts->list);
    map_init(&accounts->by_key);
    heap_init(&accounts->by_weight, is_lighter);
}

void usage_table_fini(struct usage_table *accounts)
{
    LIST_FOR_EACH (&accounts->list, link) {
        account_free(accounts, CONTAINER_OF(link, struct usage_account, link));
    }
    map_fini(&accounts->by_key);
    heap_fini(&accounts->by_weight);
}

void usage_table_add(struct usage_table *accounts, struct usage_key key,
                     const struct usage_counts *counts, mono_ns since, mono_ns now)
{
    ASSERT(since <= now);
    decay(accounts, now);
    struct usage_account *account = usage_table_find(accounts, key);
    if (account == NULL) {
        /* The table is full: replace the lightest account, and inherit its weight. */
        struct usage_account *lightest =
            CONTAINER_OF(heap_min(&accounts->by_weight), struct usage_account, by_weight);
        uint64_t weight = lightest->weight;
        account_free(accounts, lightest);
        account = account_new(accounts, key, weight);
    }
    add_counts(&account->counts, counts);
    add_counts(&accounts->total, counts);
    heap_remove(&accounts->by_weight, &account->by_weight);
    /* Divide by the half-lives that the counts span, so that old work does not weigh as if it were recent. */
    account->weight += usage_counts_weight(counts) / (1 + (now - since) / USAGE_TABLE_HALF_LIFE_NS);
    heap_push(&accounts->by_weight, &account->by_weight);
}

struct usage_account *usage_table_find(struct usage_table *accounts, struct usage_key key)
{
    struct map_node *node = map_find(&accounts->by_key, hash_key(key), has_key, &key);
    if (node != NULL) {
        return CONTAINER_OF(node, struct usage_account, by_key);
    }
    return accounts->by_key.count < USAGE_TABLE_MAX ? account_new(accounts, key, 0) : NULL;
}

void usage_table_drop_departed(struct usage_table *accounts, mono_ns now)
{
    decay(accounts, now);
    LIST_FOR_EACH (&accounts->list, link) {
        struct usage_account *account = CONTAINER_OF(link, struct usage_account, link);
        if (account->weight == 0 && account->connections == 0) {
            account_free(accounts, account);
        }
    }
}

struct usage_key usage_key_copy(struct usage_key key, uint8_t *text)
{
    if (key.user.len > 0) {
        memcpy(text, key.user.data, key.user.len);
    }
    if (key.host.len > 0) {
        memcpy(text + key.user.len, key.host.data, key.host.len);
    }
    key.user.data = text;
    key.host.data = text + key.user.len;
    return key;
}

uint64_t usage_counts_weight(const struct usage_counts *counts)
{
    return counts->requests * REQUEST_NS + counts->connections_opened * CONNECTION_NS +
           counts->bytes_in + counts->bytes_out + counts->loop_ns;
}
