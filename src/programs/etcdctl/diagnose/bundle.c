/* Builds the support archive in memory, as a tar file with one directory per member.
 *
 *   1. bundle_begin() starts the HTTP requests that run during sampling: metrics, command line, CPU profile.
 *   2. bundle_finish() waits for them, and starts the late requests: metrics again, stacks, heap profile.
 *   3. It then adds the diagnosis, each member's status and report, and the HTTP responses, and writes the file.
 *
 * Whatever cannot be fetched is listed in missing.txt. */
#include "programs/etcdctl/diagnose/bundle.h"

#include "base/text/json_writer.h"
#include "base/text/redact.h"
#include "cli/staged_file.h"
#include "codec/gzip.h"
#include "codec/json/json.h"
#include "codec/json/pbjson.h"
#include "programs/common/output/findings.h"
#include "programs/common/output/readable.h"
#include "programs/diagnosis/fetch.h"
#include "programs/etcdctl/diagnose/command_line.h"

#include <stdio.h>

#define MEMBERS_MAX 64
#define NAME_LEN_MAX 32
#define PROFILE_SECONDS_MAX 30
#define TAR_BLOCK 512

enum content { CONTENT_TEXT, CONTENT_BINARY, CONTENT_VARS };

/* The files that are fetched from each member over HTTP. */
static const struct http_file {
    const char *file;
    const char *path;
    enum content content;
    bool is_timed; /* The path is followed by a number of seconds. */
    bool is_late;  /* It is requested after the others have completed. */
} http_files[] = {
    {"metrics-start.txt", "/metrics", CONTENT_TEXT, false, false},
    {"metrics-end.txt", "/metrics", CONTENT_TEXT, false, true},
    {"command-line.txt", "/debug/vars", CONTENT_VARS, false, false},
    {"stacks.txt", "/debug/pprof/goroutine?debug=1", CONTENT_TEXT, false, true},
    {"heap.pprof", "/debug/pprof/heap", CONTENT_BINARY, false, true},
    {"cpu.pprof", "/debug/pprof/profile?seconds=", CONTENT_BINARY, true, false},
};

/* One member's requests, in the order of http_files. */
struct member_fetches {
    const char *directory;
    const char *endpoint;
    uint64_t member_id;
    struct fetch fetches[ARRAY_LEN(http_files)];
};

struct bundle {
    struct ctl *ctl;
    const char *path;
    const struct surveyor *surveyor;
    struct member_fetches *member_fetches[MEMBERS_MAX];
    size_t count;
    struct buf tar;
    struct buf missing; /* the text of missing.txt */
    size_t missing_count;
};

/* ---- the archive ----------------------------------------------------------------------------- */

/* Appends a regular file in the ustar format of POSIX pax. */
static void add_file(struct bundle *bundle, const char *directory, const char *name,
                     struct slice content)
{
    char header[TAR_BLOCK] = {0};
    unsigned sum = 0;
    uint64_t seconds = (uint64_t)env_now_wall(bundle->ctl->env) / NS_PER_SEC;
    /* Offsets: name 0, mode 100, uid 108, gid 116, size 124, mtime 136, checksum 148, type 156, magic 257, version
     * 263. Numbers are octal. The checksum is computed with its own field set to spaces. */
    int len = snprintf(header, 100, "etcd-bundle/%s%s", directory, name);
    ASSERT(len < 100);
    memcpy(header + 100, "0000600", 8);
    memcpy(header + 108, "0000000", 8);
    memcpy(header + 116, "0000000", 8);
    snprintf(header + 124, 12, "%011o", (unsigned)content.len);
    snprintf(header + 136, 12, "%011o", (unsigned)seconds);
    memset(header + 148, ' ', 8);
    header[156] = '0';
    memcpy(header + 257, "ustar", 6);
    header[263] = header[264] = '0';
    for (size_t i = 0; i < TAR_BLOCK; i++) {
        sum += (uint8_t)header[i];
    }
    snprintf(header + 148, 7, "%06o", sum & 0777777);
    buf_append(&bundle->tar, header, TAR_BLOCK);
    buf_append_slice(&bundle->tar, content);
    while (bundle->tar.len % TAR_BLOCK != 0) {
        buf_append_byte(&bundle->tar, 0);
    }
}

