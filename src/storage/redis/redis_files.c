/* Translates file operations into calls of the storage scripts (redis_files.h). A file's name maps to an id, and its
 * bytes are stored in pages under that id. redis_session.c sends the calls, and store_scripts.c has the Lua scripts
 * that execute them in Redis. */
#include "storage/redis/redis_files.h"

#include "storage/redis/redis_session.h"
#include "utils/array.h"
#include "utils/assert.h"
#include "utils/buf.h"
#include "utils/settings/units.h"

#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

enum { PAGE_BYTES = 256 * 1024, HANDLES_MAX = 4096, AHEAD_BYTES = 16 * 1024, ID_BYTES = 48 };

/* An open file, with its read-ahead buffer. */
struct handle {
    char id[ID_BYTES];
    uint64_t at;      /* file offset of `ahead` */
    struct buf ahead; /* cached bytes, all from one page */
    uint64_t next;    /* offset at which the last read ended */
    uint64_t size;    /* file size at the last fetch from Redis */
    size_t step;      /* current read-ahead size */
};

struct redis_files {
    struct redis_session session;
    _Atomic uint64_t files_created; /* number of files created, for unique ids */
    _Atomic(struct handle *) handles[HANDLES_MAX];
};

static int run(struct redis_files *f, struct redis_command *c, struct buf *out)
{
    return redis_session_run(&f->session, c, out);
}

static struct handle *handle_of(struct redis_files *f, int fd)
{
    syn_assert(fd >= 0 && fd < HANDLES_MAX);
    struct handle *h = atomic_load(&f->handles[fd]);
    syn_assert(h != NULL);
    return h;
}

static int new_handle(struct redis_files *f, slice_t id)
{
    struct handle *h = xcalloc(1, sizeof *h);
    syn_assert(id.len < sizeof h->id);
    memcpy(h->id, id.ptr, id.len);
    for (int fd = 0; fd < HANDLES_MAX; fd++) {
        struct handle *none = NULL;
        if (atomic_compare_exchange_strong(&f->handles[fd], &none, h)) {
            return fd;
        }
    }
    free(h);
    return -EMFILE;
}

static int files_open(void *ctx, const char *path, bool create)
{
    struct redis_files *f = ctx;
    struct redis_command c;
    struct buf id = {0};
    redis_command_begin(&c, false, "find");
    redis_command_add(&c, slice_str(path));
    int err = run(f, &c, &id);
    if (err == -ENOENT && create) {
        buf_printf(&id, "%s.%" PRIx64, f->session.token, atomic_fetch_add(&f->files_created, 1));
        redis_command_begin(&c, true, "make");
        redis_command_add(&c, slice_str(path));
        redis_command_add(&c, buf_slice(&id));
        err = run(f, &c, NULL);
    }
    if (err == 0 && (id.len == 0 || id.len >= ID_BYTES)) {
        err = redis_session_bad_reply(&f->session);
    }
    int fd = err == 0 ? new_handle(f, buf_slice(&id)) : err;
    buf_fini(&id);
    return fd;
}

static void files_close(void *ctx, int fd)
{
    struct redis_files *f = ctx;
    struct handle *h = handle_of(f, fd);
    atomic_store(&f->handles[fd], NULL);
    buf_fini(&h->ahead);
    free(h);
}

/* Fetches n bytes from `off` into h->ahead, plus some read-ahead, but stops at the end of the page. The read-ahead
 * grows while reads are sequential. */
