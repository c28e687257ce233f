/* Resolves code addresses to function names for the profiler.
 *
 * /proc/self/maps lists the mapped ELF files. A file's .symtab section names all its functions; a stripped file has
 * only .dynsym, with the exported ones. A file is read on the first look-up of an address in it. Every offset is
 * bounds-checked, because the file may have been replaced since the process started. */
#include "env/posix/posix_priv.h"

#include "base/mem.h"

#include <elf.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define MAPPINGS_MAX 256
#define THREAD_NAMES_MAX 256
#define THREAD_NAME_CAP 32

struct symbol {
    uint64_t start; /* virtual address in the ELF file */
    uint64_t end;
    const char *name; /* points into object.data */
};

/* One executable mapping, with the symbols of its ELF file. */
struct object {
    struct profile_mapping mapping;
    char *path;
    const uint8_t *data; /* the mapped file; NULL: not read yet, or unreadable */
    size_t len;
    bool is_read;
    struct symbol *symbols; /* sorted by start */
    size_t count;
};

struct thread_name {
    uint64_t thread;
    char name[THREAD_NAME_CAP];
};

struct profile_names {
    struct object objects[MAPPINGS_MAX];
    size_t count;
    struct thread_name threads[THREAD_NAMES_MAX];
    size_t thread_count;
};

/* ---- a file ---------------------------------------------------------------------------------- */

/* Returns the `len` bytes at `offset`, or NULL if they extend past the end of the file. */
static const void *bytes_at(const struct object *object, uint64_t offset, uint64_t len)
{
    return offset <= object->len && len <= object->len - offset ? object->data + offset : NULL;
}

/* Like bytes_at(), for an array of ELF structures. Also returns NULL if the offset is misaligned. */
static const void *array_at(const struct object *object, uint64_t offset, uint64_t count,
                            size_t size)
{
    return offset % sizeof(uint64_t) == 0 ? bytes_at(object, offset, count * size) : NULL;
}

static void map_file(struct object *object)
{
    struct stat info;
    int file = open(object->path, O_RDONLY | O_CLOEXEC);
    object->is_read = true;
    if (file < 0) {
        return;
    }
    if (fstat(file, &info) == 0 && info.st_size > (off_t)sizeof(Elf64_Ehdr)) {
        void *map = mmap(NULL, (size_t)info.st_size, PROT_READ, MAP_PRIVATE, file, 0);
        if (map != MAP_FAILED) {
            object->data = map;
            object->len = (size_t)info.st_size;
        }
    }
    close(file);
}

static int by_start(const void *a, const void *b)
{
    const struct symbol *first = a;
    const struct symbol *second = b;
    return THREE_WAY(first->start, second->start);
}

/* Loads the function symbols of one symbol table; `names` is its string table. */
static void read_table(struct object *object, const Elf64_Shdr *section, const Elf64_Shdr *names)
{
    size_t count = (size_t)(section->sh_size / sizeof(Elf64_Sym));
    const Elf64_Sym *symbols = array_at(object, section->sh_offset, count, sizeof(*symbols));
    const char *strings = bytes_at(object, names->sh_offset, names->sh_size);
    if (symbols == NULL || strings == NULL || names->sh_size == 0 ||
        strings[names->sh_size - 1] != 0) {
        return;
    }
    object->symbols = mem_array(count + 1, sizeof(object->symbols[0]));
    for (size_t i = 0; i < count; i++) {
        const Elf64_Sym *symbol = &symbols[i];
        if (ELF64_ST_TYPE(symbol->st_info) == STT_FUNC && symbol->st_value != 0 &&
            symbol->st_name < names->sh_size) {
            object->symbols[object->count++] = (struct symbol){
                .start = symbol->st_value,
                .end = symbol->st_value + symbol->st_size,
                .name = strings + symbol->st_name,
            };
        }
    }
    qsort(object->symbols, object->count, sizeof(object->symbols[0]), by_start);
}

/* Maps the file, and loads .symtab, or .dynsym if there is no .symtab. */
static void read_symbols(struct object *object)
{
    static const uint32_t wanted[] = {SHT_SYMTAB, SHT_DYNSYM};
    map_file(object);
    const Elf64_Ehdr *head = object->data == NULL ? NULL : array_at(object, 0, 1, sizeof(*head));
    if (head == NULL || memcmp(head->e_ident, ELFMAG, SELFMAG) != 0 ||
        head->e_ident[EI_CLASS] != ELFCLASS64) {
        return;
    }
    const Elf64_Shdr *sections = array_at(object, head->e_shoff, head->e_shnum, sizeof(*sections));
    for (size_t i = 0; sections != NULL && i < ARRAY_LEN(wanted) && object->count == 0; i++) {
        for (uint32_t j = 0; j < head->e_shnum; j++) {
            if (sections[j].sh_type == wanted[i] && sections[j].sh_link < head->e_shnum &&
                object->symbols == NULL) {
                read_table(object, &sections[j], &sections[sections[j].sh_link]);
            }
        }
    }
}

