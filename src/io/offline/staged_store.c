/* Builds a store under temporary file names (staged_store.h). The file IDENTITY, which marks a directory as a node's,
 * is renamed last. If the renaming is interrupted, a node finds data files without IDENTITY and reports damage, instead
 * of starting with part of the data. */
#include "io/offline/staged_store.h"

#include "io/offline/files_overlay.h"
#include "io/server.h"
#include "nodes/node.h"
#include "nodes/queue_node/log/queue_log_verify.h"
#include "utils/array.h"
#include "utils/config.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SEGMENT_BYTES = 16 * 1024 * 1024, HOLD_BYTES = 1024 * 1024, NAME_BYTES = 256 };

#define PREFIX "unfinished."

/* --- File operations that add PREFIX to every name */

static const char *staged_name(const char *name, char out[NAME_BYTES])
{
    snprintf(out, NAME_BYTES, PREFIX "%s", name);
    return out;
}

static const struct files *backend_files(void *ctx)
{
    return &((struct staged_store *)ctx)->backend.files;
}

static int staged_open(void *ctx, const char *path, bool create)
{
    char name[NAME_BYTES];
    return backend_files(ctx)->open(backend_files(ctx)->ctx, staged_name(path, name), create);
}

static void staged_close(void *ctx, int fd)
{
    backend_files(ctx)->close(backend_files(ctx)->ctx, fd);
}
static ssize_t staged_pread(void *ctx, int fd, void *p, size_t n, uint64_t off)
{
    return backend_files(ctx)->pread(backend_files(ctx)->ctx, fd, p, n, off);
}
static ssize_t staged_pwrite(void *ctx, int fd, const void *p, size_t n, uint64_t off)
{
    return backend_files(ctx)->pwrite(backend_files(ctx)->ctx, fd, p, n, off);
}
static int staged_sync(void *ctx, int fd)
{
    return backend_files(ctx)->sync(backend_files(ctx)->ctx, fd);
}
static int staged_uncache(void *ctx, int fd)
{
    return backend_files(ctx)->uncache(backend_files(ctx)->ctx, fd);
}
static void staged_direct(void *ctx, int fd)
{
    backend_files(ctx)->direct(backend_files(ctx)->ctx, fd);
}
static int64_t staged_size(void *ctx, int fd)
{
    return backend_files(ctx)->size(backend_files(ctx)->ctx, fd);
}
static int staged_truncate(void *ctx, int fd, uint64_t size)
{
    return backend_files(ctx)->truncate(backend_files(ctx)->ctx, fd, size);
}
static int staged_allocate(void *ctx, int fd, uint64_t from, uint64_t to)
{
    return backend_files(ctx)->allocate(backend_files(ctx)->ctx, fd, from, to);
}

static int staged_rename(void *ctx, const char *from, const char *to)
{
    char a[NAME_BYTES], b[NAME_BYTES];
    return backend_files(ctx)->rename(backend_files(ctx)->ctx, staged_name(from, a), staged_name(to, b));
}

static int staged_unlink(void *ctx, const char *path)
{
    char name[NAME_BYTES];
    return backend_files(ctx)->unlink(backend_files(ctx)->ctx, staged_name(path, name));
}

static int staged_sync_dir(void *ctx)
{
    return backend_files(ctx)->sync_dir(backend_files(ctx)->ctx);
}

struct listing {
    void (*fn)(void *arg, const char *name);
    void *arg;
};

static void list_staged_file(void *arg, const char *name)
{
    const struct listing *l = arg;
    if (strncmp(name, PREFIX, sizeof PREFIX - 1) == 0) {
        l->fn(l->arg, name + sizeof PREFIX - 1);
    }
}

static int staged_list(void *ctx, void (*fn)(void *arg, const char *name), void *arg)
{
    return backend_files(ctx)->list(backend_files(ctx)->ctx, list_staged_file, &(struct listing){fn, arg});
}

static const char *staged_why(void *ctx, int err)
{
    return backend_files(ctx)->why(backend_files(ctx)->ctx, err);
}
static uint64_t staged_room(void *ctx)
{
    return backend_files(ctx)->room(backend_files(ctx)->ctx);
}

/* --- Creating and publishing the store */

struct names {
    char (*v)[NAME_BYTES];
    size_t n, cap;
};

static void collect_name(void *arg, const char *name)
{
    struct names *l = arg;
    array_reserve(l->v, l->cap, l->n + 1);
    snprintf(l->v[l->n++], NAME_BYTES, "%s", name);
}

/* Removes all staged files, whether this attempt or an interrupted earlier one wrote them. */
static void remove_staged_files(struct staged_store *p)
{
    struct names l = {0};
    staged_list(p, collect_name, &l);
    for (size_t i = 0; i < l.n; i++) {
        staged_unlink(p, l.v[i]);
    }
    free(l.v);
}

