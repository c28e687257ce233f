/* The swap uses these paths. NAME is the argument of data_swap_commit(), and WAL_DIR exists only with --wal-dir.
 *
 *   DATA_DIR/member/                   the member in use
 *   DATA_DIR/recovery.tmp/             work_dir
 *   DATA_DIR/recovery.tmp/new/member/  the new member, before the commit
 *   DATA_DIR/recovery.tmp/journal      contains NAME, so that a later run can undo the commit
 *   DATA_DIR/NAME/member/              the old member, after the commit
 *   WAL_DIR/                           the WAL in use
 *   WAL_DIR/recovery-wal.tmp/          the new WAL, before the commit
 *   WAL_DIR/NAME/                      the old WAL, after the commit
 *
 * A commit has these steps, each of which is durable before the next:
 *
 *   1. Write the journal. Then mark DATA_DIR as incomplete (offline/incomplete.h), which keeps servers from starting.
 *   2. Move the old WAL files from WAL_DIR to WAL_DIR/NAME.
 *   3. Move the old member to DATA_DIR/NAME/member. If there is none, an empty directory stands in for it.
 *   4. Move the new WAL files to WAL_DIR.
 *   5. Move the new member to DATA_DIR/member.
 *   6. Remove the mark.
 *
 * If DATA_DIR/NAME/member exists, step 3 is done, and any WAL files in WAL_DIR are new; otherwise they are old. So
 * an interrupted commit can be undone from any step. It is never completed instead, because the reasons for the swap
 * may no longer hold. The two .tmp directories never hold the only copy of old data, so they can be deleted. */
#include "offline/data_swap.h"

#include "env/posix/tools/posix_owner.h"
#include "offline/incomplete.h"
#include "storage/side_file.h"
#include "storage/wal/wal.h"

#define NEW_WAL_DIR "recovery-wal.tmp"
#define COPY_STEP ((size_t)1 << 20)
#define NAME_LEN_MAX 255

static const char *path_in(struct data_swap *swap, const char *dir, const char *name)
{
    return arena_printf(&swap->arena, "%s/%s", dir, name);
}

static const char *parent_of(struct data_swap *swap, const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == NULL   ? "."
           : slash == path ? "/"
                           : arena_strndup(&swap->arena, path, (size_t)(slash - path));
}

static const char *without_final_slashes(struct data_swap *swap, const char *path)
{
    size_t len = strlen(path);
    while (len > 1 && path[len - 1] == '/') {
        len--;
    }
    return arena_strndup(&swap->arena, path, len);
}

/* ---- files ----------------------------------------------------------------------------------- */

/* Creates a directory and its missing parents durably. Each gets the owner of its parent. */
static FALLIBLE make_dir(struct data_swap *swap, const char *path, struct errbuf *why)
{
    struct file_info info;
    enum err err = disk_stat(swap->disk, path, &info, why);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    const char *parent = parent_of(swap, path);
    TRY(strcmp(parent, path) == 0 ? err : make_dir(swap, parent, why));
    TRY(disk_mkdir(swap->disk, path, 0700, why));
    TRY(posix_copy_owner(parent, path, why));
    return disk_sync_dir(swap->disk, parent, why);
}

static FALLIBLE move_entry(struct data_swap *swap, const char *from, const char *to,
                           struct errbuf *why)
{
    TRY(disk_rename(swap->disk, from, to, why));
    TRY(disk_sync_dir(swap->disk, parent_of(swap, to), why));
    return disk_sync_dir(swap->disk, parent_of(swap, from), why);
}

static FALLIBLE copy_file(struct data_swap *swap, const char *from, const char *to,
                          struct errbuf *why)
{
    struct file *source = NULL;
    struct file *target = NULL;
    uint8_t *data = mem_alloc(COPY_STEP);
    size_t len = COPY_STEP;
    enum err err = disk_open(swap->disk, from, FILE_READ, &source, why);
    err = err == ERR_OK ? disk_open(swap->disk, to, FILE_WRITE | FILE_CREATE, &target, why) : err;
    for (uint64_t offset = 0; err == ERR_OK && len == COPY_STEP; offset += len) {
        err = file_pread(source, data, COPY_STEP, offset, &len, why);
        err = err == ERR_OK ? file_pwrite(target, data, len, offset, why) : err;
    }
    err = err == ERR_OK ? file_sync(target, why) : err;
    file_close(&source);
    file_close(&target);
    mem_free(data);
    return err;
}

