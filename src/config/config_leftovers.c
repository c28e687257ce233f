/* Detects "leftovers": characters that a template, a YAML block scalar or a Windows editor leaves in a value.
 *
 * Nothing strips them, because a member may already have its data in a directory with such a name. Adding or
 * removing them must not start that member empty in another directory, so config_check_data_dir() looks for a
 * "twin": a directory that has a database, and whose name differs from --data-dir only in such characters. */
#include "config/config_priv.h"

#include "base/text/gotext.h"
#include "config/settings.h"

#include <ctype.h>

/* ---- values ---------------------------------------------------------------------------------- */

/* Describes the leftover in `value` for a warning, or returns NULL. */
static const char *leftover_in(const char *value)
{
    struct slice text = slice_str(value);
    const char *placeholder = strstr(value, "{{");
    if (strpbrk(value, "\r\n") != NULL) {
        return "a line break";
    }
    for (size_t i = 0; i < text.len; i++) {
        if (iscntrl(text.data[i])) {
            return "a control character";
        }
    }
    if (go_trim_space(text).len != text.len) {
        return "a leading or trailing space";
    }
    return placeholder != NULL && strstr(placeholder, "}}") != NULL
               ? "a template placeholder"
               : config__describe_odd_characters(value);
}

const char *config__describe_leftover(const struct config *config, const struct config_row *row)
{
    const void *value = config__value(config, row);
    /* Skip --initial-cluster and the rotation JSON, whose parsers ignore white space, and passwords, which may
     * contain any character. */
    if (value == &config->initial_cluster || value == &config->log_rotation_config_json ||
        config__is_secret(slice_str(row->name)) || !config__given(config, row->name)) {
        return NULL;
    }
    if (row->kind == CONFIG_KIND_STRING) {
        return leftover_in(*(const char *const *)value);
    }
    const struct config_strings *list =
        row->kind == CONFIG_KIND_WORDS || row->kind == CONFIG_KIND_SET ? value : NULL;
    const char *found = NULL;
    for (size_t i = 0; list != NULL && i < list->count && found == NULL; i++) {
        found = leftover_in(list->items[i]);
    }
    return found;
}

/* ---- the data directory ---------------------------------------------------------------------- */

/* Returns the path without control characters, surrounding spaces and final slashes. */
static const char *clean_path(struct arena *arena, const char *path)
{
    char *clean = arena_alloc(arena, strlen(path) + 1);
    size_t len = 0;
    for (; *path != 0; path++) {
        if (!iscntrl((unsigned char)*path) && (len > 0 || *path != ' ')) {
            clean[len++] = *path;
        }
    }
    while (len > 0 && (clean[len - 1] == ' ' || clean[len - 1] == '/')) {
        len--;
    }
    clean[len] = 0;
    return clean;
}

struct twin_search {
    struct disk *disk;
    struct arena arena;
    const char *clean; /* the data directory, after clean_path() */
    /* The directory that is being listed, with its slash; "" for the current one. */
    const char *prefix;
    const char *found; /* the twin, or NULL */
};

static bool has_database(struct twin_search *search, const char *dir)
{
    return disk_exists(search->disk, arena_printf(&search->arena, "%s/member/snap/db", dir));
}

static void consider_twin(const char *name, void *ctx)
{
    struct twin_search *search = ctx;
    const char *path = arena_printf(&search->arena, "%s%s", search->prefix, name);
    if (strcmp(clean_path(&search->arena, path), search->clean) == 0 &&
        has_database(search, path)) {
        search->found = path;
    }
}

/* Looks for a twin among the entries of the directory `prefix`. */
static void search_twins(struct twin_search *search, const char *prefix)
{
    search->prefix = prefix;
    /* Ignore errors: a directory that is missing or cannot be listed must not prevent a first start. */
    enum err err =
        disk_list(search->disk, prefix[0] == 0 ? "." : prefix, consider_twin, search, NULL);
    (void)err;
}

FALLIBLE config_check_data_dir(const struct config *config, struct disk *disk, struct errbuf *why)
{
    struct twin_search search = {.disk = disk};
    struct arena *arena = &search.arena;
    enum err err = ERR_OK;
    arena_init(arena);
    if (!has_database(&search, config->data_dir)) {
        search.clean = clean_path(arena, config->data_dir);
        const char *slash = strrchr(search.clean, '/');
        size_t parent_len = slash == NULL ? 0 : (size_t)(slash - search.clean) + 1;
        search_twins(&search, arena_strndup(arena, search.clean, parent_len));
        /* Also search inside the directory: with "/var/lib/etcd/\r", the leftover is the name of a subdirectory. */
        search_twins(&search, arena_printf(arena, "%s/", search.clean));
    }
    if (search.found != NULL) {
        err = errf(why, ERR_INVALID,
                   "the data directory %s has no database, but %s has one, and the names differ "
                   "only in white space; rename that directory, or correct --data-dir",
                   config__quote(config, config->data_dir), config__quote(config, search.found));
    }
    arena_fini(arena);
    return err;
}
