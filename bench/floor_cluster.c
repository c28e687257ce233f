/* The least CPU time that three members need for the everyday load of bench/bench-kubernetes.
 *
 *   floor_cluster DIRECTORY SECONDS RATE
 *
 * Three single-threaded processes exchange the messages that Raft and the API require, over loopback and with
 * AES-128-GCM, and sync each update to a preallocated file. They parse nothing, and have no database. The parent is
 * the client, and its time does not count. A request goes to each member in turn, which is its origin:
 *
 *   read     client > origin > leader > origin > client; the leader's own reads take a round of heartbeats
 *   update   client > origin > leader > followers > leader > followers; each member then sends an event
 *
 * It prints the members' CPU time per read and update in microseconds, and their idle time in ms per second. */
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/evp.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { LEADER = 0, MEMBERS = 3, CLIENT = MEMBERS, HOSTS };
enum { CONTROL_BYTES = 64, LEASE_BYTES = 500, POD_BYTES = 6144, TAG = 16, HEARTBEAT_MS = 100 };
enum kind {
    READ,
    INDEX,
    INDEX_REPLY,
    BEAT,
    BEAT_REPLY,
    UPDATE,
    APPEND,
    APPEND_REPLY,
    COMMIT,
    DONE
};

struct head {
    enum kind kind;
    int value_bytes;
    int len; /* of the encrypted body */
};

static int links[HOSTS][HOSTS]; /* [a][b] is a's end of its connection to b. */
static int self;
static int wal;
static EVP_CIPHER_CTX *cipher;
static unsigned char plain[2 * POD_BYTES + CONTROL_BYTES];
static struct {
    struct head head;
    unsigned char body[sizeof(plain) + TAG];
} message;

static void check(bool is_ok, const char *what)
{
    if (!is_ok) {
        perror(what);
        exit(1);
    }
}