/* Adds the text without the userinfo of URLs, and empties it. */
static void add_redacted_and_reset(struct bundle *bundle, const char *directory, const char *name,
                                   struct buf *text)
{
    struct buf safe = {0};
    for (struct slice rest = buf_slice(text); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        redact_urls(line, &safe);
        buf_append_byte(&safe, '\n');
    }
    add_file(bundle, directory, name, buf_slice(&safe));
    buf_fini(&safe);
    buf_reset(text);
}

static void add_message(struct bundle *bundle, const char *directory, const char *name,
                        const void *message)
{
    struct buf text = {0};
    pbjson_encode(message, PBJSON_PROTO, &text);
    add_redacted_and_reset(bundle, directory, name, &text);
    buf_fini(&text);
}

/* Adds clients.json. The JSON form of a ClientUsage has its user and host in base64, so they are written separately as
 * text. */
static void add_clients(struct bundle *bundle, const char *directory, const Etcdcpb__Usage *usage)
{
    struct buf text = {0};
    Etcdcpb__Usage member = *usage;
    member.n_clients = 0;
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    pbjson_encode(&member, PBJSON_PROTO, json_slot(&json, "member"));
    json_open_array(&json, "clients");
    json.layout = JSON_LINES;
    for (size_t i = 0; i < usage->n_clients; i++) {
        Etcdcpb__ClientUsage client = *usage->clients[i];
        struct json_writer row = json_begin_object(json_slot(&json, nullptr), JSON_ESCAPE_GO);
        readable_member(&row, "user", slice_of(client.user.data, client.user.len));
        readable_member(&row, "host", slice_of(client.host.data, client.host.len));
        client.user.len = client.host.len = 0;
        pbjson_encode(&client, PBJSON_PROTO, json_slot(&row, "usage"));
        json_end(&row);
    }
    json.layout = JSON_COMPACT;
    json_close(&json);
    json_end(&json);
    add_redacted_and_reset(bundle, directory, "clients.json", &text);
    buf_fini(&text);
}

static void note_missing(struct bundle *bundle, const char *directory, const char *name,
                         const char *why)
{
    buf_printf(&bundle->missing, "%s%s: %s\n", directory, name, why);
    bundle->missing_count++;
}

/* Returns a member's directory in the archive. Member names are untrusted, so only harmless characters are kept. The ID
 * makes the result unique. */
static const char *directory_of(struct bundle *bundle, const struct health_member *row,
                                size_t index)
{
    char *name = arena_printf(&bundle->ctl->arena, "%.*s", NAME_LEN_MAX,
                              row->member->name[0] == 0 ? "member" : row->member->name);
    for (char *cursor = name; *cursor != 0; cursor++) {
        bool is_letter = (*cursor | 0x20) >= 'a' && (*cursor | 0x20) <= 'z';
        if (!is_letter && !(*cursor >= '0' && *cursor <= '9') && *cursor != '-') {
            *cursor = '_';
        }
    }
    return arena_printf(&bundle->ctl->arena, "%s-%llx/", name,
                        (unsigned long long)(row->member->id != 0 ? row->member->id : index));
}

/* ---- contents -------------------------------------------------------------------------------- */

/* Adds the command line and the replication progress from /debug/vars. Other fields are omitted, because a later
 * version might add one with secrets. */