/* Converts a run-time address to the ELF virtual address that symbols use. Returns UINT64_MAX if no loaded segment
 * contains it. */
static uint64_t address_in_file(const struct object *object, uint64_t address)
{
    uint64_t offset = address - object->mapping.start + object->mapping.offset;
    const Elf64_Ehdr *head = (const void *)object->data;
    const Elf64_Phdr *segments = array_at(object, head->e_phoff, head->e_phnum, sizeof(*segments));
    for (uint32_t i = 0; segments != NULL && i < head->e_phnum; i++) {
        const Elf64_Phdr *segment = &segments[i];
        if (segment->p_type == PT_LOAD && offset >= segment->p_offset &&
            offset - segment->p_offset < segment->p_filesz) {
            return offset - segment->p_offset + segment->p_vaddr;
        }
    }
    return UINT64_MAX;
}

/* ---- the process ----------------------------------------------------------------------------- */

/* Lists the executable mappings of files. A line is "START-END PERMISSIONS OFFSET DEVICE INODE PATH". */
static void read_mappings(struct profile_names *names)
{
    FILE *in = fopen("/proc/self/maps", "re");
    char line[4352];
    while (in != NULL && fgets(line, sizeof(line), in) != NULL && names->count < MAPPINGS_MAX) {
        char permissions[8];
        int path_offset = 0;
        struct profile_mapping mapping = {0};
        line[strcspn(line, "\n")] = 0;
        /* NOLINTNEXTLINE(bugprone-unchecked-string-to-number-conversion): the kernel wrote the text. */
        if (sscanf(line, "%" SCNx64 "-%" SCNx64 " %7s %" SCNx64 " %*s %*s %n", &mapping.start,
                   &mapping.end, permissions, &mapping.offset, &path_offset) < 4 ||
            permissions[2] != 'x' || path_offset == 0 || line[path_offset] != '/') {
            continue;
        }
        struct object *object = &names->objects[names->count++];
        object->path = mem_dup(line + path_offset, strlen(line + path_offset) + 1);
        object->mapping = mapping;
        object->mapping.path = object->path;
    }
    if (in != NULL) {
        fclose(in);
    }
}

struct profile_names *posix_symbols_open(void)
{
    struct profile_names *names = NEW(struct profile_names);
    read_mappings(names);
    return names;
}

void posix_symbols_close(struct profile_names **names)
{
    if (*names == NULL) {
        return;
    }
    for (size_t i = 0; i < (*names)->count; i++) {
        struct object *object = &(*names)->objects[i];
        if (object->data != NULL) {
            munmap((void *)(uintptr_t)object->data, object->len);
        }
        mem_free(object->symbols);
        mem_free(object->path);
    }
    mem_free(*names);
    *names = NULL;
}

static const char *name_at(const struct object *object, uint64_t address)
{
    size_t low = 0;
    size_t high = object->count;
    while (low < high) { /* find the first symbol that starts after the address */
        size_t middle = low + (high - low) / 2;
        if (object->symbols[middle].start <= address) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == 0) {
        return NULL;
    }
    const struct symbol *symbol = &object->symbols[low - 1];
    /* A function written in assembly may have no size; it then extends to the next symbol. */
    return address < symbol->end || symbol->end == symbol->start ? symbol->name : NULL;
}

const char *posix_symbols_function(struct profile_names *names, uint64_t address)
{
    for (size_t i = 0; i < names->count; i++) {
        struct object *object = &names->objects[i];
        if (address < object->mapping.start || address >= object->mapping.end) {
            continue;
        }
        if (!object->is_read) {
            read_symbols(object);
        }
        return object->count == 0 ? NULL : name_at(object, address_in_file(object, address));
    }
    return NULL;
}

const char *posix_symbols_thread(struct profile_names *names, uint64_t thread)
{
    char path[64];
    for (size_t i = 0; i < names->thread_count; i++) {
        if (names->threads[i].thread == thread) {
            return names->threads[i].name;
        }
    }
    if (names->thread_count == THREAD_NAMES_MAX) {
        return "";
    }
    struct thread_name *added = &names->threads[names->thread_count++];
    added->thread = thread;
    snprintf(path, sizeof(path), "/proc/self/task/%" PRIu64 "/comm", thread);
    FILE *in = fopen(path, "re");
    if (in != NULL) {
        if (fgets(added->name, sizeof(added->name), in) != NULL) {
            added->name[strcspn(added->name, "\n")] = 0;
        }
        fclose(in);
    }
    return added->name;
}

const struct profile_mapping *posix_symbols_mapping(const struct profile_names *names, size_t index)
{
    return index < names->count ? &names->objects[index].mapping : NULL;
}
