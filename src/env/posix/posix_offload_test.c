/* Scheduling of the I/O threads and their default number. src/net/stream_test.c tests the data path. */
#include "env/posix/posix_offload.h"

#include "base/mem.h"
#include "env/posix/posix_cgroup.h"
#include "env/posix/posix_net.h"

#include "unit.h"

#include <limits.h>
#include <unistd.h>

#define THREADS 3
#define SOCKETS 12

/* A write to this socket returns only when THREADS writes are in progress concurrently. */
struct gated {
    struct sock sock;
    struct sock *inner;
    int other_end;
    struct offload *offload;
};

static atomic_uint arrivals;

static enum err gated_writev(struct sock *sock, const struct iov *iov, size_t count, size_t *n_out)
{
    unsigned goal = (atomic_fetch_add(&arrivals, 1) / THREADS + 1) * THREADS;
    for (mono_ns end = posix__now() + 60 * NS_PER_SEC; atomic_load(&arrivals) < goal; usleep(100)) {
        if (posix__now() > end) {
            return ERR_TIMEOUT;
        }
    }
    return sock_writev(CONTAINER_OF(sock, struct gated, sock)->inner, iov, count, n_out);
}

static struct sock *gated_wrapped(struct sock *sock)
{
    return CONTAINER_OF(sock, struct gated, sock)->inner;
}