static void add_debug_vars(struct bundle *bundle, const char *directory, const char *name,
                           struct slice body)
{
    struct json *vars = NULL;
    struct buf text = {0};
    struct errbuf why = {{0}};
    if (json_parse(&bundle->ctl->arena, body, &vars, &why) != ERR_OK) {
        note_missing(bundle, directory, name, "the response is not JSON");
        return;
    }
    command_line_redact(json_get(vars, "cmdline"), &text);
    add_redacted_and_reset(bundle, directory, name, &text);
    const struct json *progress = json_get(json_get(vars, "raft.status"), "progress");
    bool has_progress = progress != NULL && progress->kind == JSON_OBJECT;
    for (const struct json *peer = has_progress ? progress->children.first : NULL; peer != NULL;
         peer = peer->next) {
        uint64_t match = 0;
        struct slice state = json_string_or(json_get(peer, "state"), SLICE("unknown"));
        if (json_to_u64(json_get(peer, "match"), &match) == ERR_OK) {
            buf_printf(&text, "%.*s match=%llu state=%.*s\n", (int)peer->key.len,
                       (const char *)peer->key.data, (unsigned long long)match, (int)state.len,
                       (const char *)state.data);
        }
    }
    if (text.len > 0) {
        add_redacted_and_reset(bundle, directory, "replication.txt", &text);
    }
    buf_fini(&text);
}

static void add_fetched_files(struct bundle *bundle, struct member_fetches *member_fetches)
{
    for (size_t i = 0; i < ARRAY_LEN(http_files); i++) {
        struct fetch *fetch = &member_fetches->fetches[i];
        ctl__wait(bundle->ctl, &fetch->is_done);
        if (fetch->why.text[0] != 0) {
            bool is_pprof_disabled = strstr(http_files[i].path, "pprof") != NULL &&
                                     strstr(fetch->why.text, "404") != NULL;
            note_missing(bundle, member_fetches->directory, http_files[i].file,
                         is_pprof_disabled ? "the member runs without --enable-pprof"
                                           : fetch->why.text);
        } else if (http_files[i].content == CONTENT_VARS) {
            add_debug_vars(bundle, member_fetches->directory, http_files[i].file,
                           buf_slice(&fetch->body));
        } else if (http_files[i].content == CONTENT_TEXT) {
            add_redacted_and_reset(bundle, member_fetches->directory, http_files[i].file,
                                   &fetch->body);
        } else {
            add_file(bundle, member_fetches->directory, http_files[i].file,
                     buf_slice(&fetch->body));
        }
        fetch_fini(fetch);
    }
}

static void append_urls(const char *label, char *const *urls, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        buf_printf(out, "  %s: %s\n", label, urls[i]);
    }
}

static void print_log_warnings(Etcdcpb__LogWarning *const *list, size_t count, struct buf *out)
{
    for (size_t i = 0; i < count; i++) {
        buf_printf(out, "count=%llu age=%llus\t%s\t%s\n", (unsigned long long)list[i]->count,
                   (unsigned long long)(list[i]->age / NS_PER_SEC), list[i]->message,
                   list[i]->details);
    }
}

/* Adds the diagnostic data of an etcd.c member's Report: peer connections, recent warnings and settings. */
static void add_evidence(struct bundle *bundle, const char *directory,
                         const Etcdcpb__Evidence *evidence)
{
    struct buf text = {0};
    for (size_t i = 0; i < evidence->n_links; i++) {
        pbjson_encode(evidence->links[i], PBJSON_PROTO, &text);
        buf_append_byte(&text, '\n');
    }
    add_redacted_and_reset(bundle, directory, "peer-links.jsonl", &text);
    if (evidence->hides_details) {
        note_missing(bundle, directory, "warnings.txt", "it needs the role root");
        note_missing(bundle, directory, "settings.txt", "it needs the role root");
        buf_fini(&text);
        return;
    }
    print_log_warnings(evidence->warnings, evidence->n_warnings, &text);
    print_log_warnings(evidence->failures, evidence->n_failures, &text);
    add_redacted_and_reset(bundle, directory, "warnings.txt", &text);
    for (size_t i = 0; i < evidence->n_settings; i++) {
        buf_printf(&text, "%s\n", evidence->settings[i]);
    }
    add_redacted_and_reset(bundle, directory, "settings.txt", &text);
    buf_fini(&text);
}