static int read_page(struct redis_files *f, struct handle *h, uint64_t off, size_t n)
{
    uint64_t page = off / PAGE_BYTES, from = off % PAGE_BYTES;
    h->step = off == h->next && h->step > 0 ? h->step * 4 : AHEAD_BYTES;
    h->step = h->step < PAGE_BYTES ? h->step : PAGE_BYTES;
    uint64_t upto = from + (n > h->step ? n : h->step);
    upto = upto < PAGE_BYTES ? upto : PAGE_BYTES;
    struct redis_command c;
    redis_command_begin(&c, false, "get");
    redis_command_add(&c, slice_str(h->id));
    redis_command_add_number(&c, page);
    redis_command_add_number(&c, from);
    redis_command_add_number(&c, upto);
    buf_clear(&h->ahead);
    int err = run(f, &c, &h->ahead);
    slice_t rest = SLICE_NONE;
    if (err == 0 && (!units_digits(buf_slice(&h->ahead), &h->size, &rest) || rest.len == 0 || rest.ptr[0] != ' ')) {
        err = redis_session_bad_reply(&f->session);
    }
    if (err != 0) {
        buf_clear(&h->ahead);
        return err;
    }
    buf_consume(&h->ahead, (size_t)(rest.ptr + 1 - h->ahead.ptr));
    size_t want = (size_t)(upto - from), missing = want > h->ahead.len ? want - h->ahead.len : 0;
    memset(buf_reserve(&h->ahead, missing), 0, missing); /* Unwritten bytes read as zeros. */
    h->ahead.len += missing;
    h->at = off;
    return 0;
}

static ssize_t files_pread(void *ctx, int fd, void *p, size_t n, uint64_t off)
{
    struct redis_files *f = ctx;
    struct handle *h = handle_of(f, fd);
    size_t got = 0;
    while (got < n) {
        uint64_t at = off + got;
        if (at < h->at || at >= h->at + h->ahead.len) {
            int err = read_page(f, h, at, n - got);
            if (err != 0) {
                return err;
            }
        }
        if (at >= h->size) {
            break;
        }
        uint64_t cached = h->at + h->ahead.len - at, left = h->size - at;
        size_t chunk = n - got;
        chunk = chunk < cached ? chunk : (size_t)cached;
        chunk = chunk < left ? chunk : (size_t)left;
        memcpy((char *)p + got, h->ahead.ptr + (at - h->at), chunk);
        got += chunk;
        h->next = at + chunk;
    }
    return (ssize_t)got;
}

static ssize_t files_pwrite(void *ctx, int fd, const void *p, size_t n, uint64_t off)
{
    struct redis_files *f = ctx;
    struct handle *h = handle_of(f, fd);
    buf_clear(&h->ahead);
    for (size_t done = 0; done < n;) {
        struct redis_command c;
        redis_command_begin(&c, true, "put");
        redis_command_add(&c, slice_str(h->id));
        /* The next argument is the offset at which this command's data ends. It is known only after the pages have been
         * added, so 0 stands in for it until then. */
        size_t first = c.argc;
        redis_command_add_number(&c, 0);
        for (int i = 0; i < REDIS_PAGES_AT_ONCE && done < n; i++) {
            uint64_t at = off + done, in_page = at % PAGE_BYTES;
            size_t chunk = n - done < PAGE_BYTES - in_page ? n - done : (size_t)(PAGE_BYTES - in_page);
            redis_command_add_number(&c, at / PAGE_BYTES);
            redis_command_add_number(&c, in_page);
            redis_command_add(&c, slice_of((const char *)p + done, chunk));
            done += chunk;
        }
        redis_command_add_number(&c, off + done);
        c.argv[first] = c.argv[--c.argc];
        int err = run(f, &c, NULL);
        if (err != 0) {
            return err;
        }
    }
    return (ssize_t)n;
}

/* Only reports an earlier failure, because an acknowledged write is already as durable as Redis makes it. */
static int files_sync(void *ctx, int fd)
{
    (void)fd;
    struct redis_session *s = &((struct redis_files *)ctx)->session;
    return atomic_load(&s->failed) ? s->failure : 0;
}

static int files_uncache(void *ctx, int fd)
{
    buf_clear(&handle_of(ctx, fd)->ahead);
    return 0;
}

static int64_t files_size(void *ctx, int fd)
{
    struct redis_files *f = ctx;
    struct redis_command c;
    struct buf text = {0};
    uint64_t size = 0;
    redis_command_begin(&c, false, "size");
    redis_command_add(&c, slice_str(handle_of(f, fd)->id));
    int err = run(f, &c, &text);
    if (err == 0 && (!units_number(buf_slice(&text), &size) || size > INT64_MAX)) {
        err = redis_session_bad_reply(&f->session);
    }
    buf_fini(&text);
    return err == 0 ? (int64_t)size : err;
}

