// An echo server and its client. Python starts too slowly on an emulated processor.
//   echo PORT            serve TCP and UDP
//   echo PORT ADDRESS    try each protocol and size; print "ok" or the first one that fails
#include <arpa/inet.h>
#include <err.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MAX_BYTES = 300000, TIMEOUT_S = 3 };
// Path MTU discovery may cost a datagram in each direction.
enum { UDP_ATTEMPTS = 3 };

static char sent[MAX_BYTES], received[MAX_BYTES];
static struct sockaddr_in address = {.sin_family = AF_INET};

static int bound_socket(int type) {
    int fd = socket(AF_INET, type, 0);
    if (bind(fd, (struct sockaddr *)&address, sizeof address)) err(1, "bind");
    return fd;
}

// IP_PKTINFO makes the reply come from the address that received the request.
static void serve_udp(void) {
    int fd = bound_socket(SOCK_DGRAM);
    setsockopt(fd, IPPROTO_IP, IP_PKTINFO, &(int){1}, sizeof(int));
    for (;;) {
        struct sockaddr_in peer;
        struct cmsghdr control[4];
        struct iovec data = {received, MAX_BYTES};
        struct msghdr message = {&peer, sizeof peer, &data, 1, control, sizeof control, 0};
        ssize_t size = recvmsg(fd, &message, 0);
        if (size < 0) continue;
        data.iov_len = size;
        ((struct in_pktinfo *)CMSG_DATA(control))->ipi_ifindex = 0;
        sendmsg(fd, &message, 0);
    }
}

static void serve_tcp(void) {
    int listener = bound_socket(SOCK_STREAM);
    listen(listener, SOMAXCONN);
    signal(SIGCHLD, SIG_IGN);
    for (;;) {
        int fd = accept(listener, NULL, NULL);
        if (fork() == 0) {
            ssize_t size = recv(fd, received, MAX_BYTES, MSG_WAITALL);
            if (size > 0) send(fd, received, size, 0);
            exit(0);
        }
        close(fd);
    }
}

static bool is_echoed(int type, ssize_t size) {
    int fd = socket(AF_INET, type, 0);
    struct timeval timeout = {.tv_sec = TIMEOUT_S};
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
    if (connect(fd, (struct sockaddr *)&address, sizeof address)) return false;
    for (int left = type == SOCK_DGRAM ? UDP_ATTEMPTS : 1; left > 0; left--) {
        send(fd, sent, size, MSG_NOSIGNAL);
        if (type == SOCK_STREAM) shutdown(fd, SHUT_WR);
        if (recv(fd, received, size, MSG_WAITALL) == size) return !memcmp(sent, received, size);
    }
    return false;
}

static void check(int type, int size) {
    if (!is_echoed(type, size)) err(1, "%s, %d bytes", type == SOCK_DGRAM ? "UDP" : "TCP", size);
}

int main(int argc, char **argv) {
    if (argc < 2) errx(2, "usage: echo PORT [ADDRESS]");
    address.sin_port = htons(atoi(argv[1]));
    if (argc == 2) {
        if (fork() == 0) serve_udp();
        serve_tcp();
    }
    if (!inet_aton(argv[2], &address.sin_addr)) errx(2, "invalid address %s", argv[2]);
    for (int index = 0; index < MAX_BYTES; index++) sent[index] = index % 251;
    check(SOCK_STREAM, 64);
    check(SOCK_STREAM, MAX_BYTES);
    check(SOCK_DGRAM, 64);
    check(SOCK_DGRAM, 1450);
    check(SOCK_DGRAM, 8000);
    puts("ok");
}
