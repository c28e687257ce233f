#include "codec/json/json_lexer.h"

#define EACH(byte) (0x0101010101010101ULL * (byte))

/* Whether one of eight bytes is a quote, a backslash or a control character. */
static bool has_special(uint64_t word)
{
    uint64_t quote = word ^ EACH('"');
    uint64_t slash = word ^ EACH('\\');
    uint64_t found =
        ((quote - EACH(1)) & ~quote) | ((slash - EACH(1)) & ~slash) | ((word - EACH(0x20)) & ~word);
    return (found & EACH(0x80)) != 0;
}

size_t json_lex_plain(struct slice text)
{
    size_t len = 0;
    while (text.len - len >= 8 && !has_special(get_le64(text.data + len))) {
        len += 8;
    }
    while (len < text.len && text.data[len] != '"' && text.data[len] != '\\' &&
           text.data[len] >= 0x20) {
        len++;
    }
    return len;
}

static struct json_token stop_at(struct slice text, size_t len, const char *context)
{
    return (struct json_token){len == text.len ? ERR_AGAIN : ERR_INVALID, len, context};
}

static struct json_token lex_single_escape(struct slice text, uint32_t *rune_out)
{
    static const uint8_t named[128] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                       ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    uint8_t c = text.len > 1 ? text.data[1] : 0;
    *rune_out = c < 128 ? named[c] : 0;
    if (*rune_out != 0) {
        return (struct json_token){.len = 2};
    }
    if (c != 'u') {
        return stop_at(text, 1, "in string escape code");
    }
    for (size_t i = 2; i < 6; i++) {
        int digit = i < text.len ? hex_value(text.data[i]) : -1;
        if (digit < 0) {
            return stop_at(text, i, "in \\u hexadecimal character escape");
        }
        *rune_out = *rune_out << 4 | (uint32_t)digit;
    }
    return (struct json_token){.len = 6};
}

struct json_token json_lex_escape(struct slice text, uint32_t *rune_out)
{
    uint32_t low = 0;
    struct json_token token = lex_single_escape(text, rune_out);
    if (*rune_out >> 10 == 0xd800 >> 10 && text.len > 6 && text.data[6] == '\\' &&
        lex_single_escape(slice_skip(text, 6), &low).err == ERR_OK && low >> 10 == 0xdc00 >> 10) {
        *rune_out = 0x10000 + ((*rune_out - 0xd800) << 10) + (low - 0xdc00);
        token.len = 12;
    }
    return token;
}

struct json_token json_lex_literal(struct slice text, const char *literal)
{
    size_t len = 0;
    while (len < text.len && literal[len] != 0 && text.data[len] == (uint8_t)literal[len]) {
        len++;
    }
    if (literal[len] != 0) {
        return stop_at(text, len, nullptr);
    }
    return (struct json_token){.len = len};
}

/* What a number has had last. No byte leads to START, so 0 in the table means that the byte does not fit. */
enum { START, MINUS, ZERO, INTEGER, POINT, FRACTION, E, E_SIGN, EXPONENT };

static const struct {
    uint8_t on_zero, on_digit, on_minus, on_plus, on_point, on_e;
    const char *context; /* nullptr where the number may end */
} number_states[] = {
    [START] = {ZERO, INTEGER, .on_minus = MINUS, .context = "looking for beginning of value"},
    [MINUS] = {ZERO, INTEGER, .context = "in numeric literal"},
    [ZERO] = {.on_point = POINT, .on_e = E},
    [INTEGER] = {INTEGER, INTEGER, .on_point = POINT, .on_e = E},
    [POINT] = {FRACTION, FRACTION, .context = "after decimal point in numeric literal"},
    [FRACTION] = {FRACTION, FRACTION, .on_e = E},
    [E] = {EXPONENT, EXPONENT, E_SIGN, E_SIGN, .context = "in exponent of numeric literal"},
    [E_SIGN] = {EXPONENT, EXPONENT, .context = "in exponent of numeric literal"},
    [EXPONENT] = {EXPONENT, EXPONENT, .context = nullptr},
};

struct json_token json_lex_number(uint8_t *state, struct slice text, bool is_last)
{
    size_t len = 0;
    for (; len < text.len; len++) {
        uint8_t c = text.data[len];
        auto row = &number_states[*state];
        uint8_t next = c >= '1' && c <= '9'   ? row->on_digit
                       : c == '0'             ? row->on_zero
                       : c == '-'             ? row->on_minus
                       : c == '+'             ? row->on_plus
                       : c == '.'             ? row->on_point
                       : c == 'e' || c == 'E' ? row->on_e
                                              : 0;
        if (next == 0) {
            break;
        }
        *state = next;
    }
    const char *context = number_states[*state].context;
    if (context == nullptr && (len < text.len || is_last)) {
        return (struct json_token){.len = len};
    }
    return stop_at(text, len, context);
}

size_t json_number_len(struct slice text)
{
    uint8_t state = START;
    struct json_token token = json_lex_number(&state, text, true);
    return token.err == ERR_OK ? token.len : 0;
}
