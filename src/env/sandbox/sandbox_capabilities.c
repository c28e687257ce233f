/* Drops the capabilities that the configuration does not need. Source: capabilities(7). */
#include "env/sandbox/sandbox_priv.h"

#include <errno.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#define CAP_BIT(capability) ((uint64_t)1 << (capability))

struct capabilities {
    uint64_t effective;
    uint64_t permitted;
    uint64_t inheritable;
};

static const struct {
    int number;
    const char *name;
} keepable[] = {
    {CAP_CHOWN, "CAP_CHOWN"},
    {CAP_DAC_OVERRIDE, "CAP_DAC_OVERRIDE"},
    {CAP_DAC_READ_SEARCH, "CAP_DAC_READ_SEARCH"},
    {CAP_FOWNER, "CAP_FOWNER"},
    {CAP_NET_BIND_SERVICE, "CAP_NET_BIND_SERVICE"},
    {CAP_IPC_LOCK, "CAP_IPC_LOCK"},
};

static FALLIBLE get_capabilities(struct capabilities *out, struct errbuf *why)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[2] = {{0}};
    if (syscall(SYS_capget, &header, data) != 0) {
        return errf(why, ERR_IO, "capget: %s", strerror(errno));
    }
    out->effective = data[0].effective | (uint64_t)data[1].effective << 32;
    out->permitted = data[0].permitted | (uint64_t)data[1].permitted << 32;
    out->inheritable = data[0].inheritable | (uint64_t)data[1].inheritable << 32;
    return ERR_OK;
}

/* Clearing the inheritable set clears the ambient set, too. */
static FALLIBLE set_capabilities(uint64_t effective, uint64_t permitted, struct errbuf *why)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[2] = {
        {.effective = (uint32_t)effective, .permitted = (uint32_t)permitted},
        {.effective = (uint32_t)(effective >> 32), .permitted = (uint32_t)(permitted >> 32)},
    };
    if (syscall(SYS_capset, &header, data) != 0) {
        return errf(why, ERR_IO, "capset: %s", strerror(errno));
    }
    return ERR_OK;
}

static unsigned long first_unprivileged_port(void)
{
    char text[16] = "1024";
    FILE *file = fopen("/proc/sys/net/ipv4/ip_unprivileged_port_start", "re");
    if (file != NULL) {
        (void)!fgets(text, sizeof(text), file);
        fclose(file);
    }
    return strtoul(text, NULL, 10);
}

/* Returns the capabilities among `held` that the configuration may need. The files' current owners and modes are
 * ignored, because they may change, and a dropped capability cannot be regained. Landlock confines writing whatever
 * the capabilities are. */
static uint64_t needed_capabilities(const struct sandbox *sandbox, uint64_t held)
{
    uint64_t needed = 0;
    if (sandbox->writes_files) {
        needed |= CAP_BIT(CAP_DAC_OVERRIDE) | CAP_BIT(CAP_FOWNER);
    }
    if (sandbox->has_logs) {
        needed |= CAP_BIT(CAP_CHOWN); /* A new log file gets the owner of the rotated one. */
    }
    if ((sandbox->needs & SANDBOX_DIALS_UNIX_SOCKETS) != 0) {
        needed |= CAP_BIT(CAP_DAC_OVERRIDE);
    }
    if (sandbox->reads_files) {
        /* Prefer CAP_DAC_READ_SEARCH; container runtimes grant only the wider CAP_DAC_OVERRIDE. */
        bool has_narrow = (held & CAP_BIT(CAP_DAC_READ_SEARCH)) != 0;
        needed |= CAP_BIT(has_narrow ? CAP_DAC_READ_SEARCH : CAP_DAC_OVERRIDE);
    }
    if (sandbox->lowest_port < first_unprivileged_port()) {
        needed |= CAP_BIT(CAP_NET_BIND_SERVICE);
    }
    if ((sandbox->needs & SANDBOX_LOCKS_MEMORY) != 0) {
        needed |= CAP_BIT(CAP_IPC_LOCK);
    }
    return needed & held;
}

/* The bounding set is left alone: with no_new_privs, not even a new program could gain a capability. */
FALLIBLE sandbox__drop_capabilities(const struct sandbox *sandbox, struct errbuf *why)
{
    struct capabilities held = {0};
    TRY(get_capabilities(&held, why));
    if ((held.permitted | held.inheritable) == 0) {
        return ERR_OK;
    }
    TRY(sandbox__check_traced_path(sandbox, why));
    uint64_t needed = needed_capabilities(sandbox, held.effective);
    return set_capabilities(needed, needed, why);
}

const char *sandbox__capability_names(struct arena *arena)
{
    struct capabilities held = {0};
    const char *names = "";
    if (get_capabilities(&held, NULL) != ERR_OK) {
        return "unknown";
    }
    for (size_t i = 0; i < ARRAY_LEN(keepable); i++) {
        if ((held.permitted & CAP_BIT(keepable[i].number)) != 0) {
            names =
                arena_printf(arena, "%s%s%s", names, names[0] == 0 ? "" : ",", keepable[i].name);
        }
    }
    return names;
}
