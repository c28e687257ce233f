/* The least CPU time that a server needs to move the bytes of a request, for bench/bench-kubernetes.
 *
 *   floor DIRECTORY COUNT BYTES_IN BYTES_OUT BYTES_TO_DISK BYTES_FROM_FILE
 *
 * It receives and decrypts, encrypts and sends, and appends to a file, all on one thread and without looking at
 * the bytes. Records have TLS's size and cipher, AES-128-GCM. Two child processes are the other ends of the
 * loopback connections, and their time does not count. It prints the CPU time per request in microseconds.
 *
 * A second number adds the time to copy BYTES_OUT from a random leaf of a mapped file, and to checksum its blocks.
 * A leaf has two such rows in BYTES_FROM_FILE. That is the floor of a server that verifies what it sends. */
#include <arpa/inet.h>
#include <fcntl.h>
#include <isa-l/crc.h>
#include <openssl/evp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define RECORD 16384
#define TAG 16
#define RECORDS 16
#define TRANSFER (RECORDS * RECORD)
#define SYNC_BYTES (1 << 20)
#define BLOCK 4096
#define LEAF_HEAD 64

static unsigned char plain[SYNC_BYTES];
static unsigned char sealed[RECORDS][RECORD + TAG];
static const unsigned char key[16];
static const unsigned char nonce[12];

static void check(bool is_ok, const char *what)
{
    if (!is_ok) {
        perror(what);
        exit(1);
    }
}

static void seal_records(EVP_CIPHER_CTX *cipher)
{
    for (size_t i = 0; i < RECORDS; i++) {
        int len = 0;
        check(EVP_EncryptInit_ex(cipher, NULL, NULL, NULL, nonce) == 1 &&
                  EVP_EncryptUpdate(cipher, sealed[i], &len, plain + i * RECORD, RECORD) == 1 &&
                  EVP_EncryptFinal_ex(cipher, sealed[i] + RECORD, &len) == 1 &&
                  EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG, sealed[i] + RECORD) == 1,
              "encrypt");
    }
}

static void open_records(EVP_CIPHER_CTX *cipher)
{
    for (size_t i = 0; i < RECORDS; i++) {
        int len = 0;
        check(EVP_DecryptInit_ex(cipher, NULL, NULL, NULL, nonce) == 1 &&
                  EVP_DecryptUpdate(cipher, plain + i * RECORD, &len, sealed[i], RECORD) == 1 &&
                  EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, TAG, sealed[i] + RECORD) ==
                      1 &&
                  EVP_DecryptFinal_ex(cipher, plain + TRANSFER, &len) == 1,
              "decrypt");
    }
}

/* Returns a connection to a child process that sends `sealed` or discards input, until the connection ends. */
static int start_peer(bool is_sender)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    check(listener >= 0 && bind(listener, (struct sockaddr *)&address, len) == 0 &&
              listen(listener, 1) == 0 &&
              getsockname(listener, (struct sockaddr *)&address, &len) == 0,
          "listen");
    pid_t child = fork();
    check(child >= 0, "fork");
    if (child == 0) {
        int peer = socket(AF_INET, SOCK_STREAM, 0);
        check(peer >= 0 && connect(peer, (struct sockaddr *)&address, len) == 0, "connect");
        while ((is_sender ? send(peer, sealed, sizeof(sealed), MSG_NOSIGNAL)
                          : read(peer, sealed, sizeof(sealed))) > 0) {
        }
        _exit(0);
    }
    int connection = accept(listener, NULL, NULL);
    check(connection >= 0 && close(listener) == 0, "accept");
    return connection;
}

static double cpu_us(void)
{
    struct timespec now;
    check(clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now) == 0, "clock_gettime");
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

/* Copies the row at `from`. Its blocks are verified, and so is the first, which has the leaf's elements. */
static void copy_row(unsigned char *leaf, long from, long len)
{
    memcpy(plain, leaf + from, (size_t)len);
    for (long at = 0; at < from + len; at += BLOCK) {
        if (at == 0 || at + BLOCK > from) {
            check(crc32_iscsi(leaf + at, BLOCK, 0) == 0, "checksum"); /* The file holds zeros. */
        }
    }
}