static double seconds_of(clockid_t clock)
{
    struct timespec now;
    check(clock_gettime(clock, &now) == 0, "clock_gettime");
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Decrypting costs the same as encrypting, so both directions encrypt. */
static void encrypt_body(int len)
{
    static const unsigned char nonce[12];
    int done = 0;
    check(EVP_EncryptInit_ex(cipher, NULL, NULL, NULL, nonce) == 1 &&
              EVP_EncryptUpdate(cipher, message.body, &done, plain, len) == 1 &&
              EVP_EncryptFinal_ex(cipher, message.body + len, &done) == 1,
          "encrypt");
}

static void post(int to, enum kind kind, struct head head, int values)
{
    head.kind = kind;
    head.len = CONTROL_BYTES + values * head.value_bytes;
    message.head = head;
    encrypt_body(head.len);
    ssize_t len = (ssize_t)sizeof(head) + head.len;
    check(send(links[self][to], &message, (size_t)len, 0) == len, "send");
}

static void post_to_followers(enum kind kind, struct head head, int values)
{
    post(1, kind, head, values);
    post(2, kind, head, values);
}

static void store(struct head head)
{
    check(write(wal, plain, (size_t)head.value_bytes) == head.value_bytes && fdatasync(wal) == 0,
          "append");
}

/* The leader acts on the responses of follower 1. An event has two values, and carries the origin's response. */
static void handle(int from, struct head head)
{
    bool is_decisive = from == 1;
    if (head.kind == READ && self == LEADER) {
        post_to_followers(BEAT, head, 0);
    } else if (head.kind == READ) {
        post(LEADER, INDEX, head, 0);
    } else if (head.kind == INDEX || head.kind == BEAT) {
        post(from, head.kind == INDEX ? INDEX_REPLY : BEAT_REPLY, head, 0);
    } else if (head.kind == INDEX_REPLY ||
               (head.kind == BEAT_REPLY && is_decisive && head.value_bytes > 0)) {
        post(CLIENT, INDEX_REPLY, head, 1);
    } else if (head.kind == UPDATE && self != LEADER) {
        post(LEADER, UPDATE, head, 1);
    } else if (head.kind == UPDATE) {
        post_to_followers(APPEND, head, 1);
        store(head);
    } else if (head.kind == APPEND) {
        store(head);
        post(LEADER, APPEND_REPLY, head, 0);
    } else if (head.kind == APPEND_REPLY && is_decisive) {
        post_to_followers(COMMIT, head, 0);
        post(CLIENT, DONE, head, 2);
    } else if (head.kind == COMMIT) {
        post(CLIENT, DONE, head, 2);
    }
}

/* Takes one message with one system call, unless it is followed by another or arrives in pieces. */
static void receive(int from)
{
    static union {
        struct head head;
        unsigned char bytes[16 * sizeof(message)];
    } inputs[HOSTS];
    static size_t lens[HOSTS];
    unsigned char *bytes = inputs[from].bytes;
    ssize_t got = recv(links[self][from], bytes + lens[from], sizeof(inputs[0]) - lens[from], 0);
    check(got > 0, "receive");
    lens[from] += (size_t)got;
    for (;;) {
        struct head head = inputs[from].head;
        size_t len = sizeof(head) + (size_t)head.len;
        if (lens[from] < sizeof(head) || lens[from] < len) {
            return;
        }
        lens[from] -= len;
        for (size_t i = 0; i < lens[from]; i++) {
            bytes[i] = bytes[len + i];
        }
        encrypt_body(head.len);
        if (self != CLIENT) {
            handle(from, head);
        } else if (head.kind == INDEX_REPLY) {
            post(from, UPDATE, head, 1);
        }
    }
}

static void serve_until(double end)
{
    struct pollfd waits[HOSTS];
    for (int host = 0; host < HOSTS; host++) {
        waits[host] =
            (struct pollfd){.fd = host == self ? -1 : links[self][host], .events = POLLIN};
    }
    double left = 0;
    while ((left = end - seconds_of(CLOCK_MONOTONIC)) > 0) {
        check(poll(waits, HOSTS, 1 + (int)(left * 1e3)) >= 0, "poll");
        for (int host = 0; host < HOSTS; host++) {
            if (waits[host].revents != 0) {
                receive(host);
            }
        }
    }
}

/* Like Raft, every member has a timer for each heartbeat interval. The timers are not in phase. */
static void run_member(void)
{
    const char name[] = {(char)('0' + self), 0};
    wal = open(name, O_WRONLY | O_CREAT | O_EXCL, 0600);
    check(wal >= 0 && unlink(name) == 0 && posix_fallocate(wal, 0, 64 << 20) == 0, "create");
    double tick = seconds_of(CLOCK_MONOTONIC) + self * HEARTBEAT_MS / 1e3 / MEMBERS;
    for (;;) {
        tick += HEARTBEAT_MS / 1e3;
        serve_until(tick);
        if (self == LEADER) {
            post_to_followers(BEAT, (struct head){0}, 0);
        }
    }
}

static void connect_hosts(int a, int b)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    int on = 1;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    links[a][b] = socket(AF_INET, SOCK_STREAM, 0);
    check(listener >= 0 && links[a][b] >= 0 &&
              bind(listener, (struct sockaddr *)&address, len) == 0 && listen(listener, 1) == 0 &&
              getsockname(listener, (struct sockaddr *)&address, &len) == 0 &&
              connect(links[a][b], (struct sockaddr *)&address, len) == 0,
          "connect");
    links[b][a] = accept(listener, NULL, NULL);
    check(links[b][a] >= 0 && close(listener) == 0 &&
              setsockopt(links[a][b], IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0 &&
              setsockopt(links[b][a], IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0,
          "accept");
}

static double cpu_seconds(const pid_t *members)
{
    double total = 0;
    for (int i = 0; i < MEMBERS; i++) {
        clockid_t clock = 0;
        check(clock_getcpuclockid(members[i], &clock) == 0, "clock_getcpuclockid");
        total += seconds_of(clock);
    }
    return total;
}

static void run_client(const pid_t *members, double seconds, double rate)
{
    int count = 1 + (int)(seconds * rate);
    serve_until(seconds_of(CLOCK_MONOTONIC) + 0.2); /* The members create their files. */
    double began = seconds_of(CLOCK_MONOTONIC);
    double before = cpu_seconds(members);
    for (int i = 0; i < count; i++) {
        post(i % MEMBERS, READ, (struct head){.value_bytes = i % 4 == 0 ? POD_BYTES : LEASE_BYTES},
             0);
        serve_until(began + (i + 1) / rate);
    }
    serve_until(seconds_of(CLOCK_MONOTONIC) + 0.1);
    double loaded = cpu_seconds(members);
    serve_until(seconds_of(CLOCK_MONOTONIC) + seconds / 3);
    printf("%.1f %.3f\n", (loaded - before) * 1e6 / count,
           (cpu_seconds(members) - loaded) * 3e3 / seconds);
}

int main(int argc, char **argv)
{
    static const unsigned char key[16];
    pid_t members[MEMBERS];
    if (argc != 4 || strtod(argv[2], NULL) <= 0 || strtod(argv[3], NULL) <= 0) {
        fputs("usage: floor_cluster DIRECTORY SECONDS RATE\n", stderr);
        return 2;
    }
    cipher = EVP_CIPHER_CTX_new();
    check(cipher != NULL && EVP_EncryptInit_ex(cipher, EVP_aes_128_gcm(), NULL, key, NULL) == 1,
          "AES-128-GCM");
    check(chdir(argv[1]) == 0, argv[1]);
    for (int a = 0; a < HOSTS; a++) {
        for (int b = 0; b < a; b++) {
            connect_hosts(a, b);
        }
    }
    for (self = 0; self < MEMBERS; self++) {
        members[self] = fork();
        check(members[self] >= 0, "fork");
        if (members[self] == 0) {
            check(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0,
                  "prctl"); /* A member exits with the client. */
            run_member();
        }
    }
    run_client(members, strtod(argv[2], NULL), strtod(argv[3], NULL));
    return 0;
}
