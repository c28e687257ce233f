/* Translates in one pass from left to right. Each add_*() function appends the PCRE2 form of one construct to `out`.
 * An "atom" is what a quantifier repeats: a character, a bracket expression or a group. */
#include "programs/search/posix_regex.h"

#define GROUPS_DEPTH_MAX 64
#define NO_ATOM SIZE_MAX

struct translation {
    struct slice rest; /* the part of the pattern that is not translated yet */
    bool is_extended;
    struct buf *out;
    struct errbuf *why;
    size_t atom;      /* the offset in `out` of what a quantifier would repeat, or NO_ATOM */
    bool is_repeated; /* The atom already has a quantifier. */
    bool is_alternative_empty;       /* The current alternative is still empty. */
    size_t groups[GROUPS_DEPTH_MAX]; /* the offsets in `out` of the open groups */
    size_t depth;
};

static bool is_one_of(uint8_t byte, const char *set)
{
    return byte != 0 && strchr(set, byte) != NULL;
}

static bool is_digit(uint8_t byte)
{
    return byte >= '0' && byte <= '9';
}

static bool is_alphanumeric(uint8_t byte)
{
    return is_digit(byte) || ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z');
}

static void append_literal(uint8_t byte, struct buf *out)
{
    if (byte < 0x80 && !is_alphanumeric(byte)) {
        buf_append_byte(out, '\\');
    }
    buf_append_byte(out, byte);
}

void posix_regex_quote(struct slice text, struct buf *out)
{
    for (size_t i = 0; i < text.len; i++) {
        append_literal(text.data[i], out);
    }
}

static bool skip_if_next(struct translation *t, const char *text)
{
    bool is_next = slice_starts(t->rest, slice_str(text));
    t->rest = slice_skip(t->rest, is_next ? strlen(text) : 0);
    return is_next;
}

static uint8_t next_byte(struct translation *t)
{
    uint8_t byte = t->rest.data[0];
    t->rest = slice_skip(t->rest, 1);
    return byte;
}

static void begin_atom(struct translation *t)
{
    t->atom = t->out->len;
    t->is_repeated = false;
    t->is_alternative_empty = false;
}

static void add_literal(struct translation *t, uint8_t byte)
{
    /* A continuation byte of UTF-8 belongs to the atom that its first byte began. */
    if ((byte & 0xc0) != 0x80 || t->atom == NO_ATOM || t->is_repeated) {
        begin_atom(t);
    }
    append_literal(byte, t->out);
}

/* Appends something that a quantifier cannot repeat: an anchor, "(" or "|". */
static void add_non_atom(struct translation *t, const char *text)
{
    buf_append_str(t->out, text);
    t->atom = NO_ATOM;
    t->is_alternative_empty = false;
}

/* Appends a quantifier. An atom that already has one is first wrapped in "(?:...)", because POSIX reads `a+?` as
 * `(a+)?`, whereas PCRE2 would read a lazy `+`. */
static FALLIBLE add_quantifier(struct translation *t, const char *text)
{
    if (t->atom == NO_ATOM) {
        return errf(t->why, ERR_INVALID, "the regular expression operator %s has nothing to repeat",
                    text);
    }
    if (t->is_repeated) {
        size_t len = t->out->len - t->atom;
        buf_extend(t->out, 3);
        memmove(t->out->data + t->atom + 3, t->out->data + t->atom, len);
        memcpy(t->out->data + t->atom, "(?:", 3); // NOLINT(bugprone-not-null-terminated-result)
        buf_append_byte(t->out, ')');
    }
    buf_append_str(t->out, text);
    t->is_repeated = true;
    return ERR_OK;
}

/* Translates what follows the opening brace. */
static FALLIBLE add_interval(struct translation *t)
{
    struct slice start = t->rest;
    size_t commas = 0;
    while (t->rest.len > 0 && (is_digit(t->rest.data[0]) || t->rest.data[0] == ',')) {
        commas += next_byte(t) == ',';
    }
    size_t len = start.len - t->rest.len;
    bool is_closed = skip_if_next(t, t->is_extended ? "}" : "\\}");
    if (!is_closed && t->is_extended) {
        /* GNU grep takes such a brace literally, which helps to search JSON. */
        t->rest = start;
        add_literal(t, '{');
        return ERR_OK;
    }
    if (!is_closed || len == 0 || len > 12 || commas > 1) {
        return errf(t->why, ERR_INVALID,
                    "the regular expression has an invalid repetition count in braces");
    }
    struct errbuf text;
    errf(&text, ERR_OK, "{%s%.*s}", start.data[0] == ',' ? "0" : "", (int)len,
         (const char *)start.data);
    return add_quantifier(t, text.text);
}

/* Translates what follows "[:" in a bracket expression. */
static FALLIBLE add_named_class(struct translation *t)
{
    buf_append_str(t->out, "[:");
    while (t->rest.len > 0 && is_alphanumeric(t->rest.data[0])) {
        buf_append_byte(t->out, next_byte(t));
    }
    buf_append_str(t->out, ":]");
    return skip_if_next(t, ":]")
               ? ERR_OK
               : errf(t->why, ERR_INVALID,
                      "the regular expression has an invalid character class name");
}

