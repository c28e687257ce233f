/* A book is the accounting state that listeners share: the table of accounts, and the list of all live usages. To
 * flush a usage is to add its counters to its account in the table, and reset them. */
#include "net/usage.h"

#include "base/mem.h"

static struct slice truncate_name(struct slice name)
{
    name.len = MIN(name.len, USAGE_NAME_MAX);
    return name;
}

/* Stores a copy of `key`, which may point into the usage's current text. */
static void set_key(struct usage *usage, struct usage_key key)
{
    uint8_t *text = mem_alloc(key.user.len + key.host.len + 1);
    usage->key = usage_key_copy(key, text);
    mem_free(usage->text);
    usage->text = text;
}

static struct usage *usage_new(struct usage_book *book, struct usage_key key)
{
    struct usage *usage = NEW(struct usage);
    usage->refs = 1;
    usage->book = book;
    usage->flushed_at = loop_now(book->loop);
    set_key(usage, key);
    list_add_tail(&book->usages, &usage->link);
    return usage;
}

static void flush(struct usage *usage)
{
    static const struct usage_counts none;
    mono_ns now = loop_now(usage->book->loop);
    if (memcmp(&usage->counts, &none, sizeof(none)) != 0) {
        usage_table_add(&usage->book->accounts, usage->key, &usage->counts, usage->flushed_at, now);
        usage->counts = none;
    }
    usage->flushed_at = now;
}

void usage_book_init(struct usage_book *book, struct loop *loop)
{
    book->loop = loop;
    usage_table_init(&book->accounts, loop_now(loop));
    list_init(&book->usages);
}

void usage_book_fini(struct usage_book *book)
{
    ASSERT(list_empty(&book->usages));
    usage_table_fini(&book->accounts);
}

/* Recounts the open connections of each account, and clears its `watches`. Returns the total. */
static uint64_t count_connections(struct usage_book *book)
{
    uint64_t connections = 0;
    LIST_FOR_EACH (&book->accounts.list, link) {
        struct usage_account *account = CONTAINER_OF(link, struct usage_account, link);
        account->connections = 0;
        account->watches = 0;
    }
    LIST_FOR_EACH (&book->usages, link) {
        const struct usage *usage = CONTAINER_OF(link, struct usage, link);
        if (usage->has_connection) {
            struct usage_account *account = usage_table_find(&book->accounts, usage->key);
            connections++;
            if (account != NULL) {
                account->connections++;
            }
        }
    }
    return connections;
}

uint64_t usage_book_flush(struct usage_book *book)
{
    LIST_FOR_EACH (&book->usages, link) {
        flush(CONTAINER_OF(link, struct usage, link));
    }
    uint64_t connections = count_connections(book);
    if (book->accounts.by_key.count < USAGE_TABLE_MAX) {
        return connections;
    }
    /* The table is full, and an idle client displaces nobody. Drop the clients that left long ago and count again,
     * so that the connections and watches of idle clients get an account. */
    usage_table_drop_departed(&book->accounts, loop_now(book->loop));
    return book->accounts.by_key.count < USAGE_TABLE_MAX ? count_connections(book) : connections;
}

void usage_meter_init(struct usage_meter *meter, struct usage_book *book, struct usage_key key)
{
    *meter = (struct usage_meter){0};
    if (book != NULL) {
        key.user = truncate_name(key.user);
        key.host = truncate_name(key.host);
        meter->users[0] = usage_new(book, key);
        meter->users[0]->has_connection = true;
        meter->users[0]->counts.connections_opened = 1;
    }
}

void usage_meter_close(struct usage_meter *meter)
{
    if (meter->users[0] != NULL) {
        meter->users[0]->has_connection = false;
    }
}

void usage_meter_fini(struct usage_meter *meter)
{
    for (size_t i = 0; i < USAGE_METER_USERS; i++) {
        usage_unref(&meter->users[i]);
    }
}

/* Moves `key.user` to the front of the meter's users, in place of the least recent one if it is new. */
static void switch_user(struct usage_meter *meter, struct usage_key key)
{
    struct usage *previous = meter->users[0];
    size_t index = 1;
    while (index < USAGE_METER_USERS - 1 && meter->users[index] != NULL &&
           !slice_eq(meter->users[index]->key.user, key.user)) {
        index++;
    }
    struct usage *usage = meter->users[index];
    if (usage == NULL || !slice_eq(usage->key.user, key.user)) {
        usage_unref(&usage);
        usage = usage_new(previous->book, key);
    }
    for (; index > 0; index--) {
        meter->users[index] = meter->users[index - 1];
    }
    meter->users[0] = usage;
    usage->has_connection = previous->has_connection;
    previous->has_connection = false;
}

void usage__set_user(struct usage_meter *meter, struct slice user)
{
    /* The first authenticated user takes over the current usage with its counts; later users get their own. */
    struct usage *latest = meter->users[0];
    struct usage_key key = {.user = truncate_name(user), .host = latest->key.host};
    if (!slice_eq(latest->key.user, key.user)) {
        if (meter->has_user) {
            switch_user(meter, key);
        } else {
            set_key(latest, key);
        }
    }
    meter->has_user = true;
    usage_charge(meter->users[0]->book->loop, meter->users[0]);
}

void usage__free(struct usage *usage)
{
    ASSERT(usage->refs == 0);
    loop_stop_charging(usage->book->loop, &usage->counts.loop_ns);
    flush(usage);
    list_del(&usage->link);
    mem_free(usage->text);
    mem_free(usage);
}

/* Counts that were flushed in the meantime are not moved, so that accounts never decrease. */
void usage_move_request(struct usage *from, struct usage *to, uint64_t len)
{
    if (from != NULL && from->counts.requests > 0) {
        len = MIN(len, from->counts.bytes_in);
        from->counts.requests--;
        from->counts.bytes_in -= len;
        to->counts.requests++;
        to->counts.bytes_in += len;
    }
}