/* Adds members.txt, and each member's status and parts of its Report response. The whole Report is not added,
 * because it has a hash of --initial-cluster-token. */
static void add_members(struct bundle *bundle, const struct health *health)
{
    struct buf text = {0};
    for (size_t i = 0; i < health->count; i++) {
        const struct health_member *row = &health->members[i];
        const Etcdserverpb__Member *member = row->member;
        const char *directory = directory_of(bundle, row, i);
        buf_printf(&text, "%s\n  state: %s%s%s\n", directory, health_member_state_name(row->state),
                   member->islearner ? ", learner" : "",
                   member->id != 0 && member->id == health->leader ? ", leader" : "");
        append_urls("peer URL", member->peerurls, member->n_peerurls, &text);
        append_urls("client URL", member->clienturls, member->n_clienturls, &text);
        if (row->status == NULL) {
            note_missing(bundle, directory, "status.json", row->error);
            continue;
        }
        add_message(bundle, directory, "status.json", row->status);
        if (row->probe->report != NULL && row->probe->report->evidence != NULL) {
            add_evidence(bundle, directory, row->probe->report->evidence);
        }
        if (row->probe->report != NULL && row->probe->report->usage != NULL) {
            add_clients(bundle, directory, row->probe->report->usage);
        }
    }
    add_redacted_and_reset(bundle, "", "members.txt", &text);
    buf_fini(&text);
}

