// Holds each packet of netfilter queue 0 for a fixed time. Unlike netem, it works on minimal kernels.
//
// usage: delay MICROSECONDS
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <libnetfilter_queue/libnetfilter_queue.h>
#include <linux/netfilter.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>

// The kernel drops packets beyond this queue length, so the ring cannot overflow.
enum { packets_max = 4096, nanos_per_second = 1000000000 };
static struct { uint32_t id; int64_t due_nanos; } ring[packets_max];
static uint64_t received, released;
static int64_t delay_nanos;

static int64_t now_nanos(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (int64_t)time.tv_sec * nanos_per_second + time.tv_nsec;
}

static int hold(
    struct nfq_q_handle *queue, struct nfgenmsg *message, struct nfq_data *packet, void *context) {
    (void)queue, (void)message, (void)context;
    ring[received % packets_max].id = ntohl(nfq_get_msg_packet_hdr(packet)->packet_id);
    ring[received++ % packets_max].due_nanos = now_nanos() + delay_nanos;
    return 0;
}

int main(int count, char **arguments) {
    if (count != 2) errx(64, "usage: delay MICROSECONDS");
    delay_nanos = atoll(arguments[1]) * 1000;
    // By default, timers fire up to 50 microseconds late.
    prctl(PR_SET_TIMERSLACK, 1);
    struct nfq_handle *handle = nfq_open();
    struct nfq_q_handle *queue = handle ? nfq_create_queue(handle, 0, hold, NULL) : NULL;
    if (queue == NULL || nfq_set_mode(queue, NFQNL_COPY_META, 0) < 0 ||
        nfq_set_queue_maxlen(queue, packets_max) < 0 ||
        nfq_set_queue_flags(queue, NFQA_CFG_F_GSO, NFQA_CFG_F_GSO) < 0) {
        err(1, "cannot open the netfilter queue");
    }
    nfnl_rcvbufsiz(nfq_nfnlh(handle), 8 << 20);
    struct pollfd input = {.fd = nfq_fd(handle), .events = POLLIN};
    for (;;) {
        int64_t wait = released < received ? ring[released % packets_max].due_nanos - now_nanos() : INT32_MAX;
        struct timespec timeout = {wait / nanos_per_second, wait % nanos_per_second};
        if (wait <= 0) {
            nfq_set_verdict(queue, ring[released++ % packets_max].id, NF_ACCEPT, 0, NULL);
        } else if (ppoll(&input, 1, &timeout, NULL) > 0) {
            _Alignas(8) char message[4096];
            ssize_t size = recv(input.fd, message, sizeof message, 0);
            if (size < 0) err(1, "cannot read the netfilter queue");
            nfq_handle_packet(handle, message, (int)size);
        }
    }
}
