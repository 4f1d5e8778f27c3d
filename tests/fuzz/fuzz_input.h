/* Helpers with which the fuzz targets divide their input. */
#ifndef SYN_TESTS_FUZZ_FUZZ_INPUT_H
#define SYN_TESTS_FUZZ_FUZZ_INPUT_H

#include "utils/alloc.h"
#include "utils/buf.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* The entry point of a target, which libFuzzer and replay.c call. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A parser with its assertions. The first byte of the input selects it, and it receives the other bytes. */
struct fuzz_case {
    uint8_t letter;
    void (*check)(slice_t input);
};

/* Runs the case that the input selects, if there is one. Returns 0, as libFuzzer requires. */
static inline int run_case(const struct fuzz_case *cases, size_t n, slice_t input)
{
    for (size_t i = 0; i < n && input.len > 0; i++) {
        if (input.ptr[0] == cases[i].letter) {
            cases[i].check(slice_of(input.ptr + 1, input.len - 1));
        }
    }
    return 0;
}

/* Removes the bytes up to the first `separator` from *rest, and returns them without the separator. */
static inline slice_t take_until(slice_t *rest, char separator)
{
    const uint8_t *end = rest->len > 0 ? memchr(rest->ptr, separator, rest->len) : NULL;
    slice_t part = slice_of(rest->ptr, end != NULL ? (size_t)(end - rest->ptr) : rest->len);
    *rest = end != NULL ? slice_of(end + 1, rest->len - part.len - 1) : SLICE_LIT("");
    return part;
}

/* Returns a copy of `s` with a terminating NUL. The caller frees it. */
static inline char *copy_text(slice_t s)
{
    char *text = xcalloc(s.len + 1, 1);
    if (s.len > 0) {
        memcpy(text, s.ptr, s.len);
    }
    return text;
}

/* Reads a u16 length and that many bytes, or as many as are left. */
static inline slice_t take_record(struct reader *r)
{
    size_t len = reader_u16(r);
    return reader_take(r, len < reader_left(r) ? len : reader_left(r));
}

enum { NUMBER_SMALL_MAX = 0xef };

/* A number takes one byte, so that terms and indexes often match. A byte above NUMBER_SMALL_MAX announces a u64. */
static inline uint64_t take_number(struct reader *r)
{
    uint8_t first = reader_u8(r);
    return first <= NUMBER_SMALL_MAX ? first : reader_u64(r);
}

enum { MEMORY_FILE_PATH_BYTES = 32 };

/* Creates a file in memory, and stores a path to it in `path`. The caller closes the returned descriptor. */
static inline int memory_file(slice_t contents, char path[MEMORY_FILE_PATH_BYTES])
{
    int fd = memfd_create("fuzz", MFD_CLOEXEC);
    syn_assert(fd >= 0 && (contents.len == 0 || write(fd, contents.ptr, contents.len) == (ssize_t)contents.len));
    snprintf(path, MEMORY_FILE_PATH_BYTES, "/proc/self/fd/%d", fd);
    return fd;
}

/* Creates the file `name` in `directory`. */
static inline void write_file(const char *directory, const char *name, slice_t contents)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", directory, name);
    FILE *f = fopen(path, "wbe");
    syn_assert(f != NULL && (contents.len == 0 || fwrite(contents.ptr, contents.len, 1, f) == 1));
    int closed = fclose(f);
    syn_assert(closed == 0);
}

/* Removes a directory that contains only files. */
static inline void remove_directory(const char *path)
{
    DIR *directory = opendir(path);
    syn_assert(directory != NULL);
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        unlinkat(dirfd(directory), entry->d_name, 0);
    }
    closedir(directory);
    int removed = rmdir(path);
    syn_assert(removed == 0);
}

#endif
