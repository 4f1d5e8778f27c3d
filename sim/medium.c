/* The simulator's medium is a directory of files in memory, with the faults of a disk, under the embedded store. */
#include "medium.h"

#include "storage/embedded/embedded.h"
#include "storage/embedded/files_mem.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <errno.h>
#include <stdlib.h>

enum { FLIP_BYTES = 16384 /* where the content of most files is */ };

struct medium {
    struct files_mem *mem;
    struct files files;
};

static struct medium *medium_of(struct files_mem *take_mem)
{
    struct medium *m = xcalloc(1, sizeof *m);
    *m = (struct medium){take_mem, files_mem_table(take_mem)};
    return m;
}

struct medium *medium_new(void)
{
    return medium_of(files_mem_new());
}
struct medium *medium_copy(const struct medium *m)
{
    return medium_of(files_mem_clone(m->mem));
}

void medium_free(struct medium *m)
{
    files_mem_free(m->mem);
    free(m);
}

struct store_place medium_place(const struct medium *m)
{
    return embedded_place(&m->files);
}

uint64_t medium_bytes(const struct medium *m)
{
    uint64_t sum = 0;
    for (size_t i = 0; files_mem_name(m->mem, i) != NULL; i++) {
        int64_t size = files_mem_size(m->mem, files_mem_name(m->mem, i));
        sum += size > 0 ? (uint64_t)size : 0;
    }
    return sum;
}

bool medium_is_empty(const struct medium *m)
{
    return files_mem_name(m->mem, 0) == NULL;
}
void medium_crash(struct medium *m, struct prng *g)
{
    files_mem_crash(m->mem, g);
}
void medium_kill(struct medium *m)
{
    files_mem_kill(m->mem);
}

void medium_fail(struct medium *m, enum medium_fault what, uint64_t nth)
{
    static const enum files_mem_op ops[] = {
        [MEDIUM_READ] = FILES_MEM_PREAD, [MEDIUM_WRITE] = FILES_MEM_PWRITE, [MEDIUM_SYNC] = FILES_MEM_SYNC};
    files_mem_fail(m->mem, ops[what], nth, EIO);
}

void medium_limit(struct medium *m, uint64_t bytes)
{
    files_mem_quota(m->mem, bytes);
}

void medium_heal(struct medium *m)
{
    files_mem_fail(m->mem, FILES_MEM_OPS, 0, 0);
    files_mem_quota(m->mem, 0);
}

bool medium_flip(struct medium *m, struct prng *g)
{
    size_t count = 0;
    while (files_mem_name(m->mem, count) != NULL) {
        count++;
    }
    if (count == 0) {
        return false;
    }
    const char *name = files_mem_name(m->mem, prng_below(g, count));
    int64_t size = files_mem_size(m->mem, name);
    if (size <= 0) {
        return false;
    }
    uint64_t span = size < FLIP_BYTES ? (uint64_t)size : FLIP_BYTES;
    return files_mem_flip(m->mem, name, prng_below(g, span), (unsigned)prng_below(g, 8));
}
