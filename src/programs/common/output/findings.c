/* A finding is one problem that a rule of programs/diagnosis has detected. findings_print() folds each finding that
 * is an effect of another into its cause. If the report is then too long, it merges equal findings of different
 * members, and drops items one at a time until the report fits. */
#include "programs/common/output/findings.h"

#include "programs/common/output/readable.h"
#include "programs/common/output/width.h"

#define WORD_COLUMNS_MAX 200
/* A longer list of members is only counted. */
#define NAMES_LEN_MAX 24
/* A longer list of rules is only counted. */
#define RULES_LISTED_MAX 5

/* Wraps `text` at FINDINGS_COLUMNS. The first line begins with `first`, and the others with `indent`. */
static void wrap_hanging(const char *first, const char *indent, const char *text, struct buf *out)
{
    struct buf word = {0};
    size_t column = strlen(first);
    bool is_line_empty = true;
    buf_append_str(out, first);
    for (struct slice rest = slice_str(text); rest.len > 0;) {
        struct slice raw;
        rest = slice_split(rest, ' ', &raw);
        if (raw.len == 0) {
            continue;
        }
        buf_reset(&word);
        readable_line(raw, WORD_COLUMNS_MAX, &word);
        size_t width = width_of(buf_slice(&word));
        if (!is_line_empty && column + 1 + width > FINDINGS_COLUMNS) {
            buf_printf(out, "\n%s", indent);
            column = strlen(indent);
        } else if (!is_line_empty) {
            buf_append_byte(out, ' ');
            column++;
        }
        buf_append_slice(out, buf_slice(&word));
        column += width;
        is_line_empty = false;
    }
    buf_append_byte(out, '\n');
    buf_fini(&word);
}

void findings_wrap(const char *indent, const char *text, struct buf *out)
{
    wrap_hanging(indent, indent, text, out);
}

static void append_headline(const struct finding *finding, struct buf *out)
{
    static const char *const labels[] = {
        [SEVERITY_INFO] = "INFO", [SEVERITY_WARNING] = "WARNING", [SEVERITY_CRITICAL] = "CRITICAL"};
    buf_printf(out, "%s %s%s%s [%s]", labels[finding->severity], finding->member,
               finding->member[0] == 0 ? "" : ": ", finding->summary, finding->rule);
}

void findings_print_headline(const struct finding *finding, struct buf *out)
{
    struct buf line = {0};
    append_headline(finding, &line);
    readable_line(buf_slice(&line), FINDINGS_COLUMNS - 1, out);
    buf_append_byte(out, '\n');
    buf_fini(&line);
}

static void print_details(const struct finding *finding, struct buf *out)
{
    struct buf text = {0};
    append_headline(finding, &text);
    wrap_hanging("", "  ", buf_cstr(&text), out);
    findings_wrap("  ", finding->evidence, out);
    if (strchr(finding->command, '\'') == NULL) {
        wrap_hanging("  Run: ", "       ", finding->command, out);
    } else { /* Wrapping would change the white space of a quoted argument. */
        buf_append_str(out, "  Run: ");
        readable_line(slice_str(finding->command), SIZE_MAX, out);
        buf_append_byte(out, '\n');
    }
    buf_printf(out, "  See: docs/%s\n", finding->manual);
    buf_fini(&text);
}

static bool differs_only_in_member(const struct finding *a, const struct finding *b)
{
    return a->severity == b->severity && a->member[0] != 0 && b->member[0] != 0 &&
           strcmp(a->member, b->member) != 0 && strcmp(a->rule, b->rule) == 0 &&
           strcmp(a->summary, b->summary) == 0;
}

struct diagnosis findings_merge(struct arena *arena, const struct diagnosis *diagnosis)
{
    struct finding *merged = arena_zalloc(arena, (diagnosis->finding_count + 1) * sizeof(*merged));
    struct diagnosis out = *diagnosis;
    out.findings = merged;
    out.finding_count = 0;
    for (size_t i = 0; i < diagnosis->finding_count;) {
        const struct finding *first = &diagnosis->findings[i++];
        struct finding *copy = &merged[out.finding_count++];
        size_t others = 0;
        *copy = *first;
        while (i < diagnosis->finding_count &&
               differs_only_in_member(first, &diagnosis->findings[i])) {
            copy->member =
                arena_printf(arena, "%s, %s", copy->member, diagnosis->findings[i++].member);
            others++;
        }
        if (others > 0 && strlen(copy->member) > NAMES_LEN_MAX) {
            copy->member = arena_printf(arena, "%s and %zu more", first->member, others);
        }
        if (others > 0) {
            copy->evidence = arena_printf(arena, "%s: %s", first->member, first->evidence);
        }
    }
    return out;
}

/* Returns the index of a finding's root cause. A cause precedes its effects; one on the same member is preferred. */
static size_t root_of(const struct finding *findings, size_t index)
{
    for (;;) {
        size_t cause = index;
        for (size_t i = 0; i < index; i++) {
            if (strcmp(findings[i].rule, findings[index].cause) == 0 &&
                (cause == index || strcmp(findings[i].member, findings[index].member) == 0)) {
                cause = i;
            }
        }
        if (cause == index) {
            return index;
        }
        index = cause;
    }
}