static bool has_suffix(const char *name, const char *suffix)
{
    const char *dot = strrchr(name, '.');
    return dot != NULL && strcmp(dot, suffix) == 0;
}

/* The two collect_*() callbacks of disk_list() append each matching name, with its NUL, to the buffer `ctx`. */
static void collect_wal_file(const char *name, void *ctx)
{
    if (has_suffix(name, ".wal") || has_suffix(name, ".tmp") || has_suffix(name, ".broken") ||
        strcmp(name, side_file_name(SIDE_FILE_JOIN)) == 0) {
        buf_append(ctx, name, strlen(name) + 1);
    }
}

static void collect_permanent_file(const char *name, void *ctx)
{
    if (strstr(name, ".tmp") == NULL) {
        buf_append(ctx, name, strlen(name) + 1);
    }
}

typedef enum err transfer_fn(struct data_swap *swap, const char *from, const char *to,
                             struct errbuf *why);

/* Moves or copies, by `transfer`, the files that `collect` selects in the directory `from`. Skips subdirectories. A
 * missing `from` counts as empty, and `to` is created only if there is a file. */
static FALLIBLE transfer_files(struct data_swap *swap, const char *from, const char *to,
                               void (*collect)(const char *name, void *ctx), transfer_fn *transfer,
                               struct errbuf *why)
{
    struct buf names = {0};
    enum err err = disk_list(swap->disk, from, collect, &names, why);
    err = err == ERR_NOT_FOUND ? ERR_OK : err;
    for (size_t offset = 0; err == ERR_OK && offset < names.len;) {
        const char *name = (const char *)names.data + offset;
        const char *path = path_in(swap, from, name);
        struct file_info info;
        err = disk_stat(swap->disk, path, &info, why);
        if (err == ERR_OK && !info.is_dir) {
            err = make_dir(swap, to, why);
            err = err == ERR_OK ? transfer(swap, path, path_in(swap, to, name), why) : err;
        }
        offset += strlen(name) + 1;
    }
    buf_fini(&names);
    return err == ERR_OK && disk_exists(swap->disk, to) ? disk_sync_dir(swap->disk, to, why) : err;
}

static FALLIBLE move_wal(struct data_swap *swap, const char *from, const char *to,
                         struct errbuf *why)
{
    return transfer_files(swap, from, to, collect_wal_file, move_entry, why);
}

static FALLIBLE copy_files(struct data_swap *swap, const char *from, const char *to,
                           struct errbuf *why)
{
    return transfer_files(swap, from, to, collect_permanent_file, copy_file, why);
}

/* Removes the directory if it is empty. Returns `path` if it still exists, and otherwise NULL. */
static const char *rmdir_if_empty(struct data_swap *swap, const char *path)
{
    bool is_gone = disk_rmdir(swap->disk, path, NULL) == ERR_OK || !disk_exists(swap->disk, path);
    return is_gone ? NULL : path;
}

/* ---- the commit ------------------------------------------------------------------------------ */

