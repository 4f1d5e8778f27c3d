/* Implements a simulated node's disk as a directory of in-memory files with injectable faults, for use by the embedded
 * store. */
#include "fakes/sim_storage.h"

#include "storage/embedded/embedded.h"
#include "storage/embedded/files_mem.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"
#include "storage/embedded/identity.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

/* Bit flips are limited to this many bytes at the start of a file, where most files have their content. */
enum { FLIP_BYTES = 16384 };

struct sim_storage {
    struct files_mem *mem;
    struct files files;
    uint64_t size_bytes;
};

/* Reads like files_mem, but turns the injected error EILSEQ into a wrong bit. */
static ssize_t pread_or_misread(void *mem, int fd, void *out, size_t bytes, uint64_t offset)
{
    struct files files = files_mem_table(mem);
    ssize_t got = files.pread(mem, fd, out, bytes, offset);
    if (got == -EILSEQ && (got = files.pread(mem, fd, out, bytes, offset)) > 0) {
        uint64_t bit = hash_u64(files_mem_ops(mem, FILES_MEM_OPS)) % (8 * (uint64_t)got);
        ((uint8_t *)out)[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    return got;
}

static struct sim_storage *sim_storage_of(struct files_mem *take_mem)
{
    struct sim_storage *m = xcalloc(1, sizeof *m);
    *m = (struct sim_storage){.mem = take_mem, .files = files_mem_table(take_mem)};
    m->files.pread = pread_or_misread;
    return m;
}

struct sim_storage *sim_storage_new(void)
{
    return sim_storage_of(files_mem_new());
}
struct sim_storage *sim_storage_copy(const struct sim_storage *m)
{
    return sim_storage_of(files_mem_clone(m->mem));
}

void sim_storage_decode(struct sim_storage *m, struct reader *r)
{
    const struct files *f = &m->files;
    for (uint32_t left = reader_u32(r); left > 0; left--) {
        slice_t name = reader_bytes(r), content = reader_bytes(r);
        char path[NAME_MAX + 1];
        snprintf(path, sizeof path, "%.*s", (int)name.len, (const char *)name.ptr);
        int fd = f->open(f->ctx, path, true);
        f->pwrite(f->ctx, fd, content.ptr, content.len, 0);
        f->sync(f->ctx, fd);
        f->close(f->ctx, fd);
    }
    f->sync_dir(f->ctx);
}

void sim_storage_free(struct sim_storage *m)
{
    files_mem_free(m->mem);
    free(m);
}

struct store_location sim_storage_location(const struct sim_storage *m)
{
    return embedded_location(&m->files);
}

uint64_t sim_storage_bytes(const struct sim_storage *m)
{
    uint64_t sum = 0;
    for (size_t i = 0; files_mem_name(m->mem, i) != NULL; i++) {
        int64_t size = files_mem_size(m->mem, files_mem_name(m->mem, i));
        sum += size > 0 ? (uint64_t)size : 0;
    }
    return sum;
}

bool sim_storage_is_empty(const struct sim_storage *m)
{
    return files_mem_name(m->mem, 0) == NULL;
}
void sim_storage_crash(struct sim_storage *m, struct prng *g)
{
    files_mem_crash(m->mem, g);
}
void sim_storage_kill(struct sim_storage *m)
{
    files_mem_kill(m->mem);
}

void sim_storage_fail(struct sim_storage *m, enum sim_storage_fault what, uint64_t nth)
{
    static const enum files_mem_op ops[] = {
        [SIM_STORAGE_READ] = FILES_MEM_PREAD,      [SIM_STORAGE_WRITE] = FILES_MEM_PWRITE,
        [SIM_STORAGE_SYNC] = FILES_MEM_SYNC,       [SIM_STORAGE_ANY] = FILES_MEM_OPS,
        [SIM_STORAGE_NO_SPACE] = FILES_MEM_PWRITE, [SIM_STORAGE_MISREAD] = FILES_MEM_PREAD};
    files_mem_fail(m->mem, ops[what], nth,
                   what == SIM_STORAGE_MISREAD    ? EILSEQ
                   : what == SIM_STORAGE_NO_SPACE ? ENOSPC
                                                  : EIO);
}

void sim_storage_set_size(struct sim_storage *m, uint64_t bytes)
{
    m->size_bytes = bytes;
    sim_storage_limit(m, 0);
}

void sim_storage_limit(struct sim_storage *m, uint64_t bytes)
{
    files_mem_quota(m->mem, bytes != 0 ? bytes : m->size_bytes);
}

void sim_storage_heal(struct sim_storage *m)
{
    files_mem_fail(m->mem, FILES_MEM_OPS, 0, 0);
    sim_storage_limit(m, 0);
}

static size_t count_files(const struct sim_storage *m)
{
    size_t count = 0;
    while (files_mem_name(m->mem, count) != NULL) {
        count++;
    }
    return count;
}

static bool is_segment(const char *name)
{
    return name != NULL && strncmp(name, "log-", 4) == 0;
}

/* Without its newest segments, a directory looks like an old copy of itself. The last one may still be empty. Without
 * KNOWN, a directory of the first format looks like one of the first release. */
static bool loss_is_detectable(const struct sim_storage *m, size_t file)
{
    const char *name = files_mem_name(m->mem, file);
    if (strcmp(name, "KNOWN") != 0) {
        return !is_segment(name) || is_segment(files_mem_name(m->mem, file + 2));
    }
    struct identity identity;
    int err;
    bool is_raised =
        identity_read(&m->files, &identity, &err) == IDENTITY_OK && identity.format > IDENTITY_FORMAT_FIRST;
    identity_fini(&identity);
    return is_raised;
}

bool sim_storage_damage_file(struct sim_storage *m, struct prng *g)
{
    size_t i = prng_below(g, count_files(m) + 1);
    const char *found = files_mem_name(m->mem, i);
    if (found == NULL || !loss_is_detectable(m, i)) {
        return false;
    }
    char name[NAME_MAX + 1];
    snprintf(name, sizeof name, "%s", found);
    const struct files *f = &m->files;
    if (prng_chance(g, 500000)) {
        f->unlink(f->ctx, name);
        f->sync_dir(f->ctx);
    } else {
        int fd = f->open(f->ctx, name, false);
        f->truncate(f->ctx, fd, (uint64_t)f->size(f->ctx, fd) >> prng_range(g, 1, 8));
        f->sync(f->ctx, fd);
        f->close(f->ctx, fd);
    }
    return true;
}

bool sim_storage_flip_bit(struct sim_storage *m, struct prng *g)
{
    size_t count = count_files(m);
    if (count == 0) {
        return false;
    }
    const char *name = files_mem_name(m->mem, prng_below(g, count));
    int64_t size = files_mem_size(m->mem, name);
    if (size <= 0) {
        return false;
    }
    uint64_t span = size < FLIP_BYTES ? (uint64_t)size : FLIP_BYTES;
    unsigned bit = (unsigned)prng_below(g, 8);
    return files_mem_flip(m->mem, name, prng_below(g, span), bit);
}
