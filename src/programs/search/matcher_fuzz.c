/* The input is a byte of options, a pattern up to a newline, and a line. Properties: an error has a
 * message; a match lies within the line; the budget never grows; and a fixed pattern in a valid line is
 * found exactly where memmem() finds it. */
#include "base/text/utf8.h"
#include "programs/search/matcher.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct slice pattern;
    struct slice line = slice_split(slice_of(data + 1, size - 1), '\n', &pattern);
    const struct matcher_options options = {.patterns = &pattern,
                                            .pattern_count = 1,
                                            .syntax = (enum matcher_syntax)(data[0] & 3),
                                            .ignores_case = (data[0] & 4) != 0,
                                            .is_whole_word = (data[0] & 8) != 0,
                                            .is_whole_line = (data[0] & 16) != 0};
    bool is_plain = (data[0] & 31) == MATCHER_FIXED;
    struct matcher *matcher = NULL;
    struct errbuf why = {{0}};
    if (matcher_new(&options, &matcher, &why) != ERR_OK) {
        ASSERT(why.text[0] != 0);
        ASSERT(!is_plain || pattern.len > MATCHER_PATTERN_LEN_MAX);
        return 0;
    }
    struct matcher_span span = {0};
    const uint64_t granted = 1000000;
    uint64_t budget = granted;
    enum err err = matcher_find(matcher, line, &budget, &span);
    matcher_free(&matcher);
    ASSERT(budget <= granted);
    ASSERT(span.start <= span.end);
    ASSERT(span.end <= line.len);
    if (is_plain && err != ERR_TOO_LARGE && pattern.len > 0 && line.len > 0 && utf8_valid(line)) {
        const uint8_t *at = memmem(line.data, line.len, pattern.data, pattern.len);
        ASSERT(at == (err == ERR_OK ? line.data + span.start : NULL));
    }
    return 0;
}
