#include "env/posix/posix_steps.h"

#include "base/mem.h"
#include "env/posix/posix.h"

#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define LARGE ((size_t)40 << 20)

static char large_path[512];
static char other_path[512];
static int witness; /* shows the size of the large file, without having it open */
static unsigned write_backs;
static int next_errno;

/* Replaces that of the C library. Like the kernel, it reports an error once. */
int sync_file_range(int fd, off_t offset, off_t count, unsigned flags)
{
    write_backs++;
    errno = next_errno;
    next_errno = 0;
    return errno == 0 ? 0 : -1;
}

static struct file *create_large(void)
{
    const char *dir = test_dir();
    struct file *file = NULL;
    posix_steps_start();
    snprintf(large_path, sizeof(large_path), "%s/large", dir);
    snprintf(other_path, sizeof(other_path), "%s/other", dir);
    assert_int_equal(disk_open(posix_disk(), large_path, FILE_WRITE | FILE_CREATE, &file, NULL),
                     ERR_OK);
    assert_int_equal(file_preallocate(file, LARGE, NULL), ERR_OK);
    witness = open(large_path, O_PATH);
    return file;
}

static void expect_truncated(bool is_expected)
{
    struct stat info;
    struct statfs system;
    posix_steps_finish();
    assert_int_equal(fstat(witness, &info), 0);
    assert_int_equal(fstatfs(witness, &system), 0);
    close(witness);
    if (!is_expected) {
        assert_int_equal(info.st_size, LARGE);
    } else if ((system.f_type == EXT4_SUPER_MAGIC || system.f_type == XFS_SUPER_MAGIC) &&
               system.f_bavail * (uint64_t)system.f_bsize > (uint64_t)2 << 30) {
        assert_int_equal(info.st_size, 8 << 20);
    }
}

TEST(posix_steps, an_unlink_and_a_last_close_free_in_steps)
{
    struct file *file = create_large();
    file_close(&file);
    assert_int_equal(disk_unlink(posix_disk(), large_path, NULL), ERR_OK);
    expect_truncated(true);

    file = create_large();
    assert_int_equal(unlink(large_path), 0);
    file_close(&file);
    expect_truncated(true);
}

/* The witness reaches the file as a bind mount would. */
TEST(posix_steps, a_replaced_file_stays_whole_for_whoever_still_reaches_it)
{
    struct file *file = create_large();
    file_close(&file);
    assert_int_equal(disk_open(posix_disk(), large_path, FILE_READ, &file, NULL), ERR_OK);
    assert_int_equal(disk_write_file(posix_disk(), other_path, SLICE("x"), NULL), ERR_OK);
    assert_int_equal(disk_rename(posix_disk(), other_path, large_path, NULL), ERR_OK);
    file_close(&file);
    snprintf(other_path, sizeof(other_path), "/proc/self/fd/%d", witness);
    assert_int_equal(disk_open(posix_disk(), other_path, FILE_WRITE, &file, NULL), ERR_OK);
    file_close(&file);
    expect_truncated(false);
}

TEST(posix_steps, a_file_that_still_has_a_name_stays_whole)
{
    struct file *file = create_large();
    file_close(&file);
    assert_int_equal(disk_rename(posix_disk(), other_path, large_path, NULL), ERR_NOT_FOUND);
    assert_int_equal(symlink(large_path, other_path), 0);
    assert_int_equal(disk_unlink(posix_disk(), other_path, NULL), ERR_OK);
    assert_int_equal(link(large_path, other_path), 0);
    assert_int_equal(disk_unlink(posix_disk(), large_path, NULL), ERR_OK);
    expect_truncated(false);
}

TEST(posix_steps, a_file_that_is_open_or_mapped_stays_whole)
{
    struct file *file = create_large();
    int reader = open(large_path, O_RDONLY);
    assert_int_equal(disk_unlink(posix_disk(), large_path, NULL), ERR_OK);
    file_close(&file);
    expect_truncated(false);
    close(reader);

    file = create_large();
    reader = open(large_path, O_RDONLY);
    void *map = mmap(NULL, LARGE, PROT_READ, MAP_SHARED, reader, 0);
    close(reader);
    assert_int_equal(disk_unlink(posix_disk(), large_path, NULL), ERR_OK);
    file_close(&file);
    expect_truncated(false);
    assert_int_equal(munmap(map, LARGE), 0);
}

TEST(posix_steps, a_failed_write_back_fails_the_write_and_every_sync)
{
    struct file *file = create_large();
    void *data = mem_array(3, POSIX_WRITE_STEP_BYTES);
    write_backs = 0;
    next_errno = ENOSYS;
    assert_int_equal(file_pwrite(file, data, 3 * POSIX_WRITE_STEP_BYTES, 0, NULL), ERR_OK);
    assert_int_equal(write_backs, 2);
    next_errno = ENOSPC;
    assert_int_equal(file_pwrite(file, data, 1, 0, NULL), ERR_IO);
    assert_int_equal(file_sync(file, NULL), ERR_IO);
    assert_int_equal(file_sync_data(file, NULL), ERR_IO);
    file_close(&file);
    mem_free(data);
    close(witness);
}
