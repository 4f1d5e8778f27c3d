/* The load of bench/jobs/workers.sh: 100 workers run jobs of uneven length from one queue. It is the same for every
 * system.
 *
 *   workers_driver synaxis|nats|rabbit PORT,... SERVER_PID,... SECONDS RATE
 *
 * With a RATE, job n is due at a fixed time. With a RATE of 0, a job is due whenever fewer than BACKLOG are unfinished,
 * so no worker lacks work. A job waits from when it is due until a worker starts it. The result is one line of JSON. It
 * has the jobs that finished in the measured period, and the waits of all jobs that were due in it, however late they
 * started. A job that never runs is an error. */
#include "../driver.h"
#include "workers.h"

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

enum {
    WORKERS = 100,
    PUBLISHERS = 64, /* Each has one unconfirmed message at a time. */
    BACKLOG = 1000,
    JOBS_MAX = 4000000,
    SETTLE_US = 1000000,
    WARMUP_US = 2000000,
    DRAIN_US = 60000000,
};

struct job {
    _Atomic uint64_t due_us, started_us;
};

static struct {
    const struct queue_client *client;
    uint64_t rate, start_us, end_us;
    struct job *jobs;
    sem_t room; /* counts the free places in the backlog */
    _Atomic uint64_t next_job, published, finished, repeated;
} load;

static void sleep_until(uint64_t at_us)
{
    struct timespec t = {.tv_sec = (time_t)(at_us / 1000000), .tv_nsec = (long)(at_us % 1000000 * 1000)};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &t, NULL) == EINTR) {
    }
}

/* Of every 100 consecutive jobs, 90 take 10 ms, 9 take 100 ms and one takes a second. The mean is 28 ms. */
static uint64_t length_us(uint64_t job)
{
    uint64_t shift = (job / 100 * UINT64_C(0x9e3779b97f4a7c15)) >> 32, rank = (job * 37 + shift) % 100;
    return rank == 0 ? 1000000 : rank < 10 ? 100000 : 10000;
}

static void *run_worker(void *connection)
{
    for (;;) {
        uint64_t job = load.client->next(connection), now = now_us(), never = 0;
        if (job >= JOBS_MAX) {
            die("job %" PRIu64 " was never published", job);
        }
        if (!atomic_compare_exchange_strong(&load.jobs[job].started_us, &never, now)) {
            load.repeated++;
            continue;
        }
        sleep_until(now + length_us(job));
        load.finished++;
        sem_post(&load.room);
    }
    return NULL;
}

static void *run_publisher(void *connection)
{
    char payload[JOB_BYTES + 1];
    sleep_until(load.start_us);
    for (;;) {
        if (load.rate == 0) {
            sem_wait(&load.room);
        }
        uint64_t job = load.next_job++, due_us = load.rate > 0 ? load.start_us + job * 1000000 / load.rate : now_us();
        if (due_us >= load.end_us) {
            sem_post(&load.room);
            return NULL;
        }
        if (job >= JOBS_MAX) {
            die("the run has more than %d jobs", JOBS_MAX);
        }
        load.jobs[job].due_us = due_us;
        sleep_until(due_us);
        snprintf(payload, sizeof payload, "%0*" PRIu64, JOB_BYTES, job);
        load.client->publish(connection, payload);
        load.published++;
    }
}

static pthread_t start_thread(void *(*run)(void *), void *connection)
{
    pthread_t thread;
    if (pthread_create(&thread, NULL, run, connection) != 0) {
        die("a thread cannot be started");
    }
    return thread;
}

/* Waits until every job has run, and records the waits of the jobs that were due from `from_us` on. */
static void record_waits(const pthread_t *publishers, uint64_t from_us, struct hist *waits)
{
    for (uint32_t i = 0; i < PUBLISHERS; i++) {
        pthread_join(publishers[i], NULL);
    }
    while (load.finished < load.published) {
        if (now_us() > load.end_us + DRAIN_US) {
            die("%" PRIu64 " confirmed jobs have not run", load.published - load.finished);
        }
        usleep(10000);
    }
    hist_init(waits);
    for (uint64_t job = 0; job < load.next_job && job < JOBS_MAX; job++) {
        if (load.jobs[job].due_us >= from_us) {
            hist_record(waits, load.jobs[job].started_us - load.jobs[job].due_us);
        }
    }
}

int main(int argc, char **argv)
{
    static struct hist waits;
    static char queue[32];
    uint16_t ports[16];
    uint32_t n_ports = argc == 6 ? read_ports(argv[2], ports, 16) : 0;
    load.client = n_ports > 0 ? queue_client_named(argv[1]) : NULL;
    load.jobs = calloc(JOBS_MAX, sizeof *load.jobs);
    if (load.client == NULL || load.jobs == NULL) {
        die("usage: workers_driver synaxis|nats|rabbit PORT,... SERVER_PID,... SECONDS RATE");
        return 1;
    }
    load.rate = strtoull(argv[5], NULL, 10);
    sem_init(&load.room, 0, BACKLOG);
    snprintf(queue, sizeof queue, "bench%d", (int)getpid());
    load.client->create(ports[0], queue);

    void *connections[PUBLISHERS];
    pthread_t publishers[PUBLISHERS];
    for (uint32_t i = 0; i < WORKERS; i++) {
        start_thread(run_worker, load.client->open(ports[i % n_ports], queue, i, true));
    }
    for (uint32_t i = 0; i < PUBLISHERS; i++) {
        connections[i] = load.client->open(ports[i % n_ports], queue, WORKERS + i, false);
    }
    load.start_us = now_us() + SETTLE_US;
    load.end_us = load.start_us + WARMUP_US + strtoull(argv[4], NULL, 10) * 1000000;
    for (uint32_t i = 0; i < PUBLISHERS; i++) {
        publishers[i] = start_thread(run_publisher, connections[i]);
    }

    sleep_until(load.start_us + WARMUP_US);
    struct meters from = meters_read(argv[3]);
    uint64_t before = load.finished;
    sleep_until(load.end_us);
    struct meters to = meters_read(argv[3]);
    uint64_t finished = load.finished - before;
    record_waits(publishers, from.at_us, &waits);
    print_result(load.rate > 0 ? "rate" : "saturated", finished, load.repeated, from, to, &waits);
    return 0;
}
