/* Tests the checked allocator, the growable array and the heap. */
#include "test.h"

#include "utils/array.h"
#include "utils/heap.h"
#include "utils/prng.h"

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

static void empty_allocations_are_not_null(void **state)
{
    (void)state;
    void *volatile blocks[] = {xmalloc(0), xcalloc(0, 8), xreallocarray(xmalloc(8), 0, 8)};
    for (size_t i = 0; i < sizeof blocks / sizeof *blocks; i++) {
        assert_non_null(blocks[i]);
        free(blocks[i]);
    }
}

static void a_size_that_overflows_ends_the_process(void **state)
{
    (void)state;
    pid_t child = fork();
    if (child == 0) {
        volatile size_t count = SIZE_MAX / 2 + 2;
        free(xreallocarray(NULL, count, 2));
        _exit(0);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}

static void an_array_keeps_its_items_while_it_grows(void **state)
{
    (void)state;
    uint32_t *items = NULL, len = 0, cap = 0;
    for (uint32_t i = 0; i < 500; i++) {
        *array_push(items, len, cap) = 2 * i + 1;
    }
    for (uint32_t i = 0; i <= 1000; i += 2) {
        *array_insert(items, len, cap, i) = i;
    }
    assert_int_equal(len, 1001);
    assert_int_equal(cap, 1024);
    for (uint32_t i = 0; i < len; i++) {
        assert_int_equal(items[i], i);
    }
    free(items);
}

struct job {
    uint64_t priority;
    uint32_t index;
    bool queued;
};

static bool job_before(const void *a, const void *b)
{
    return (*(struct job *const *)a)->priority < (*(struct job *const *)b)->priority;
}

static void job_moved(void *item, uint32_t index)
{
    (*(struct job **)item)->index = index;
}

static const struct heap_type JOB_HEAP = {sizeof(struct job *), job_before, job_moved};

static void a_heap_agrees_with_a_linear_search(void **state)
{
    (void)state;
    enum { JOBS = 200 };
    struct job jobs[JOBS] = {0}, *heap[JOBS];
    uint32_t len = 0;
    struct prng random;
    prng_init(&random, 1);
    for (int step = 0; step < 20000; step++) {
        struct job *job = &jobs[prng_below(&random, JOBS)];
        if (job->queued && prng_below(&random, 2) == 0) {
            heap_remove(&JOB_HEAP, heap, &len, job->index);
            job->queued = false;
        } else {
            if (!job->queued) {
                *job = (struct job){.index = len, .queued = true};
                heap[len++] = job;
            }
            job->priority = prng_below(&random, 1000);
            heap_fix(&JOB_HEAP, heap, len, job->index);
        }
        for (job = jobs; job < jobs + JOBS; job++) {
            assert_true(!job->queued ||
                        (job->index < len && heap[job->index] == job && heap[0]->priority <= job->priority));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(empty_allocations_are_not_null),
        cmocka_unit_test(a_size_that_overflows_ends_the_process),
        cmocka_unit_test(an_array_keeps_its_items_while_it_grows),
        cmocka_unit_test(a_heap_agrees_with_a_linear_search),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
