/* Old versions of ccache do not track #embed, and would return a stale object. The word __TIME__,
 * even in this comment, makes them hash the preprocessor's output instead. */
#include "programs/ui/files.h"

#include "base/digest.h"

struct embedded_file {
    const char *name;
    const uint8_t *text; /* NUL-terminated */
};

/* clang-format off */
static const struct embedded_file files[] = {
    {"access.js", (const uint8_t[]){
        #embed "page/access.js" suffix(, 0)
    }},
    {"api.js", (const uint8_t[]){
        #embed "page/api.js" suffix(, 0)
    }},
    {"area.js", (const uint8_t[]){
        #embed "page/area.js" suffix(, 0)
    }},
    {"bytes.js", (const uint8_t[]){
        #embed "page/bytes.js" suffix(, 0)
    }},
    {"clients.js", (const uint8_t[]){
        #embed "page/clients.js" suffix(, 0)
    }},
    {"cluster.js", (const uint8_t[]){
        #embed "page/cluster.js" suffix(, 0)
    }},
    {"dialogs.js", (const uint8_t[]){
        #embed "page/dialogs.js" suffix(, 0)
    }},
    {"diff.js", (const uint8_t[]){
        #embed "page/diff.js" suffix(, 0)
    }},
    {"docs.js", (const uint8_t[]){
        #embed "page/docs.js" suffix(, 0)
    }},
    {"dom.js", (const uint8_t[]){
        #embed "page/dom.js" suffix(, 0)
    }},
    {"draft.js", (const uint8_t[]){
        #embed "page/draft.js" suffix(, 0)
    }},
    {"editable.js", (const uint8_t[]){
        #embed "page/editable.js" suffix(, 0)
    }},
    {"editor.js", (const uint8_t[]){
        #embed "page/editor.js" suffix(, 0)
    }},
    {"feed.js", (const uint8_t[]){
        #embed "page/feed.js" suffix(, 0)
    }},
    {"fold.js", (const uint8_t[]){
        #embed "page/fold.js" suffix(, 0)
    }},
    {"folder.js", (const uint8_t[]){
        #embed "page/folder.js" suffix(, 0)
    }},
    {"follow.js", (const uint8_t[]){
        #embed "page/follow.js" suffix(, 0)
    }},
    {"history.js", (const uint8_t[]){
        #embed "page/history.js" suffix(, 0)
    }},
    {"index.html", (const uint8_t[]){
        #embed "page/index.html" suffix(, 0)
    }},
    {"json.js", (const uint8_t[]){
        #embed "page/json.js" suffix(, 0)
    }},
    {"key.js", (const uint8_t[]){
        #embed "page/key.js" suffix(, 0)
    }},
    {"keys.js", (const uint8_t[]){
        #embed "page/keys.js" suffix(, 0)
    }},
    {"leases.js", (const uint8_t[]){
        #embed "page/leases.js" suffix(, 0)
    }},
    {"list.js", (const uint8_t[]){
        #embed "page/list.js" suffix(, 0)
    }},
    {"live.js", (const uint8_t[]){
        #embed "page/live.js" suffix(, 0)
    }},
    {"main.js", (const uint8_t[]){
        #embed "page/main.js" suffix(, 0)
    }},
    {"members.js", (const uint8_t[]){
        #embed "page/members.js" suffix(, 0)
    }},
    {"metrics.js", (const uint8_t[]){
        #embed "page/metrics.js" suffix(, 0)
    }},
    {"plot.js", (const uint8_t[]){
        #embed "page/plot.js" suffix(, 0)
    }},
    {"quotas.js", (const uint8_t[]){
        #embed "page/quotas.js" suffix(, 0)
    }},
    {"route.js", (const uint8_t[]){
        #embed "page/route.js" suffix(, 0)
    }},
    {"search.js", (const uint8_t[]){
        #embed "page/search.js" suffix(, 0)
    }},
    {"session.js", (const uint8_t[]){
        #embed "page/session.js" suffix(, 0)
    }},
    {"show.js", (const uint8_t[]){
        #embed "page/show.js" suffix(, 0)
    }},
    {"slider.js", (const uint8_t[]){
        #embed "page/slider.js" suffix(, 0)
    }},
    {"space.js", (const uint8_t[]){
        #embed "page/space.js" suffix(, 0)
    }},
    {"store.js", (const uint8_t[]){
        #embed "page/store.js" suffix(, 0)
    }},
    {"style.css", (const uint8_t[]){
        #embed "page/style.css" suffix(, 0)
    }},
    {"times.js", (const uint8_t[]){
        #embed "page/times.js" suffix(, 0)
    }},
    {"transfer.js", (const uint8_t[]){
        #embed "page/transfer.js" suffix(, 0)
    }},
    {"tree.js", (const uint8_t[]){
        #embed "page/tree.js" suffix(, 0)
    }},
    {"undo.js", (const uint8_t[]){
        #embed "page/undo.js" suffix(, 0)
    }},
    {"value.js", (const uint8_t[]){
        #embed "page/value.js" suffix(, 0)
    }},
    {"watch.js", (const uint8_t[]){
        #embed "page/watch.js" suffix(, 0)
    }},

    /* The pages of the manual that page/docs.js links to. */
    {"point-in-time-recovery.md", (const uint8_t[]){
        #embed "../../../docs/operations/point-in-time-recovery.md" suffix(, 0)
    }},
    {"snapshots.md", (const uint8_t[]){
        #embed "../../../docs/operations/snapshots.md" suffix(, 0)
    }},
    {"configuration.md", (const uint8_t[]){
        #embed "../../../docs/reference/configuration.md" suffix(, 0)
    }},
    {"disk-space.md", (const uint8_t[]){
        #embed "../../../docs/operations/disk-space.md" suffix(, 0)
    }},
    {"hardware.md", (const uint8_t[]){
        #embed "../../../docs/deployment/hardware.md" suffix(, 0)
    }},
    {"limits.md", (const uint8_t[]){
        #embed "../../../docs/reference/limits.md" suffix(, 0)
    }},
    {"errors.md", (const uint8_t[]){
        #embed "../../../docs/operations/errors.md" suffix(, 0)
    }},
    {"membership.md", (const uint8_t[]){
        #embed "../../../docs/operations/membership.md" suffix(, 0)
    }},
    {"monitoring.md", (const uint8_t[]){
        #embed "../../../docs/operations/monitoring.md" suffix(, 0)
    }},
    {"noisy-clients.md", (const uint8_t[]){
        #embed "../../../docs/operations/noisy-clients.md" suffix(, 0)
    }},
    {"reliability.md", (const uint8_t[]){
        #embed "../../../docs/reference/reliability.md" suffix(, 0)
    }},
    {"database-space-exceeded.md", (const uint8_t[]){
        #embed "../../../docs/operations/runbooks/database-space-exceeded.md" suffix(, 0)
    }},
    {"replace-disk.md", (const uint8_t[]){
        #embed "../../../docs/operations/runbooks/replace-disk.md" suffix(, 0)
    }},
    {"replace-machine.md", (const uint8_t[]){
        #embed "../../../docs/operations/runbooks/replace-machine.md" suffix(, 0)
    }},
    {"quorum-loss.md", (const uint8_t[]){
        #embed "../../../docs/operations/runbooks/quorum-loss.md" suffix(, 0)
    }},
    {"tls.md", (const uint8_t[]){
        #embed "../../../docs/deployment/tls.md" suffix(, 0)
    }},
    {"troubleshooting.md", (const uint8_t[]){
        #embed "../../../docs/operations/troubleshooting.md" suffix(, 0)
    }},
    {"tuning.md", (const uint8_t[]){
        #embed "../../../docs/operations/tuning.md" suffix(, 0)
    }},
    {"upgrades.md", (const uint8_t[]){
        #embed "../../../docs/operations/upgrades.md" suffix(, 0)
    }},
    {"authentication.md", (const uint8_t[]){
        #embed "../../../docs/operations/authentication.md" suffix(, 0)
    }},
};
/* clang-format on */

static const char *content_type(const char *name)
{
    static const struct {
        const char *extension;
        const char *type;
    } types[] = {
        {".css", "text/css; charset=utf-8"},
        {".html", "text/html; charset=utf-8"},
        {".js", "text/javascript; charset=utf-8"},
        {".md", "text/plain; charset=utf-8"},
    };
    const char *extension = strrchr(name, '.');
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        if (strcmp(extension, types[i].extension) == 0) {
            return types[i].type;
        }
    }
    UNREACHABLE();
}

bool ui_file_find(struct slice name, struct ui_file *out)
{
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        if (slice_eq_str(name, files[i].name)) {
            out->type = content_type(files[i].name);
            out->text = (const char *)files[i].text;
            return true;
        }
    }
    return false;
}

void ui_file_append_etag(const struct ui_file *file, struct buf *out)
{
    constexpr size_t digest_prefix_len = 8;
    uint8_t digest[SHA256_LEN];
    sha256(slice_str(file->text), digest);
    buf_append_byte(out, '"');
    buf_append_hex(out, slice_of(digest, digest_prefix_len));
    buf_append_byte(out, '"');
}