/* A callback for files.list that sets the bool at `arg` if `name` is one of a node's data files. */
static void find_data(void *arg, const char *name)
{
    bool data = strcmp(name, "IDENTITY") == 0 || strcmp(name, "KNOWN") == 0 || strncmp(name, "log-", 4) == 0 ||
                strncmp(name, "snap-", 5) == 0 || strncmp(name, "back-", 5) == 0;
    *(bool *)arg = *(bool *)arg || data;
}

static void wrap_backend(struct staged_store *p)
{
    p->files = *backend_files(p);
    p->files.ctx = p;
    p->files.open = staged_open;
    p->files.close = staged_close;
    p->files.pread = staged_pread;
    p->files.pwrite = staged_pwrite;
    p->files.sync = staged_sync;
    p->files.uncache = staged_uncache;
    p->files.size = staged_size;
    p->files.truncate = staged_truncate;
    p->files.rename = staged_rename;
    p->files.unlink = staged_unlink;
    p->files.sync_dir = staged_sync_dir;
    p->files.list = staged_list;
    p->files.room = staged_room;
    p->files.why = backend_files(p)->why != NULL ? staged_why : NULL;
    p->files.direct = backend_files(p)->direct != NULL ? staged_direct : NULL;
    p->files.allocate = backend_files(p)->allocate != NULL ? staged_allocate : NULL;
    p->location = (struct store_location){p->backend.location.table, &p->files};
}

enum store_status staged_store_create_scratch(struct staged_store *p, struct buf *error)
{
    const char *dir = getenv("TMPDIR");
    *p = (struct staged_store){.is_scratch = true};
    store_backend_init(&p->backend, BACKEND_TOOL);
    enum store_status st =
        files_overlay_open_empty(dir != NULL && *dir != '\0' ? dir : "/var/tmp", &p->backend.files, error);
    wrap_backend(p);
    return st;
}

enum store_status staged_store_create(struct staged_store *p, struct config *c, struct buf *error)
{
    bool data = false;
    *p = (struct staged_store){0};
    enum store_status st = store_backend_open(c, server_random(), BACKEND_TOOL, &p->backend, error);
    if (st != STORE_OK) {
        p->backend.files.ctx = NULL;
        return st;
    }
    wrap_backend(p);
    int err = backend_files(p)->list(backend_files(p)->ctx, find_data, &data);
    if (err < 0 || data) {
        if (err < 0) {
            buf_printf(error, "cannot read %s: %s", p->backend.description, files_why(backend_files(p), err));
        } else {
            buf_printf(
                error,
                "%s already holds a node's data: nothing was changed. Move that data away, or choose another location",
                p->backend.description);
        }
        store_backend_close(&p->backend);
        p->backend.files.ctx = NULL;
        return err < 0 ? STORE_FAILED : STORE_MISMATCH;
    }
    remove_staged_files(p);
    return STORE_OK;
}

enum store_status staged_store_open(struct staged_store *p, const struct config *c, const struct node_options *o,
                                    struct buf *error)
{
    struct store_options so = {.node_uuid_seed = server_random(),
                               .self = o->self,
                               .node_name = slice_str(config_self(c)->name),
                               .cluster_key = o->cluster_key,
                               .groups = o->groups,
                               .segment_bytes = SEGMENT_BYTES,
                               .hold_bytes = HOLD_BYTES,
                               .backlog_check = queue_log_check_bytes};
    return store_open(&p->location, &so, &p->store, &p->recovered, error);
}

void staged_store_close(struct staged_store *p)
{
    store_recovered_free(&p->recovered);
    store_close(p->store);
    p->store = NULL;
}

void staged_store_clear(struct staged_store *p)
{
    if (p->store != NULL) {
        staged_store_close(p);
    }
    remove_staged_files(p);
}

static int publish_file(struct staged_store *p, const char *name)
{
    char from[NAME_BYTES];
    return backend_files(p)->rename(backend_files(p)->ctx, staged_name(name, from), name);
}

static int publish_files(struct staged_store *p)
{
    struct names l = {0};
    int err = staged_list(p, collect_name, &l);
    for (size_t i = 0; i < l.n && err >= 0; i++) {
        err = strcmp(l.v[i], "IDENTITY") != 0 ? publish_file(p, l.v[i]) : 0;
    }
    free(l.v);
    err = err >= 0 ? staged_sync_dir(p) : err;
    err = err >= 0 ? publish_file(p, "IDENTITY") : err;
    return err >= 0 ? staged_sync_dir(p) : err;
}

enum store_status staged_store_finish(struct staged_store *p, bool ok, struct buf *error)
{
    if (p->backend.files.ctx == NULL) {
        return STORE_OK;
    }
    if (p->store != NULL) {
        staged_store_close(p);
    }
    int err = ok ? publish_files(p) : 0;
    if (err < 0) {
        buf_printf(error, "cannot rename the new files to their final names: %s", files_why(backend_files(p), err));
    }
    remove_staged_files(p);
    if (p->is_scratch) {
        files_overlay_close(&p->backend.files);
    } else {
        store_backend_close(&p->backend);
    }
    p->backend.files.ctx = NULL;
    return err < 0 ? STORE_FAILED : STORE_OK;
}
