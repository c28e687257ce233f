#include "config/env_file.h"

#include "unit.h"

TEST(env_file, lines_are_read_as_systemd_reads_them)
{
    static const char *const cases[][2] = {
        {"# A=b\n ; C=d\n\n", ""},
        {" A = b  c \r\nD=", "A=b  c|D=|"},
        {"A=b # c", "A=b # c|"},
        {"A=b\"c\"", "A=b\"c\"|"},
        {"A=b,\\\nc\\ ", "A=b,c |"},
        {"A='b\\\n\"c' ", "A=b\\\n\"c|"},
        {"A=\"\\$b\\n\\\n\\\" \"\nC=d", "A=$b\\n\" |C=d|"},
        {"export A=b\nword\n=c\nD=e", "?|?|?|D=e|"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct slice text = slice_str(cases[i][0]);
        struct env_file_line line;
        struct buf one = {0};
        struct buf all = {0};
        for (enum err err; (err = env_file_next(&text, &line, &one)) != ERR_EOF;) {
            buf_printf(&all, "%s|", err == ERR_OK ? buf_cstr(&one) : "?");
        }
        assert_string_equal(buf_cstr(&all), cases[i][1]);
        buf_fini(&one);
        buf_fini(&all);
    }
}
