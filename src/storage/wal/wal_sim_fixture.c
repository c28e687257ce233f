#include "storage/wal/wal_sim_fixture.h"

#include <stdlib.h>

struct forger {
    struct wal_world *world;
    struct wal__segment segment;
    struct buf bytes;
    uint32_t crc;
};

static void forge_head(struct forger *f)
{
    wal__put_record(&f->bytes, &f->crc, WAL_RECORD_CRC, SLICE_EMPTY, SLICE_EMPTY);
    wal__put_record(&f->bytes, &f->crc, WAL_RECORD_METADATA, SLICE("meta"), SLICE_EMPTY);
}

static void forge_file(struct forger *f)
{
    char *path = wal__path(f->world->dir, f->segment);
    wal_world_write_file(f->world, path, buf_slice(&f->bytes));
    mem_free(path);
    buf_fini(&f->bytes);
}

static void forge_word(struct forger *f, char kind, uint64_t first, uint64_t second)
{
    if (kind == 'e' || kind == 't') {
        wal__put_entry(&f->bytes, &f->crc, &(struct raft_entry){.index = first, .term = second});
        f->bytes.len -= kind == 't' ? 9 : 0;
    } else if (kind == 'h' || kind == 'H') {
        size_t type_at = f->bytes.len + 9; /* after the frame's length and a tag */
        wal__put_state(&f->bytes, &f->crc,
                       &(struct raft_hard_state){.commit = first, .term = second});
        f->bytes.data[type_at] = kind == 'H' ? WAL_RECORD_ENTRY : WAL_RECORD_STATE;
    } else if (kind == 'c') {
        wal__put_entry(&f->bytes, &f->crc,
                       &(struct raft_entry){
                           .index = first, .term = second, .type = RAFT_ENTRY_CONF_CHANGE_V2});
    } else if (kind == 's') {
        struct raft_conf_state conf = {.voters = {.count = 1, .ids = {first}}};
        wal__put_snapshot(&f->bytes, &f->crc, (struct wal_position){first, second}, &conf);
    } else if (kind == 'x') {
        wal__put_record(&f->bytes, &f->crc, (enum wal_record_type)first, SLICE("\xff"),
                        SLICE_EMPTY);
    } else {
        assert_int_equal(kind, 'f');
        forge_file(f);
        f->segment = (struct wal__segment){.seq = first, .first = second};
        forge_head(f);
    }
}

struct wal_world wal_sim_new(const char *script)
{
    struct wal_world w = {.env = sim_env_new(1, sim_disk_new()), .dir = mem_strdup("/wal")};
    w.loop = loop_new(w.env);
    if (script == NULL) {
        return w;
    }
    struct forger f = {.world = &w};
    assert_int_equal(disk_mkdir(w.env->disk, w.dir, 0700, NULL), ERR_OK);
    forge_head(&f);
    wal__put_snapshot(&f.bytes, &f.crc, WAL_ORIGIN, NULL);
    while (*script != '\0') {
        char *end;
        uint64_t first = strtoull(script + 1, &end, 10);
        uint64_t second = strtoull(end + 1, &end, 10);
        forge_word(&f, *script, first, second);
        script = end + (*end == ' ');
    }
    forge_file(&f);
    return w;
}

void wal_sim_fini(struct wal_world *w)
{
    struct disk *disk = w->env->disk;
    wal_close(&w->wal);
    loop_free(&w->loop);
    sim_env_free(&w->env);
    sim_disk_free(&disk);
    mem_free(w->dir);
}

void wal_sim_open(struct wal_world *w, struct wal_position start)
{
    struct wal_contents contents;
    wal_world_open(w, WAL_SMALL, start, &contents);
    wal_contents_fini(&contents);
}

void wal_sim_drain(struct wal_world *w)
{
    while (sim_env_due(w->env) != UINT64_MAX) {
        loop_turn(w->loop, true);
    }
}

uint64_t wal_sim_size(struct wal_world *w, const char *path)
{
    struct file_info info;
    assert_int_equal(disk_stat(w->env->disk, path, &info, NULL), ERR_OK);
    return info.size;
}

struct wal_contents wal_sim_read_durable(struct wal_world *w, struct wal_position start)
{
    struct disk *left = sim_disk_clone(w->env->disk);
    struct wal_contents contents;
    sim_disk_crash(left, SIM_CRASH_LOSE, 1);
    assert_int_equal(wal_read(left, w->dir, start, &contents, NULL), ERR_OK);
    sim_disk_free(&left);
    return contents;
}