/* Reverses the steps of a commit, however far it got, and removes the mark. */
static FALLIBLE undo(struct data_swap *swap, const char *name, struct errbuf *why)
{
    const char *old_dir = path_in(swap, swap->data_dir, name);
    const char *old_member = path_in(swap, old_dir, "member");
    struct file_info info;
    enum err err = disk_stat(swap->disk, old_member, &info, why);
    TRY(err == ERR_NOT_FOUND ? ERR_OK : err);
    if (err == ERR_OK) {
        /* Step 3 was done: reverse steps 5, 4 and 3. */
        if (disk_exists(swap->disk, swap->member_dir)) {
            TRY(move_entry(swap, swap->member_dir, path_in(swap, swap->new_data_dir, "member"),
                           why));
        }
        TRY(swap->wal_dir == NULL ? ERR_OK : move_wal(swap, swap->wal_dir, swap->new_wal_dir, why));
        TRY(move_entry(swap, old_member, swap->member_dir, why));
    }
    if (swap->wal_dir != NULL) {
        /* Reverse step 2. */
        TRY(move_wal(swap, path_in(swap, swap->wal_dir, name), swap->wal_dir, why));
        (void)rmdir_if_empty(swap, path_in(swap, swap->wal_dir, name));
    }
    (void)rmdir_if_empty(swap, old_dir);
    return incomplete_clear(swap->disk, swap->data_dir, why);
}

/* Undoes the commit that the journal names. Fails if the mark is from an interrupted restore, which has no work_dir. */
static FALLIBLE undo_interrupted(struct data_swap *swap, struct errbuf *why)
{
    struct buf name = {0};
    const char *journal = path_in(swap, swap->work_dir, "journal");
    if (!disk_exists(swap->disk, swap->work_dir)) {
        return incomplete_refuse(swap->disk, swap->data_dir, why);
    }
    enum err err = disk_read_file(swap->disk, journal, NAME_LEN_MAX, &name, why);
    if (err == ERR_OK && (name.len == 0 || strpbrk(buf_cstr(&name), "./") != NULL)) {
        err = errf(why, ERR_CORRUPT, "%s is corrupt", journal);
    }
    err = err == ERR_OK ? undo(swap, buf_cstr(&name), why) : err;
    buf_fini(&name);
    swap->was_interrupted = true;
    return err == ERR_OK ? ERR_OK : err_wrap(why, err, "cannot undo an interrupted recovery");
}

/* Checks that NAME is unused, locks the old member, gives the new files its owner, and writes the journal. */
static FALLIBLE prepare_commit(struct data_swap *swap, const char *name, struct errbuf *why)
{
    const char *old_dir = path_in(swap, swap->data_dir, name);
    const char *journal = path_in(swap, swap->work_dir, "journal");
    if (disk_exists(swap->disk, old_dir) ||
        (swap->wal_dir != NULL && disk_exists(swap->disk, path_in(swap, swap->wal_dir, name)))) {
        return errf(why, ERR_EXISTS, "%s already exists; run the command again", old_dir);
    }
    TRY(data_swap_lock_member(swap, why)); /* A server may have started on an empty directory. */
    TRY(make_dir(swap, swap->member_dir, why));
    TRY(posix_copy_owner(swap->member_dir, path_in(swap, swap->new_data_dir, "member"), why));
    if (swap->wal_dir != NULL) {
        TRY(posix_copy_owner(swap->member_dir, swap->new_wal_dir, why));
    }
    TRY(disk_write_file(swap->disk, journal, slice_str(name), why));
    TRY(disk_sync_dir(swap->disk, swap->work_dir, why));
    return disk_sync_dir(swap->disk, swap->data_dir, why);
}

/* Sets the mark, and performs steps 2 to 6. */
static FALLIBLE swap_members(struct data_swap *swap, const char *name, struct errbuf *why)
{
    const char *old_dir = path_in(swap, swap->data_dir, name);
    const char *wal_dir = swap->wal_dir;
    TRY(incomplete_mark(swap->disk, swap->data_dir, why));
    TRY(wal_dir == NULL ? ERR_OK : move_wal(swap, wal_dir, path_in(swap, wal_dir, name), why));
    TRY(make_dir(swap, old_dir, why));
    TRY(move_entry(swap, swap->member_dir, path_in(swap, old_dir, "member"), why));
    TRY(wal_dir == NULL ? ERR_OK : move_wal(swap, swap->new_wal_dir, wal_dir, why));
    TRY(move_entry(swap, path_in(swap, swap->new_data_dir, "member"), swap->member_dir, why));
    return incomplete_clear(swap->disk, swap->data_dir, why);
}