static int files_truncate(void *ctx, int fd, uint64_t size)
{
    struct redis_command c;
    struct handle *h = handle_of(ctx, fd);
    buf_clear(&h->ahead);
    redis_command_begin(&c, true, "cut");
    redis_command_add(&c, slice_str(h->id));
    redis_command_add_number(&c, size);
    redis_command_add_number(&c, PAGE_BYTES);
    return run(ctx, &c, NULL);
}

static int files_rename(void *ctx, const char *from, const char *to)
{
    struct redis_command c;
    redis_command_begin(&c, true, "name");
    redis_command_add(&c, slice_str(from));
    redis_command_add(&c, slice_str(to));
    redis_command_add_number(&c, PAGE_BYTES);
    return run(ctx, &c, NULL);
}

static int files_unlink(void *ctx, const char *path)
{
    struct redis_command c;
    redis_command_begin(&c, true, "drop");
    redis_command_add(&c, slice_str(path));
    redis_command_add_number(&c, PAGE_BYTES);
    return run(ctx, &c, NULL);
}

/* Redis has no directory to sync. Instead this runs a cheap read, which fails if Redis has lost data or another process
 * has taken over this node's keys. */
static int files_sync_dir(void *ctx)
{
    struct redis_command c;
    redis_command_begin(&c, false, "find");
    redis_command_add(&c, SLICE_LIT("IDENTITY"));
    int err = run(ctx, &c, NULL);
    return err == -ENOENT ? 0 : err;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static int files_list(void *ctx, void (*fn)(void *arg, const char *name), void *arg)
{
    struct redis_command c;
    struct buf text = {0};
    redis_command_begin(&c, false, "list");
    int err = run(ctx, &c, &text);
    char **names = NULL;
    size_t n = 0, cap = 0;
    buf_put_u8(&text, '\n');
    for (char *p = (char *)text.ptr, *end; err == 0 && p < (char *)text.ptr + text.len; p = end + 1) {
        end = memchr(p, '\n', (size_t)((char *)text.ptr + text.len - p));
        *end = '\0';
        if (end > p) {
            *array_push(names, n, cap) = p;
        }
    }
    if (n > 0) {
        qsort(names, n, sizeof *names, compare_names);
    }
    for (size_t i = 0; i < n; i++) {
        fn(arg, names[i]);
    }
    free(names);
    buf_fini(&text);
    return err;
}

static uint64_t files_room(void *ctx)
{
    return redis_session_room(&((struct redis_files *)ctx)->session);
}

static const char *files_error_text(void *ctx, int err)
{
    return redis_session_why(&((struct redis_files *)ctx)->session, err);
}

static void set_table(struct redis_files *f, struct files *out)
{
    *out = (struct files){.ctx = f,
                          .open = files_open,
                          .close = files_close,
                          .pread = files_pread,
                          .pwrite = files_pwrite,
                          .sync = files_sync,
                          .uncache = files_uncache,
                          .size = files_size,
                          .truncate = files_truncate,
                          .rename = files_rename,
                          .unlink = files_unlink,
                          .sync_dir = files_sync_dir,
                          .list = files_list,
                          .room = files_room,
                          .why = files_error_text,
                          .shared = true,
                          .zeroed = true};
}

enum store_status redis_files_open(const struct redis_link *link, const struct redis_files_options *o,
                                   struct files *out, struct buf *warnings, struct buf *error)
{
    struct redis_files *f = xcalloc(1, sizeof *f);
    enum store_status st = redis_session_open(&f->session, link, o, warnings, error);
    if (st == STORE_OK) {
        set_table(f, out);
    } else {
        free(f);
    }
    return st;
}

void redis_files_set_starting(struct files *files, bool starting)
{
    ((struct redis_files *)files->ctx)->session.starting = starting;
}

uint64_t redis_files_current_call(const struct files *files, unsigned lane)
{
    uint64_t calls = atomic_load(&((struct redis_files *)files->ctx)->session.calls[lane]);
    return calls % 2 == 1 ? calls : 0;
}

void redis_files_close(struct files *files)
{
    struct redis_files *f = files->ctx;
    for (int fd = 0; fd < HANDLES_MAX; fd++) {
        syn_assert(atomic_load(&f->handles[fd]) == NULL);
    }
    free(f);
    files->ctx = NULL;
}
