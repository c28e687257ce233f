/* Damages the data of a member that is not running, so that its file stays sound: in the newest row of
 * the store that has FROM in it, TO takes its place.
 *
 * usage: row_damage DATABASE FROM TO     (of equal length) */
#include "env/posix/posix.h"
#include "storage/bolt/bolt.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void must(enum err err, const char *why)
{
    if (err != ERR_OK) {
        fprintf(stderr, "%s: %s\n", err_name(err), why);
        exit(1);
    }
}

static uint8_t *find(struct slice value, struct slice text)
{
    return memmem(value.data, value.len, text.data, text.len);
}

int main(int argc, char **argv)
{
    struct errbuf why = {""};
    struct bolt_options options = {0};
    struct bolt *db = NULL;
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *rows = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    if (argc != 4 || strlen(argv[2]) != strlen(argv[3])) {
        fprintf(stderr, "usage: row_damage DATABASE FROM TO\n");
        return 2;
    }
    struct slice from = slice_str(argv[2]);
    must(bolt_open(posix_disk(), argv[1], &options, &db, &why), why.text);
    must(bolt_write_begin(db, &tx, &why), why.text);
    must(bolt_bucket(bolt_root(tx), SLICE("key"), &rows), "bucket key");
    bolt_cursor_init(&cursor, rows);
    enum err err = bolt_cursor_last(&cursor, &item);
    while (err == ERR_OK && find(item.value, from) == NULL) {
        err = bolt_cursor_prev(&cursor, &item);
    }
    must(err, argv[2]);
    struct buf value = {0};
    buf_append_slice(&value, item.value);
    memcpy(find(buf_slice(&value), from), argv[3], from.len);
    must(bolt_put(rows, item.key, buf_slice(&value)), bolt_tx_why(tx));
    must(bolt_commit(&tx, &why), why.text);
    buf_fini(&value);
    bolt_close(&db);
    return 0;
}