FALLIBLE data_swap_commit(struct data_swap *swap, const char *name, struct errbuf *why)
{
    ASSERT(swap->directory_lock != NULL);
    ASSERT(strpbrk(name, "./") == NULL);
    TRY(prepare_commit(swap, name, why));
    enum err err = swap_members(swap, name, why);
    if (err != ERR_OK) {
        /* Set the mark again before the undo, in case step 6 removed it: no server may start on a half-undone swap. */
        struct errbuf cause;
        enum err marked = incomplete_mark(swap->disk, swap->data_dir, &cause);
        if ((marked != ERR_OK && marked != ERR_EXISTS) || undo(swap, name, &cause) != ERR_OK) {
            const struct errbuf first = *why;
            errf(why, err, "%s; putting the old data back failed too: %s", first.text, cause.text);
        }
        return err;
    }
    const char *old_dir = path_in(swap, swap->data_dir, name);
    (void)rmdir_if_empty(swap, path_in(swap, old_dir, "member"));
    swap->old_data_dir = rmdir_if_empty(swap, old_dir);
    swap->old_wal_dir =
        swap->wal_dir == NULL ? NULL : rmdir_if_empty(swap, path_in(swap, swap->wal_dir, name));
    return ERR_OK;
}

bool data_swap_is_pending(const struct data_swap *swap)
{
    return incomplete_is_marked(swap->disk, swap->data_dir);
}

/* ---- copies ---------------------------------------------------------------------------------- */

FALLIBLE data_swap_gather(struct data_swap *swap, struct errbuf *why)
{
    if (swap->old_wal_dir == NULL || swap->old_data_dir == NULL) {
        return ERR_OK;
    }
    const char *copy = path_in(swap, swap->work_dir, "old-wal");
    const char *target = path_in(swap, swap->old_data_dir, "member/wal");
    TRY(make_dir(swap, copy, why));
    TRY(copy_files(swap, swap->old_wal_dir, copy, why));
    TRY(posix_copy_owner(swap->member_dir, copy, why));
    TRY(move_entry(swap, copy, target, why));
    disk_remove_tree(swap->disk, swap->old_wal_dir);
    swap->old_wal_dir = NULL;
    return ERR_OK;
}

static FALLIBLE copy_member(struct data_swap *swap, const char *target, struct errbuf *why)
{
    const char *member = path_in(swap, target, "member");
    const char *wal_dir =
        swap->wal_dir != NULL ? swap->wal_dir : path_in(swap, swap->member_dir, "wal");
    TRY(incomplete_mark(swap->disk, target, why));
    TRY(copy_files(swap, swap->member_dir, member, why));
    TRY(copy_files(swap, path_in(swap, swap->member_dir, "snap"), path_in(swap, member, "snap"),
                   why));
    TRY(copy_files(swap, wal_dir, path_in(swap, member, "wal"), why));
    TRY(incomplete_clear(swap->disk, target, why));
    TRY(posix_copy_owner(swap->member_dir, target, why));
    return disk_sync_dir(swap->disk, parent_of(swap, without_final_slashes(swap, target)), why);
}

FALLIBLE data_swap_copy(struct data_swap *swap, const char *target, struct errbuf *why)
{
    /* Only a directory that this call has created may be removed. */
    TRY(disk_mkdir(swap->disk, target, 0700, why));
    enum err err = copy_member(swap, target, why);
    if (err != ERR_OK) {
        disk_remove_tree(swap->disk, target);
    }
    swap->has_copy = err == ERR_OK;
    return err;
}

void data_swap_delete_old(struct data_swap *swap)
{
    ASSERT(swap->has_copy);
    if (swap->old_data_dir != NULL) {
        disk_remove_tree(swap->disk, swap->old_data_dir);
    }
    if (swap->old_wal_dir != NULL) {
        disk_remove_tree(swap->disk, swap->old_wal_dir);
    }
    swap->old_data_dir = swap->old_wal_dir = NULL;
}