/* Fills the file with `count` rows, and returns the CPU time of copying each, in scattered order. */
static double copy_rows_us(int file, long count, long row_len, long leaf_len)
{
    long size = (count + 1) / 2 * leaf_len;
    check(2 * row_len + LEAF_HEAD <= leaf_len && leaf_len % BLOCK == 0 && row_len <= SYNC_BYTES,
          "the size of a leaf");
    check(ftruncate(file, 0) == 0, "truncate");
    memset(plain, 0, sizeof(plain));
    for (long at = 0; at < size; at += SYNC_BYTES) {
        check(pwrite(file, plain, SYNC_BYTES, at) == SYNC_BYTES, "fill");
    }
    unsigned char *map = mmap(NULL, (size_t)size, PROT_READ, MAP_SHARED | MAP_POPULATE, file, 0);
    check(map != MAP_FAILED, "mmap");
    double began = cpu_us();
    for (long i = 0; i < count; i++) {
        long row = i * 7919 % count;
        copy_row(map + row / 2 * leaf_len, LEAF_HEAD + row % 2 * row_len, row_len);
    }
    double took = cpu_us() - began;
    check(munmap(map, (size_t)size) == 0, "munmap");
    return took;
}

static long number(const char *text)
{
    return strtol(text, NULL, 10);
}

int main(int argc, char **argv)
{
    if (argc != 7 || number(argv[2]) <= 0) {
        fputs("usage: floor DIRECTORY COUNT BYTES_IN BYTES_OUT BYTES_TO_DISK BYTES_FROM_FILE\n",
              stderr);
        return 2;
    }
    long count = number(argv[2]);
    long each[3] = {number(argv[3]), number(argv[4]), number(argv[5])};
    EVP_CIPHER_CTX *sealer = EVP_CIPHER_CTX_new();
    EVP_CIPHER_CTX *opener = EVP_CIPHER_CTX_new();
    check(sealer != NULL && opener != NULL &&
              EVP_EncryptInit_ex(sealer, EVP_aes_128_gcm(), NULL, key, NULL) == 1 &&
              EVP_DecryptInit_ex(opener, EVP_aes_128_gcm(), NULL, key, NULL) == 1,
          "AES-128-GCM");
    seal_records(sealer);
    int input = start_peer(true);
    int output = start_peer(false);
    check(chdir(argv[1]) == 0, argv[1]);
    int file = open("floor", O_RDWR | O_CREAT | O_EXCL, 0600);
    check(file >= 0 && unlink("floor") == 0, "create");

    double began = cpu_us();
    long in = 0;
    long out = 0;
    long disk = 0;
    for (long i = 0; i < count; i++) {
        for (in += each[0]; in >= TRANSFER; in -= TRANSFER) {
            check(recv(input, sealed, sizeof(sealed), MSG_WAITALL) == sizeof(sealed), "receive");
            open_records(opener);
        }
        for (out += each[1]; out >= TRANSFER; out -= TRANSFER) {
            seal_records(sealer);
            check(send(output, sealed, sizeof(sealed), MSG_NOSIGNAL) == sizeof(sealed), "send");
        }
        for (disk += each[2]; disk >= SYNC_BYTES; disk -= SYNC_BYTES) {
            check(write(file, plain, SYNC_BYTES) == SYNC_BYTES && fdatasync(file) == 0, "append");
        }
    }
    double moving_us = cpu_us() - began;
    long leaf_len = number(argv[6]);
    double reading_us = leaf_len == 0 ? 0 : copy_rows_us(file, count, each[1], leaf_len);
    printf("%.3f %.3f\n", moving_us / (double)count, (moving_us + reading_us) / (double)count);
    check(close(output) == 0 && close(input) == 0 && close(file) == 0, "close");
    while (wait(NULL) > 0) {
    }
    return 0;
}