static void gated_open(struct gated *gated, struct env *env)
{
    static const struct net_ops ops = {.writev = gated_writev, .wrapped = gated_wrapped};
    static struct net net = {.ops = &ops};
    int fds[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
    struct posix_net *system = CONTAINER_OF(env->net, struct posix_net, net);
    *gated = (struct gated){.sock = {.net = &net},
                            .inner = &posix__sock_new(system, fds[0], AF_UNIX)->sock,
                            .other_end = fds[1]};
    sock_want_read(gated->inner, false);
}

static void gated_close(struct gated *gated)
{
    sock_close(&gated->inner);
    close(gated->other_end);
}

static void ignore_event(void *)
{
}

TEST(posix_offload, any_few_busy_sockets_occupy_all_threads)
{
    static const struct iov byte = {.data = "x", .len = 1};
    struct env *env = posix_env_new();
    struct gated sockets[SOCKETS];
    assert_int_equal(posix_offload_open(env, &(struct offload_options){.threads = THREADS}, NULL),
                     ERR_OK);
    for (size_t i = 0; i < SOCKETS; i++) {
        gated_open(&sockets[i], env);
        sockets[i].offload = offload_start(&sockets[i].sock, ignore_event, NULL);
        assert_non_null(sockets[i].offload);
    }
    /* Round-robin or contiguous assignment would give one thread two of the sockets for some stride. */
    for (size_t stride = 1; stride <= SOCKETS / THREADS; stride++) {
        for (size_t i = 0; i < THREADS; i++) {
            offload_write(sockets[i * stride].offload, &byte, 1, true);
        }
        for (size_t i = 0; i < THREADS; i++) {
            enum err err = ERR_AGAIN;
            size_t len = 0;
            while (!offload_written(sockets[i * stride].offload, true, &err, &len)) {
                env_poll(env, UINT64_MAX);
            }
            assert_int_equal(err, ERR_OK);
            assert_int_equal(len, 1);
        }
    }
    for (size_t i = 0; i < SOCKETS; i++) {
        offload_recall(&sockets[i].offload);
        gated_close(&sockets[i]);
    }
    posix_env_free(&env);
}

TEST(posix_offload, small_transfers_leave_only_a_saturated_loop_that_has_many)
{
    struct env *env = posix_env_new();
    struct posix_env *posix = CONTAINER_OF(env, struct posix_env, env);
    struct gated gated;
    gated_open(&gated, env);
    assert_int_equal(offload_advise(&gated.sock, 1 << 20), OFFLOAD_NO);
    assert_int_equal(posix_offload_open(env, &(struct offload_options){.threads = 1}, NULL),
                     ERR_OK);
    posix->worked_ns = NS_PER_MS;
    posix->waited_ns = NS_PER_MS;
    assert_int_equal(offload_advise(&gated.sock, 300), OFFLOAD_NO);
    assert_int_equal(offload_advise(&gated.sock, 1 << 20), OFFLOAD_IF_MANY);
    posix->waited_ns = 0;
    assert_int_equal(offload_advise(&gated.sock, 300), OFFLOAD_NO); /* The client is alone. */
    enum offload_advice advice = OFFLOAD_NO;
    for (int i = 0; i < 10; i++) {
        advice = offload_advise(&gated.sock, 300);
    }
    assert_int_equal(advice, OFFLOAD_IF_MANY);
    posix->waited_ns = NS_PER_MS;
    assert_int_equal(offload_advise(&gated.sock, 300), OFFLOAD_NO);
    gated_close(&gated);
    posix_env_free(&env);
}

TEST(posix_offload, the_default_number_of_threads_follows_the_cpus)
{
    static const unsigned cases[][2] = {{1, 0}, {2, 0}, {3, 0}, {4, 2}, {6, 3}, {8, 4}, {192, 4}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_int_equal(posix_offload_default_threads(cases[i][0]), cases[i][1]);
    }
}

static void write_below(const char *root, const char *directory, const char *name, const char *text)
{
    char *path = mem_printf("%s%s", root, directory);
    assert_int_equal(disk_mkdir_all(posix_disk(), path, 0700, NULL), ERR_OK);
    mem_free(path);
    path = mem_printf("%s%s/%s", root, directory, name);
    assert_int_equal(disk_write_file(posix_disk(), path, slice_str(text), NULL), ERR_OK);
    mem_free(path);
}

TEST(posix_offload, the_lowest_cgroup_v2_quota_of_all_ancestors_counts)
{
    const char *root = test_dir();
    assert_int_equal(posix_cgroup_cpus(root), UINT_MAX);
    write_below(root, "/proc/self", "cgroup", "0::/pods/etcd\n");
    write_below(root, "/sys/fs/cgroup/pods/etcd", "cpu.max", "max 100000\n");
    assert_int_equal(posix_cgroup_cpus(root), UINT_MAX);
    write_below(root, "/sys/fs/cgroup/pods", "cpu.max", "650000 100000\n");
    assert_int_equal(posix_cgroup_cpus(root), 6);
    write_below(root, "/sys/fs/cgroup/pods/etcd", "cpu.max", "50000 100000\n");
    assert_int_equal(posix_cgroup_cpus(root), 1);
}

TEST(posix_offload, a_cgroup_v1_container_has_its_quota_at_the_top)
{
    const char *root = test_dir();
    write_below(root, "/proc/self", "cgroup",
                "junk\n5:cpuset:/x\n4:cpu,cpuacct:/docker/abc\n0::/\n");
    write_below(root, "/sys/fs/cgroup/cpu", "cpu.cfs_period_us", "100000\n");
    write_below(root, "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "-1\n");
    assert_int_equal(posix_cgroup_cpus(root), UINT_MAX);
    write_below(root, "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "300000\n");
    assert_int_equal(posix_cgroup_cpus(root), 3);
}

TEST(posix_offload, the_lowest_cgroup_v2_memory_limit_of_all_ancestors_counts)
{
    const char *root = test_dir();
    assert_int_equal(posix_cgroup_memory(root), 0);
    write_below(root, "/proc/self", "cgroup", "0::/system.slice/etcd.service\n");
    write_below(root, "/sys/fs/cgroup/system.slice/etcd.service", "memory.max", "max\n");
    write_below(root, "/sys/fs/cgroup/system.slice/etcd.service", "memory.high", "1000\n");
    assert_int_equal(posix_cgroup_memory(root), 0);
    write_below(root, "/sys/fs/cgroup/system.slice", "memory.max", "200000000\n");
    assert_int_equal(posix_cgroup_memory(root), 200000000);
    write_below(root, "/sys/fs/cgroup/system.slice/etcd.service", "memory.max", "100000000\n");
    assert_int_equal(posix_cgroup_memory(root), 100000000);
}

TEST(posix_offload, a_cgroup_v1_container_has_its_memory_limit_at_the_top)
{
    const char *root = test_dir();
    write_below(root, "/proc/self", "cgroup", "4:memory:/docker/a\n3:cpu,cpuacct:/\n0::/\n");
    write_below(root, "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "9223372036854771712\n");
    assert_int_equal(posix_cgroup_memory(root), 0);
    write_below(root, "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "100000000\n");
    assert_int_equal(posix_cgroup_memory(root), 100000000);
}