FALLIBLE data_swap_keep_address(struct data_swap *swap, struct errbuf *why)
{
    struct buf host = {0};
    enum err err =
        side_file_read(swap->disk, swap->member_dir, SIDE_FILE_HOST, NAME_LEN_MAX, &host, why);
    if (err == ERR_OK) {
        err = side_file_write(swap->disk, path_in(swap, swap->new_data_dir, "member"),
                              SIDE_FILE_HOST, buf_slice(&host), why);
    }
    buf_fini(&host);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static FALLIBLE lock_file(struct data_swap *swap, const char *path, enum file_lock kind,
                          struct file **out, struct errbuf *why)
{
    TRY(disk_open(swap->disk, path, FILE_READ, out, why));
    enum err err = file_lock(*out, kind, why);
    if (err != ERR_OK) {
        file_close(out);
    }
    return err;
}

FALLIBLE data_swap_lock_member(struct data_swap *swap, struct errbuf *why)
{
    if (swap->database_lock != NULL) {
        return ERR_OK;
    }
    enum err err = lock_file(swap, path_in(swap, swap->member_dir, "snap/db"),
                             FILE_LOCK_FLOCK_SHARED, &swap->database_lock, why);
    return err == ERR_LOCKED      ? errf(why, err, "the member is running; stop it first")
           : err == ERR_NOT_FOUND ? ERR_OK
                                  : err;
}

static void remove_temporary_files(struct data_swap *swap)
{
    ASSERT(swap->directory_lock != NULL);
    if (swap->new_wal_dir != NULL) {
        disk_remove_tree(swap->disk, swap->new_wal_dir);
    }
    disk_remove_tree(swap->disk, swap->work_dir);
}

FALLIBLE data_swap_open(struct data_swap *swap, struct disk *disk, const char *data_dir,
                        const char *wal_dir, struct errbuf *why)
{
    *swap = (struct data_swap){.disk = disk};
    arena_init(&swap->arena);
    swap->data_dir = without_final_slashes(swap, data_dir);
    swap->member_dir = path_in(swap, swap->data_dir, "member");
    swap->work_dir = path_in(swap, swap->data_dir, INCOMPLETE_RECOVERY_DIR);
    swap->new_data_dir = path_in(swap, swap->work_dir, "new");
    wal_dir = without_final_slashes(swap, wal_dir);
    if (wal_dir[0] != 0 && strcmp(wal_dir, path_in(swap, swap->member_dir, "wal")) != 0) {
        swap->wal_dir = wal_dir;
        swap->new_wal_dir = path_in(swap, wal_dir, NEW_WAL_DIR);
    }
    swap->is_data_dir_new = !disk_exists(disk, swap->data_dir);
    swap->is_wal_dir_new = swap->wal_dir != NULL && !disk_exists(disk, swap->wal_dir);
    TRY(make_dir(swap, swap->data_dir, why));
    enum err err =
        lock_file(swap, swap->data_dir, FILE_LOCK_FLOCK_EXCLUSIVE, &swap->directory_lock, why);
    TRY(err == ERR_LOCKED ? errf(why, err, "another recovery of %s is running", data_dir) : err);
    TRY(data_swap_is_pending(swap) ? undo_interrupted(swap, why) : ERR_OK);
    remove_temporary_files(swap);
    TRY(swap->wal_dir == NULL ? ERR_OK : make_dir(swap, swap->wal_dir, why));
    return disk_mkdir(disk, swap->work_dir, 0700, why);
}

void data_swap_close(struct data_swap *swap)
{
    if (swap->disk == NULL) {
        return;
    }
    if (swap->directory_lock != NULL && !data_swap_is_pending(swap)) {
        remove_temporary_files(swap);
        if (swap->is_wal_dir_new) {
            (void)rmdir_if_empty(swap, swap->wal_dir);
        }
        if (swap->is_data_dir_new) {
            (void)rmdir_if_empty(swap, swap->data_dir);
        }
    }
    file_close(&swap->database_lock);
    file_close(&swap->directory_lock);
    arena_fini(&swap->arena);
    *swap = (struct data_swap){0};
}
