/* A server that only echoes, and its load: what the kernel alone takes for a heartbeat.
 *
 *     echo epoll|io_uring
 *
 * Prints the server's CPU time for one message in microseconds. The load is a child process that
 * sends on each connection in turn, as `compare.py` does. There is no TLS and no HTTP/2.
 */
#define _GNU_SOURCE
#include <err.h>
#include <liburing.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* BYTES is about the TLS record of a heartbeat. */
enum { CONNECTIONS = 1000, IN_FLIGHT = 64, MESSAGES = 300000, BYTES = 64 };

static int sockets[CONNECTIONS];
static char buffers[CONNECTIONS][BYTES];

static int checked(long result, const char *what) {
    if (result < 0) err(1, "%s", what);
    return result;
}

static void expect_message(long bytes) {
    if (bytes != BYTES) errx(1, "%ld instead of a message of %d bytes", bytes, BYTES);
}

static int tcp_socket(void) {
    int on = 1, fd = checked(socket(AF_INET, SOCK_STREAM, 0), "socket");
    checked(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on), "setsockopt");
    return fd;
}

static void send_load(const struct sockaddr_in *server) {
    for (int i = 0; i < CONNECTIONS; i++) {
        sockets[i] = tcp_socket();
        checked(connect(sockets[i], server, sizeof *server), "connect");
    }
    for (int sent = 0, answered = 0; answered < MESSAGES; answered++) {
        for (; sent < MESSAGES && sent < answered + IN_FLIGHT; sent++)
            expect_message(send(sockets[sent % CONNECTIONS], buffers[0], BYTES, 0));
        expect_message(recv(sockets[answered % CONNECTIONS], buffers[0], BYTES, MSG_WAITALL));
    }
}

/* One wait for all sockets that are ready, then two system calls for each: as our servers do. */
static void serve_by_epoll(void) {
    struct epoll_event ready[IN_FLIGHT];
    int epoll = checked(epoll_create1(0), "epoll_create1");
    for (int i = 0; i < CONNECTIONS; i++) {
        struct epoll_event wanted = {.events = EPOLLIN | EPOLLET, .data.u32 = i};
        checked(epoll_ctl(epoll, EPOLL_CTL_ADD, sockets[i], &wanted), "epoll_ctl");
    }
    for (int served = 0; served < MESSAGES;) {
        int count = checked(epoll_wait(epoll, ready, IN_FLIGHT, -1), "epoll_wait");
        for (int n = 0; n < count; n++, served++) {
            int i = ready[n].data.u32;
            expect_message(recv(sockets[i], buffers[i], BYTES, 0));
            expect_message(send(sockets[i], buffers[i], BYTES, 0));
        }
    }
}

static void queue_receive(struct io_uring *ring, int i) {
    struct io_uring_sqe *entry = io_uring_get_sqe(ring);
    io_uring_prep_recv(entry, i, buffers[i], BYTES, 0);
    entry->flags = IOSQE_FIXED_FILE;
    entry->ioprio = IORING_RECVSEND_POLL_FIRST;
    entry->user_data = i;
}

/* One system call for all answers and the wait for the next messages. */
static void serve_by_io_uring(void) {
    struct io_uring ring;
    struct io_uring_cqe *done;
    unsigned flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN, head;
    if (io_uring_queue_init(CONNECTIONS, &ring, flags) ||
        io_uring_register_files(&ring, sockets, CONNECTIONS))
        errx(1, "io_uring can't be used: it needs Linux 6.1, and most containers forbid it");
    for (int i = 0; i < CONNECTIONS; i++) queue_receive(&ring, i);
    for (int served = 0; served < MESSAGES;) {
        int count = 0;
        if (io_uring_submit_and_wait(&ring, 1) < 0) errx(1, "io_uring_enter failed");
        io_uring_for_each_cqe(&ring, head, done) {
            int i = done->user_data;
            expect_message(done->res);
            struct io_uring_sqe *entry = io_uring_get_sqe(&ring);
            io_uring_prep_send(entry, i, buffers[i], BYTES, 0);
            entry->flags = IOSQE_FIXED_FILE | IOSQE_CQE_SKIP_SUCCESS;
            queue_receive(&ring, i);
            count++;
        }
        io_uring_cq_advance(&ring, count);
        served += count;
    }
    io_uring_submit(&ring);
}

int main(int count, char **words) {
    if (count != 2 || (strcmp(words[1], "epoll") && strcmp(words[1], "io_uring")))
        errx(2, "usage: echo epoll|io_uring");
    struct sockaddr_in address = {AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    int listener = tcp_socket(), status;
    checked(bind(listener, &address, size), "bind");
    checked(getsockname(listener, &address, &size), "getsockname");
    checked(listen(listener, CONNECTIONS), "listen");
    int child = checked(fork(), "fork");
    alarm(60); /* Either ends by itself if the other has failed. */
    if (!child) {
        send_load(&address);
        return 0;
    }
    for (int i = 0; i < CONNECTIONS; i++) sockets[i] = checked(accept(listener, 0, 0), "accept");
    clock_t before = clock();
    strcmp(words[1], "epoll") ? serve_by_io_uring() : serve_by_epoll();
    printf("%.2f\n", 1e6 * (clock() - before) / CLOCKS_PER_SEC / MESSAGES);
    checked(wait(&status), "wait");
    return status != 0;
}
