/* Maps of simulated files. A map is a copy of the page cache that follows every change to it,
 * flipped bits included. */
#include "sim/env/sim_priv.h"

#include "base/mem.h"

/* Larger maps are refused, as under RLIMIT_AS. */
#define MAP_LEN_MAX ((uint64_t)256 << 20)

struct sim_map {
    struct sim_map *next;
    const struct file *file;
    const struct sim_inode *inode;
    uint64_t len;
    uint8_t *bytes;
};

void sim_disk_allow_maps(struct disk *disk)
{
    sim_disk_of(disk)->allows_maps = true;
}

static void map_fill(const struct sim_map *map, uint64_t offset, uint64_t len)
{
    const struct sim_image *image = &map->inode->now;
    uint64_t end = offset + len < map->len ? offset + len : map->len;
    end = end < image->size ? end : image->size;
    if (offset < end) {
        sim_image_read(image, map->bytes + offset, end - offset, offset);
    }
}

/* Holes are skipped: a new map is zero there, and most of a database file is allocated ahead. */
FALLIBLE sim__map_open(const struct file *file, const struct sim_inode *inode, uint64_t len,
                       const uint8_t **out)
{
    struct sim_disk *disk = sim_disk_of(file->disk);
    if (len > MAP_LEN_MAX) {
        return ERR_TOO_LARGE;
    }
    struct sim_map *map = NEW(struct sim_map);
    *map = (struct sim_map){
        .next = disk->maps, .file = file, .inode = inode, .len = len, .bytes = mem_zalloc(len)};
    disk->maps = map;
    for (size_t i = 0; i < inode->now.page_count; i++) {
        if (inode->now.pages[i] != NULL) {
            map_fill(map, i * SIM_PAGE, SIM_PAGE);
        }
    }
    *out = map->bytes;
    return ERR_OK;
}

void sim__maps_update(const struct sim_disk *disk, const struct sim_inode *inode, uint64_t offset,
                      uint64_t len)
{
    for (const struct sim_map *map = disk->maps; map != NULL; map = map->next) {
        if (map->inode == inode) {
            map_fill(map, offset, len);
        }
    }
}

void sim__maps_close(const struct file *file, const uint8_t *base)
{
    struct sim_map **link = &sim_disk_of(file->disk)->maps;
    while (*link != NULL) {
        struct sim_map *map = *link;
        if (map->file != file || (base != NULL && map->bytes != base)) {
            link = &map->next;
            continue;
        }
        *link = map->next;
        mem_free(map->bytes);
        mem_free(map);
    }
}
