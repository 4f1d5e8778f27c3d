/* The interface between the load of bench/jobs/workers.sh (workers_driver.c) and the clients of the queues that it
 * compares (workers_clients.c). Every connection belongs to one thread, every call blocks, and an error ends the
 * program. */
#ifndef BENCH_WORKERS_H
#define BENCH_WORKERS_H

#include <stdbool.h>
#include <stdint.h>

/* The payload of a message: the job's number in decimal, padded with zeros. */
enum { JOB_BYTES = 128 };

struct queue_client {
    const char *name;
    /* Creates a queue with three replicas. */
    void (*create)(uint16_t port, const char *queue);
    /* Opens the connection of a publisher or a worker. `number` is unique among all connections. */
    void *(*open)(uint16_t port, const char *queue, uint32_t number, bool is_worker);
    /* Publishes JOB_BYTES, and returns when the server has confirmed them. */
    void (*publish)(void *connection, const char *payload);
    /* Acknowledges the worker's previous job, if any, waits for exactly one more, and returns its number. */
    uint64_t (*next)(void *connection);
};

/* Returns the client of "synaxis", "nats" or "rabbit", or NULL. */
const struct queue_client *queue_client_named(const char *name);

#endif
