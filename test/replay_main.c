/* Runs a fuzz target over its corpus (tar files, folders, single files) and prints one TAP line.
 * Twin of libFuzzer's main for builds without it. A crash or a failed property aborts the program,
 * naming the file. */
#include <dirent.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Runs the target on a copy of exactly that size, so that a sanitizer sees a read past the end. */
static void replay(const char *path, const char *name, const uint8_t *input, size_t len)
{
    uint8_t *data = malloc(len == 0 ? 1 : len);
    memcpy(data, input, len);
    fprintf(stderr, "# %s %s (%zu bytes)\n", path, name, len);
    LLVMFuzzerTestOneInput(data, len);
    free(data);
}

/* Inputs that the fuzzer has generated are named by their SHA-1. CORPUS_STRIDE=N keeps one in N. */
static bool is_left_out(const char *name)
{
    const char *text = getenv("CORPUS_STRIDE");
    unsigned long stride = text == NULL ? 1 : strtoul(text, NULL, 10);
    return stride > 1 && strspn(name, "0123456789abcdef") == 40 &&
           strtoul(name + 32, NULL, 16) % stride != 0;
}

/* The members of a tar file (POSIX.1-1988 ustar, regular files): a header of 512 bytes with the
 * name at 0 and the size in octal at 124, then the bytes, filled up to a multiple of 512. Returns
 * how many. */
static size_t replay_tar(const char *path, const uint8_t *tar, size_t len)
{
    size_t count = 0;
    size_t at = 0;
    while (at + 512 <= len && tar[at] != 0) {
        char name[101] = {0};
        char size_text[13] = {0};
        memcpy(name, tar + at, 100);
        memcpy(size_text, tar + at + 124, 12);
        size_t size = strtoul(size_text, NULL, 8);
        at += 512;
        if (size > len - at) {
            fprintf(stderr, "%s: %s is cut off\n", path, name);
            exit(1);
        }
        if (!is_left_out(name)) {
            replay(path, name, tar + at, size);
            count++;
        }
        at += (size + 511) / 512 * 512;
    }
    return count;
}

static size_t replay_file(const char *path)
{
    FILE *in = fopen(path, "rb");
    if (in == NULL) {
        perror(path);
        exit(1);
    }
    uint8_t *data = NULL;
    size_t len = 0;
    for (;;) {
        data = realloc(data, len + 65536);
        size_t got = fread(data + len, 1, 65536, in);
        len += got;
        if (got == 0) {
            break;
        }
    }
    fclose(in);
    size_t count = 1;
    const char *ending = strrchr(path, '.');
    if (ending != NULL && strcmp(ending, ".tar") == 0) {
        count = replay_tar(path, data, len);
    } else {
        replay(path, "", data, len);
    }
    free(data);
    return count;
}

int main(int argc, char **argv)
{
    size_t count = 0;
    for (int i = 1; i < argc; i++) {
        DIR *dir = opendir(argv[i]);
        if (dir == NULL) {
            count += replay_file(argv[i]);
            continue;
        }
        for (struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
            char path[4096];
            if (entry->d_name[0] == '.') {
                continue;
            }
            snprintf(path, sizeof(path), "%s/%s", argv[i], entry->d_name);
            count += replay_file(path);
        }
        closedir(dir);
    }
    /* An empty or missing corpus is a hole in the suite, not a pass. */
    printf("1..1\n%s 1 - %zu inputs replayed\n", count > 0 ? "ok" : "not ok", count);
    return count > 0 ? 0 : 1;
}
