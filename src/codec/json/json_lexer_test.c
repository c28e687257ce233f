#include "codec/json/json_lexer.h"

#include "unit.h"

TEST(json_lexer, a_plain_run_ends_at_a_special_byte_at_any_offset)
{
    for (size_t at = 0; at < 20; at++) {
        for (unsigned c = 0; c < 256; c++) {
            uint8_t text[20];
            memset(text, 0xe9, sizeof(text));
            text[at] = (uint8_t)c;
            bool is_special = c == '"' || c == '\\' || c < ' ';
            assert_int_equal(json_lex_plain(slice_of(text, sizeof(text))),
                             is_special ? at : sizeof(text));
        }
    }
}

TEST(json_lexer, white_space_is_only_that_of_json)
{
    assert_int_equal(json_lex_space(SLICE(" \t\r\n\f ")), 4);
    assert_int_equal(json_lex_space(SLICE_EMPTY), 0);
}

TEST(json_lexer, an_escape_is_decoded_or_names_its_invalid_byte)
{
    static const struct {
        const char *text;
        enum err err;
        size_t len;
        uint32_t rune;
    } cases[] = {
        {"\\nx", ERR_OK, 2, '\n'},
        {"\\/", ERR_OK, 2, '/'},
        {"\\u0000", ERR_OK, 6, 0},
        {"\\u00E9", ERR_OK, 6, 0xe9},
        {"\\ud83d\\ude00", ERR_OK, 12, 0x1f600},
        {"\\ud83d\\ud83d", ERR_OK, 6, 0xd83d},
        {"\\ude00\\ude00", ERR_OK, 6, 0xde00},
        {"\\ud83d\\ude0", ERR_OK, 6, 0xd83d},
        {"\\", ERR_AGAIN, 1, 0},
        {"\\u12", ERR_AGAIN, 4, 0},
        {"\\x", ERR_INVALID, 1, 0},
        {"\\\xff", ERR_INVALID, 1, 0},
        {"\\u12g4", ERR_INVALID, 4, 0},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint32_t rune = 0;
        struct json_token token = json_lex_escape(slice_str(cases[i].text), &rune);
        assert_int_equal(token.err, cases[i].err);
        assert_int_equal(token.len, cases[i].len);
        assert_int_equal(token.err == ERR_OK ? rune : 0, cases[i].rune);
    }
}

TEST(json_lexer, a_literal_is_complete_truncated_or_invalid)
{
    assert_int_equal(json_lex_literal(SLICE("falsey"), json_literal_of('f')).len, 5);
    assert_int_equal(json_lex_literal(SLICE("tru"), json_literal_of('t')).err, ERR_AGAIN);
    assert_int_equal(json_lex_literal(SLICE("nil"), json_literal_of('n')).err, ERR_INVALID);
    assert_null(json_literal_of('N'));
}

TEST(json_lexer, a_number_is_the_same_wherever_it_is_split)
{
    static const struct {
        const char *text;
        size_t len;
    } cases[] = {
        {"0", 1}, {"01", 1}, {"-0.50e+10,", 9}, {"12E3x", 4}, {"1.5.2", 3}, {"1-", 1}, {"", 0},
        {"-", 0}, {"+1", 0}, {".5", 0},         {"1.", 0},    {"1.e1", 0},  {"1e", 0}, {"1e-x", 0},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct slice text = slice_str(cases[i].text);
        assert_int_equal(json_number_len(text), cases[i].len);
        for (size_t cut = 0; cut <= cases[i].len; cut++) {
            uint8_t state = 0;
            assert_int_equal(json_lex_number(&state, slice_of(text.data, cut), false).err,
                             ERR_AGAIN);
            struct json_token token = json_lex_number(&state, slice_skip(text, cut), true);
            assert_int_equal(token.err == ERR_OK ? cut + token.len : 0, cases[i].len);
        }
    }
}