/* Returns a copy in which each effect is only named in the evidence of its cause. */
static struct diagnosis fold_effects(struct arena *arena, const struct diagnosis *diagnosis)
{
    size_t count = diagnosis->finding_count;
    struct finding *folded = arena_zalloc(arena, (count + 1) * sizeof(*folded));
    /* For a root cause, the text about its effects. NULL for an effect. */
    const char **effects = (const char **)arena_zalloc(arena, (count + 1) * sizeof(*effects));
    struct diagnosis out = *diagnosis;
    for (size_t i = 0; i < count; i++) {
        const char *summary = diagnosis->findings[i].summary;
        size_t root = root_of(diagnosis->findings, i);
        if (root == i) {
            effects[i] = "";
        } else if (strstr(effects[root], summary) == NULL &&
                   strstr(summary, diagnosis->findings[root].summary) == NULL) {
            effects[root] =
                arena_printf(arena, "%s%s%s", effects[root],
                             effects[root][0] == 0 ? ". Probable effects: " : "; ", summary);
        }
    }
    out.findings = folded;
    out.finding_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (effects[i] != NULL) {
            struct finding *copy = &folded[out.finding_count++];
            *copy = diagnosis->findings[i];
            copy->evidence = arena_printf(arena, "%s%s", copy->evidence, effects[i]);
        }
    }
    return out;
}

/* ---- what was not checked -------------------------------------------------------------------- */

static bool is_listed_before(const struct diagnosis *diagnosis, size_t group, const char *rule)
{
    for (size_t i = 0; i < group; i++) {
        for (size_t k = 0; k < diagnosis->unchecked[i].rule_count; k++) {
            if (strcmp(diagnosis->unchecked[i].rules[k], rule) == 0) {
                return true;
            }
        }
    }
    return false;
}

size_t findings_unchecked_rules(const struct diagnosis *diagnosis)
{
    size_t count = 0;
    for (size_t i = 0; i < diagnosis->unchecked_count; i++) {
        for (size_t k = 0; k < diagnosis->unchecked[i].rule_count; k++) {
            count += !is_listed_before(diagnosis, i, diagnosis->unchecked[i].rules[k]);
        }
    }
    return count;
}

static void print_unchecked(const struct unchecked *group, struct buf *out)
{
    struct buf text = {0};
    if (group->rule_count > RULES_LISTED_MAX) {
        buf_printf(&text, "%zu rules", group->rule_count);
    }
    for (size_t i = 0; i < group->rule_count && group->rule_count <= RULES_LISTED_MAX; i++) {
        buf_printf(&text, "%s%s", i == 0 ? "" : ", ", group->rules[i]);
    }
    buf_printf(&text, "%s%s: %s", group->members[0] == 0 ? "" : " on ", group->members,
               group->reason);
    wrap_hanging("  ", "    ", buf_cstr(&text), out);
    buf_fini(&text);
}

/* ---- the report ------------------------------------------------------------------------------ */

/* The numbers of items that are shown. */
struct layout {
    size_t details;   /* findings that are printed in full */
    size_t findings;  /* findings that have at least a headline */
    size_t unchecked; /* groups of rules that could not be checked */
};

static void print_layout(const struct diagnosis *diagnosis, struct layout layout, struct buf *out)
{
    size_t unchecked_rules = findings_unchecked_rules(diagnosis);
    buf_printf(out, "cluster: %s%s (sampled for %.1f s)\n", diagnosis_status(diagnosis),
               diagnosis->severity == SEVERITY_INFO && unchecked_rules > 0 ? ", as far as checked"
                                                                           : "",
               diagnosis->seconds);
    for (size_t i = 0; i < layout.findings; i++) {
        buf_append_str(out, i <= layout.details ? "\n" : "");
        (i < layout.details ? print_details : findings_print_headline)(&diagnosis->findings[i],
                                                                       out);
    }
    if (layout.findings < diagnosis->finding_count) {
        size_t more = diagnosis->finding_count - layout.findings;
        buf_printf(out, "... and %zu more finding%s; -w json shows all\n", more,
                   more == 1 ? "" : "s");
    }
    if (layout.unchecked < diagnosis->unchecked_count) {
        buf_printf(out, "\nNot checked: %zu rules in all; -w json shows every reason\n",
                   unchecked_rules);
    } else if (layout.unchecked > 0) {
        buf_append_str(out, "\nNot checked:\n");
    }
    for (size_t i = 0; i < layout.unchecked; i++) {
        print_unchecked(&diagnosis->unchecked[i], out);
    }
}

/* Shows one item less, the least important first. Returns false if nothing more can be left out. */
static bool drop_one_item(struct layout *layout)
{
    size_t *part = layout->details > 2     ? &layout->details
                   : layout->unchecked > 2 ? &layout->unchecked
                   : layout->details > 1   ? &layout->details
                   : layout->unchecked > 0 ? &layout->unchecked
                   : layout->findings > 1  ? &layout->findings
                                           : NULL;
    if (part != NULL) {
        (*part)--;
    }
    return part != NULL;
}

static size_t count_lines(const struct buf *text)
{
    size_t lines = 0;
    for (size_t i = 0; i < text->len; i++) {
        lines += text->data[i] == '\n';
    }
    return lines;
}

void findings_print(const struct diagnosis *diagnosis, size_t rows, struct buf *out)
{
    struct arena arena;
    arena_init(&arena);
    const struct diagnosis causes = fold_effects(&arena, diagnosis);
    struct layout layout = {causes.finding_count, causes.finding_count, causes.unchecked_count};
    struct buf text = {0};
    print_layout(&causes, layout, &text);
    if (count_lines(&text) > rows) {
        const struct diagnosis merged = findings_merge(&arena, &causes);
        layout.details = layout.findings = merged.finding_count;
        do {
            buf_reset(&text);
            print_layout(&merged, layout, &text);
        } while (count_lines(&text) > rows && drop_one_item(&layout));
    }
    arena_fini(&arena);
    buf_append_slice(out, buf_slice(&text));
    buf_fini(&text);
}
