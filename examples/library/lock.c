/* Takes a lock, and appends the lines of standard input to a file that checks the fencing token.
 *
 *   cc lock.c $(pkg-config --cflags --libs etcdclient) -o lock
 *   echo hello | ./lock 127.0.0.1:2379 report-lock report.txt */
#include "session.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/file.h>

/* The protected resource. It checks the token and writes in one atomic step. */
static int append_fenced(const char *path, long long token, const char *text,
                         struct etcd_error *error)
{
    FILE *file = fopen(path, "a+");
    if (file == NULL) {
        return fail(error, ETCD_INTERNAL, strerror(errno));
    }
    bool is_ok = flock(fileno(file), LOCK_EX) == 0 && fseek(file, 0, SEEK_SET) == 0;
    bool is_stale = false;
    char *line = NULL;
    size_t size = 0;
    while (is_ok && getline(&line, &size, file) > 0) {
        is_stale = is_stale || strtoll(line, NULL, 10) > token;
    }
    free(line);
    int code = ETCD_OK;
    if (is_stale) {
        code = fail(error, ETCD_ABORTED, "write rejected: the token is stale");
    } else if (!is_ok || ferror(file) || fprintf(file, "%lld %s\n", token, text) < 0 ||
               fflush(file) != 0 || fsync(fileno(file)) != 0) {
        code = fail(error, ETCD_INTERNAL, strerror(errno));
    }
    fclose(file);
    return code;
}

/* docs:begin */
/* The work of with_session(). */
static int write_locked(struct etcd_client *client, struct etcd_session *session, char **args,
                        struct etcd_error *error)
{
    (void)client;
    const char *name = args[0];
    const char *path = args[1];
    struct etcd_claim *lock = NULL;
    int code;
    do {
        code = etcd_lock(session, etcd_str(name), 0, &lock, error);
    } while (should_retry(code, error));
    if (code != ETCD_OK) {
        return code;
    }
    long long token = etcd_claim_revision(lock);
    printf("locked with token %lld\n", token);
    char text[1024];
    while (code == ETCD_OK && fgets(text, sizeof(text), stdin) != NULL) {
        text[strcspn(text, "\n")] = '\0';
        code = append_fenced(path, token, text, error);
        if (code == ETCD_OK) {
            puts("written");
        }
    }
    etcd_release(&lock, NULL);
    return code;
}
/* docs:end */

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: lock ENDPOINTS LOCK FILE\n");
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    struct etcd_client *client = NULL;
    struct etcd_error error;
    int code = open_client(argv[1], &client, &error);
    if (code == ETCD_OK) {
        code = with_session(client, write_locked, argv + 2, &error);
    }
    return finish(&client, code, &error);
}