/* Translates what follows the opening bracket. A backslash is an ordinary character there. */
static FALLIBLE add_brackets(struct translation *t)
{
    begin_atom(t);
    buf_append_str(t->out, skip_if_next(t, "^") ? "[^" : "[");
    /* A "]" in the first position is a literal. */
    for (bool is_first = true; is_first || !skip_if_next(t, "]"); is_first = false) {
        if (t->rest.len == 0) {
            return errf(t->why, ERR_INVALID, "unmatched [");
        }
        if (skip_if_next(t, "[.") || skip_if_next(t, "[=")) {
            return errf(
                t->why, ERR_INVALID,
                "POSIX collating symbols [. .] and equivalence classes [= =] are not supported");
        }
        if (skip_if_next(t, "[:")) {
            TRY(add_named_class(t));
        } else if (is_one_of(t->rest.data[0], "-:")) {
            /* A bare colon lets PCRE2 reject [:space:] without its outer brackets, as grep does. */
            buf_append_byte(t->out, next_byte(t));
        } else {
            append_literal(next_byte(t), t->out);
        }
    }
    buf_append_byte(t->out, ']');
    return ERR_OK;
}

/* Translates one of ( ) | + ? {, which a basic expression writes after a backslash. */
static FALLIBLE add_operator(struct translation *t, uint8_t byte)
{
    if (byte == '(' && t->depth == GROUPS_DEPTH_MAX) {
        return errf(t->why, ERR_INVALID, "the regular expression has more than %d nested groups",
                    GROUPS_DEPTH_MAX);
    }
    if (byte == '(' || byte == '|') {
        if (byte == '(') {
            t->groups[t->depth++] = t->out->len;
        }
        add_non_atom(t, byte == '(' ? "(" : "|");
        t->is_alternative_empty = true;
    } else if (byte == ')' && t->depth > 0) {
        begin_atom(t);
        t->atom = t->groups[--t->depth];
        buf_append_byte(t->out, ')');
    } else if (byte == ')' && !t->is_extended) {
        return errf(t->why, ERR_INVALID, "unmatched \\)");
    } else if (byte == ')' || (t->atom == NO_ATOM && !t->is_extended)) {
        /* An unmatched ")" is a literal, and so is a basic expression's quantifier without an atom. */
        add_literal(t, byte);
    } else {
        return byte == '{' ? add_interval(t) : add_quantifier(t, byte == '+' ? "+" : "?");
    }
    return ERR_OK;
}

/* Translates what follows a backslash. */
static FALLIBLE add_escape(struct translation *t)
{
    if (t->rest.len == 0) {
        return errf(t->why, ERR_INVALID, "trailing backslash");
    }
    uint8_t byte = next_byte(t);
    if (!t->is_extended && is_one_of(byte, "()|+?{")) {
        return add_operator(t, byte);
    }
    if (is_one_of(byte, "wWsS123456789")) {
        begin_atom(t);
        buf_printf(t->out, "\\%s%c", is_digit(byte) ? "g{" : "", byte);
        buf_append_str(t->out, is_digit(byte) ? "}" : "");
    } else if (is_one_of(byte, "bB")) {
        add_non_atom(t, byte == 'b' ? "\\b" : "\\B");
    } else if (is_one_of(byte, "<>")) {
        add_non_atom(t, byte == '<' ? "\\b(?=\\w)" : "\\b(?<=\\w)");
    } else if (is_one_of(byte, "`'")) {
        add_non_atom(t, byte == '`' ? "^" : "$");
    } else if (is_alphanumeric(byte)) {
        return errf(t->why, ERR_INVALID, "\\%c is not POSIX syntax; use -P for Perl syntax", byte);
    } else {
        add_literal(t, byte);
    }
    return ERR_OK;
}

static bool is_at_end_of_alternative(const struct translation *t)
{
    return t->rest.len == 0 || slice_starts(t->rest, SLICE("\\)")) ||
           slice_starts(t->rest, SLICE("\\|"));
}

/* Translates the next construct. In a basic expression, * ^ $ are literals where they cannot be operators. */
static FALLIBLE add_next(struct translation *t)
{
    uint8_t byte = next_byte(t);
    if (byte == '\\') {
        return add_escape(t);
    }
    if (byte == '[') {
        return add_brackets(t);
    }
    if (t->is_extended && is_one_of(byte, "()|+?{")) {
        return add_operator(t, byte);
    }
    if (byte == '*' && (t->is_extended || t->atom != NO_ATOM)) {
        return add_quantifier(t, "*");
    }
    if (byte == '^' && (t->is_extended || t->is_alternative_empty)) {
        add_non_atom(t, "^");
    } else if (byte == '$' && (t->is_extended || is_at_end_of_alternative(t))) {
        add_non_atom(t, "$");
    } else if (byte == '.') {
        begin_atom(t);
        buf_append_byte(t->out, '.');
    } else {
        add_literal(t, byte);
    }
    return ERR_OK;
}

FALLIBLE posix_regex_translate(struct slice pattern, bool is_extended, struct buf *out,
                               struct errbuf *why)
{
    struct translation t = {.rest = pattern,
                            .is_extended = is_extended,
                            .out = out,
                            .why = why,
                            .atom = NO_ATOM,
                            .is_alternative_empty = true};
    while (t.rest.len > 0) {
        TRY(add_next(&t));
    }
    return t.depth == 0 ? ERR_OK : errf(why, ERR_INVALID, "unmatched %s(", is_extended ? "" : "\\");
}
