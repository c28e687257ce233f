/* Files for `import --access`. Every error names a line. An accepted file is written, in YAML and in JSON, as one
 * that reads as the same value, so that no plan leads from either to the other. */
#include "programs/etcdctl/access/access.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum err read_text(void *ctx, void *data, size_t len, size_t *count_out, struct errbuf *)
{
    struct slice *text = ctx;
    *count_out = len < text->len ? len : text->len;
    if (*count_out > 0) {
        memcpy(data, text->data, *count_out);
    }
    *text = slice_skip(*text, *count_out);
    return ERR_OK;
}

static void check_round_trip(const struct access *access, enum access_format format)
{
    const struct access_plan_options options = {.file = "input", .prunes = true};
    struct access copy;
    struct buf first = {0};
    struct buf second = {0};
    struct buf steps = {0};
    struct errbuf why;
    access_write(access, format, true, &first);
    struct slice text = buf_slice(&first);
    access_init(&copy);
    enum err err = access_read(&copy, "copy", read_text, &text, &why);
    ASSERT(err == ERR_OK);
    access_write(&copy, format, true, &second);
    ASSERT(slice_eq(buf_slice(&first), buf_slice(&second)));
    err = access_plan(access, &copy, &options, &steps, &why);
    ASSERT(err == ERR_OK || strstr(why.text, "which the file does not define") != NULL);
    ASSERT(steps.len == 0);
    access_fini(&copy);
    buf_fini(&first);
    buf_fini(&second);
    buf_fini(&steps);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice text = slice_of(data, size);
    struct access access;
    struct errbuf why;
    access_init(&access);
    if (access_read(&access, "input", read_text, &text, &why) == ERR_OK) {
        check_round_trip(&access, ACCESS_YAML);
        check_round_trip(&access, ACCESS_JSON);
    } else {
        ASSERT(strncmp(why.text, "input:", 6) == 0 && why.text[6] >= '1');
    }
    access_fini(&access);
    return 0;
}
