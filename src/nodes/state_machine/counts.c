/* See counts.h. */
#include "nodes/state_machine/counts.h"

#include <stdint.h>

void counts_add(void *to, const void *from, size_t size)
{
    uint64_t *sum = to;
    const uint64_t *v = from;
    for (size_t i = 0; i < size / sizeof *v; i++) {
        sum[i] += v[i];
    }
}

void counts_merge_max(void *now, const void *past, size_t size)
{
    uint64_t *counts = now;
    const uint64_t *was = past;
    for (size_t i = 0; i < size / sizeof *was; i++) {
        counts[i] = counts[i] > was[i] ? counts[i] : was[i];
    }
}

void counts_add_delta(void *total, void *seen, const void *now, size_t size, bool ours)
{
    uint64_t *sum = total, *was = seen;
    const uint64_t *v = now;
    for (size_t i = 0; i < size / sizeof *v; i++) {
        sum[i] += ours && v[i] > was[i] ? v[i] - was[i] : 0;
        was[i] = v[i];
    }
}