static void add_diagnosis(struct bundle *bundle, const struct diagnosis *diagnosis)
{
    struct buf text = {0};
    findings_print(diagnosis, SIZE_MAX, &text);
    add_file(bundle, "", "diagnosis.txt", buf_slice(&text));
    buf_reset(&text);
    diagnosis_json(diagnosis, &text);
    add_file(bundle, "", "diagnosis.json", buf_slice(&text));
    buf_fini(&text);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Starts the request for `path`, unless it is /metrics and the member's Report already has them. A request for
 * metrics, or to an endpoint that serves no HTTP, goes to the URL at which the diagnosis found the metrics. That URL
 * may be one of --listen-client-http-urls, which serves the other paths too. */
static void start_fetch(struct bundle *bundle, struct fetch *fetch,
                        const struct member_fetches *member_fetches, const struct sample *sample,
                        const char *path, uint64_t timeout_ns)
{
    const struct member_sample *member = sample_find(sample, member_fetches->member_id);
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    if (strcmp(path, "/metrics") == 0 && evidence != NULL && evidence->metrics.len > 0) {
        buf_append(&fetch->body, evidence->metrics.data, evidence->metrics.len);
        fetch->is_done = true;
        return;
    }
    bool uses_url = member != NULL && member->metrics_url != NULL &&
                    (strcmp(path, "/metrics") == 0 || !member->serves_http);
    fetch_start(fetch, bundle->ctl->env, bundle->surveyor,
                uses_url ? member->metrics_url : member_fetches->endpoint, path, timeout_ns);
}

static void start_fetches(struct bundle *bundle, const struct sample *sample, bool is_late,
                          uint64_t seconds)
{
    struct ctl *ctl = bundle->ctl;
    for (size_t i = 0; i < bundle->count; i++) {
        for (size_t k = 0; k < ARRAY_LEN(http_files); k++) {
            const struct http_file *http_file = &http_files[k];
            if (http_file->is_late != is_late) {
                continue;
            }
            const char *path = http_file->is_timed
                                   ? arena_printf(&ctl->arena, "%s%llu", http_file->path,
                                                  (unsigned long long)seconds)
                                   : http_file->path;
            start_fetch(bundle, &bundle->member_fetches[i]->fetches[k], bundle->member_fetches[i],
                        sample, path, ctl->command_timeout_ns + (1 + seconds) * NS_PER_SEC);
        }
    }
}

void bundle_begin(struct bundle *bundle, const struct surveyor *surveyor,
                  const struct sample *sample, uint64_t duration_ns)
{
    const struct health *health = sample->health;
    uint64_t seconds = duration_ns / NS_PER_SEC;
    ASSERT(seconds > 0);
    bundle->surveyor = surveyor;
    for (size_t i = 0; i < health->count; i++) {
        const struct health_member *row = &health->members[i];
        const char *directory = directory_of(bundle, row, i);
        if (row->probe == NULL || row->is_foreign || bundle->count == MEMBERS_MAX) {
            note_missing(bundle, directory, "*",
                         row->status != NULL ? "too many members" : row->error);
            continue;
        }
        struct member_fetches *member_fetches =
            ARENA_NEW(&bundle->ctl->arena, struct member_fetches);
        member_fetches->directory = directory;
        member_fetches->member_id = row->member->id;
        member_fetches->endpoint = arena_printf(&bundle->ctl->arena, "%s", row->probe->endpoint);
        bundle->member_fetches[bundle->count++] = member_fetches;
    }
    start_fetches(bundle, sample, false, MIN(seconds, PROFILE_SECONDS_MAX));
}

int bundle_finish(struct bundle *bundle, const struct sampling_result *result)
{
    struct ctl *ctl = bundle->ctl;
    struct buf compressed = {0};
    struct errbuf why = {{0}};
    /* Wait for the early requests first: etcd.c cannot list its stacks while it records a CPU profile. */
    for (size_t i = 0; i < bundle->count; i++) {
        for (size_t k = 0; k < ARRAY_LEN(http_files); k++) {
            if (!http_files[k].is_late) {
                ctl__wait(ctl, &bundle->member_fetches[i]->fetches[k].is_done);
            }
        }
    }
    start_fetches(bundle, result->sample, true, 0);
    add_diagnosis(bundle, &result->diagnosis);
    add_members(bundle, &result->survey->health);
    for (size_t i = 0; i < bundle->count; i++) {
        add_fetched_files(bundle, bundle->member_fetches[i]);
    }
    add_redacted_and_reset(bundle, "", "missing.txt", &bundle->missing);
    /* Two zero blocks end a tar archive. */
    memset(buf_extend(&bundle->tar, (size_t)2 * TAR_BLOCK), 0, (size_t)2 * TAR_BLOCK);
    gzip_encode(buf_slice(&bundle->tar), &compressed);
    enum err err =
        staged_file_write(ctl->env, bundle->path, buf_slice(&compressed), STAGED_EXCLUSIVE, &why);
    buf_fini(&compressed);
    if (err != ERR_OK) {
        return ctl__fail(ctl, CTL_IO, "cannot write the bundle: %s", why.text);
    }
    buf_printf(&ctl->err, "Wrote %s", bundle->path);
    if (bundle->missing_count > 0) {
        buf_printf(&ctl->err, "; its missing.txt lists %zu unavailable files",
                   bundle->missing_count);
    }
    buf_append_byte(&ctl->err, '\n');
    return CTL_OK;
}

int bundle_new(struct ctl *ctl, const char *path, struct bundle **out)
{
    struct errbuf why = {{0}};
    struct file *probe = NULL;
    /* Check the path before sampling, and delete the file again, so that an interrupt leaves no empty file. */
    enum err err =
        disk_open(ctl->env->disk, path, FILE_WRITE | FILE_CREATE | FILE_EXCLUSIVE, &probe, &why);
    file_close(&probe);
    if (err != ERR_OK || disk_unlink(ctl->env->disk, path, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_IO, "cannot write the bundle: %s", why.text);
    }
    *out = NEW(struct bundle);
    (*out)->ctl = ctl;
    (*out)->path = path;
    return CTL_OK;
}

void bundle_free(struct bundle **bundle)
{
    struct bundle *old = *bundle;
    if (old == NULL) {
        return;
    }
    for (size_t i = 0; i < old->count; i++) {
        for (size_t k = 0; k < ARRAY_LEN(http_files); k++) {
            fetch_fini(&old->member_fetches[i]->fetches[k]);
        }
    }
    buf_fini(&old->tar);
    buf_fini(&old->missing);
    mem_free(old);
    *bundle = NULL;
}
