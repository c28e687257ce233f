/* What hiredis costs its program, for the comparison of bench/bench-library: hiredis PORT MODE COUNT, as
 * library.c beside it. */
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>

#define UNDER_WAY 1000

static double cpu_us(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1e6 +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

static void take(redisContext *redis)
{
    redisReply *reply = NULL;
    if (redisGetReply(redis, (void **)&reply) != REDIS_OK || reply->type != REDIS_REPLY_STRING) {
        exit(1);
    }
    freeReplyObject(reply);
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: hiredis PORT waiting|async COUNT\n");
        return 2;
    }
    int count = atoi(argv[3]);
    int batch = argv[2][0] == 'w' ? 1 : UNDER_WAY;
    redisContext *redis = redisConnect("127.0.0.1", atoi(argv[1]));
    if (redis == NULL || redis->err != 0) {
        return 1;
    }
    freeReplyObject(redisCommand(redis, "SET bench value"));
    double before = cpu_us();
    for (int i = 0; i < count; i += batch) {
        for (int j = 0; j < batch; j++) {
            redisAppendCommand(redis, "GET %s", "bench");
        }
        for (int j = 0; j < batch; j++) {
            take(redis);
        }
    }
    printf("%.2f\n", (cpu_us() - before) / count);
    redisFree(redis);
    return 0;
}
