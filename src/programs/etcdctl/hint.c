/* Hints for users who type a command or a flag of the v2 API. */
#include "programs/etcdctl/commands.h"

#define HINT(here)                                                                                 \
    "This belongs to the v2 API: set ETCDCTL_API=2 to use it. The v3 equivalent is: " here

const char *ctl__hint(const char *word)
{
    static const struct {
        const char *word;
        const char *text;
    } hints[] = {
        {"cluster-health", HINT("etcdctl endpoint health")},
        {"exec-watch", HINT("etcdctl watch KEY -- PROGRAM")},
        {"ls", HINT("etcdctl get PREFIX --prefix --keys-only")},
        {"mk", HINT("etcdctl put")},
        {"mkdir", HINT("not needed, because v3 keys have no directories")},
        {"rm", HINT("etcdctl del")},
        {"rmdir", HINT("etcdctl del PREFIX --prefix")},
        {"set", HINT("etcdctl put")},
        {"setdir", HINT("not needed, because v3 keys have no directories")},
        {"update", HINT("etcdctl put")},
        {"updatedir", HINT("not needed, because v3 keys have no directories")},
        {"-C", HINT("--endpoints")},
        {"-backup-dir", HINT("etcdctl snapshot save")},
        {"-ca-file", HINT("--cacert")},
        {"-cert-file", HINT("--cert")},
        {"-data-dir", HINT("etcdctl snapshot save")},
        {"-endpoint", HINT("--endpoints")},
        {"-key-file", HINT("--key")},
        {"-no-sync", HINT("not needed, because --endpoints are never replaced")},
        {"-o", HINT("--write-out")},
        {"-output", HINT("--write-out")},
        {"-path", HINT("etcdctl role grant-permission ROLE read KEY")},
        {"-peers", HINT("--endpoints")},
        {"-recursive", HINT("--prefix")},
        {"-roles", HINT("etcdctl user grant-role USER ROLE")},
        {"-timeout", HINT("--command-timeout")},
        {"-total-timeout", HINT("--command-timeout")},
        {"-u", HINT("--user")},
        {"-username", HINT("--user")},
    };
    word += word[0] == '-' && word[1] == '-';
    size_t len = strcspn(word, "=");
    for (size_t i = 0; i < ARRAY_LEN(hints); i++) {
        if (strlen(hints[i].word) == len && strncmp(hints[i].word, word, len) == 0) {
            return hints[i].text;
        }
    }
    return NULL;
}
