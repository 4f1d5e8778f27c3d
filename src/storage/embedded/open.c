/* Opening a data directory (docs/internals/disk.md, "Recovery"; W2, W6, W7).
 *
 * Responsible for the order of things at start: whose directory it is, leftovers, snapshots, the log (recovery.c), joining
 * the two, and counting the start. Nothing in the directory is changed before its identity was checked.
 * Invariants: until the identity has a floor nothing was ever promised, and everything found is a leftover of a creation
 * that did not finish; from then on a missing file is damage. */
#include "storage/embedded/cluster_meta_file.h"
#include "storage/embedded/snapshot_file.h"
#include "storage/embedded/embedded.h"
#include "storage/embedded/embedded_private.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

struct names {
    char (*v)[FILE_NAME_BYTES]; /* owned */
    size_t n;
};

struct opening {
    struct embedded *s;
    struct names names;
    uint64_t *numbers;      /* segments, ascending; owned */
    size_t n_numbers;
    struct replay *groups;  /* owned */
    bool fresh;
    uint64_t torn_bytes;
    struct buf known;       /* owned until it is handed over */
    struct buf damage;      /* likewise; options.salvage: a line for each */
    struct buf *error;
};

#define ADVICE "; move the data directory away and start the node with an empty one, which the others fill again: one node at a time"

static void collect(void *arg, const char *name)
{
    struct names *l = arg;
    size_t n = strlen(name);
    if (n >= FILE_NAME_BYTES) {
        return; /* no file of ours */
    }
    l->v = xreallocarray(l->v, l->n + 1, sizeof *l->v);
    memcpy(l->v[l->n++], name, n + 1);
}

/* What `error` says ends nothing when all that is wanted is what is left. */
static enum store_status salvaged(struct opening *o, enum store_status st)
{
    if (!o->s->upkeep.options.salvage || (st != STORE_CORRUPT && st != STORE_FAILED)) {
        return st;
    }
    buf_append_slice(&o->damage, buf_slice(o->error));
    if (o->damage.ptr[o->damage.len - 1] != '\n') {
        buf_put_u8(&o->damage, '\n');
    }
    buf_clear(o->error);
    o->s->upkeep.error = o->s->log.error = (struct side_error){0};
    return STORE_OK;
}

static bool has_suffix(const char *name, const char *suffix)
{
    size_t n = strlen(name), m = strlen(suffix);
    return n > m && strcmp(name + n - m, suffix) == 0;
}

static enum store_status io_failed(struct opening *o, const char *what, const char *path, int err)
{
    buf_printf(o->error, "cannot %s %s: %s", what, path, files_why(&o->s->upkeep.files, err));
    return err == -ENOSPC || err == -EDQUOT ? STORE_FULL : STORE_FAILED;
}

static enum store_status remove_file(struct opening *o, const char *name)
{
    const struct files *f = &o->s->upkeep.files;
    int err = f->unlink(f->ctx, name);
    err = err == 0 || err == -ENOENT ? f->sync_dir(f->ctx) : err;
    return err == 0 ? STORE_OK : io_failed(o, "remove", name, err);
}

static bool holds_data(const struct names *l)
{
    uint64_t number;
    uint32_t group;
    for (size_t i = 0; i < l->n; i++) {
        if (segment_number(l->v[i], &number) || snapshot_name_parse(l->v[i], &group, &number) ||
            backlog_name_parse(l->v[i], &group, &number)) {
            return true;
        }
    }
    return false;
}

/* Returns true if a directory with these files and no IDENTITY is new. Otherwise it appends the reason to `error`. */
static bool may_create_identity(const struct names *names, struct buf *error)
{
    bool has_data = holds_data(names);
    if (has_data) {
        buf_printf(error, "IDENTITY is missing beside log and snapshot files" ADVICE);
    }
    return !has_data;
}

static enum store_status create_identity(struct opening *o)
{
    struct identity *id = &o->s->upkeep.identity;
    if (!may_create_identity(&o->names, o->error)) {
        return STORE_CORRUPT;
    }
    id->node_uuid = hash_u64(o->s->upkeep.options.node_uuid_seed);
    id->node_uuid += id->node_uuid == 0;
    id->format = IDENTITY_FORMAT_FIRST;
    id->self = o->s->upkeep.options.self;
    id->cluster_key = o->s->upkeep.options.cluster_key;
    id->groups = o->s->upkeep.options.groups;
    buf_append_slice(&id->node_name, o->s->upkeep.options.node_name);
    int err = identity_write(&o->s->upkeep.files, id);
    return err == 0 ? STORE_OK : io_failed(o, "write", "IDENTITY", err);
}

/* What an identity file that is there means to these options. */
static enum store_status judge(enum identity_result found, const struct identity *id, int err, const struct store_options *options, struct buf *error)
{
    bool taken = found != IDENTITY_OK || (options->salvage && id->groups == options->groups);
    const char *why = taken ? NULL : identity_mismatch(id, options);
    if (found == IDENTITY_NEWER) {
        buf_printf(error, "this data directory has format %d, this program knows up to %d; start the newer version of "
                   "the program", err, IDENTITY_FORMAT);
    } else if (found == IDENTITY_BAD) {
        buf_printf(error, "IDENTITY, offset 0: its checksum is wrong" ADVICE);
    } else if (why != NULL) {
        buf_printf(error, "this data directory cannot be used: %s", why);
    }
    return found == IDENTITY_BAD ? STORE_CORRUPT : found == IDENTITY_NEWER || why != NULL ? STORE_MISMATCH : STORE_OK;
}

static enum store_status check_identity(struct opening *o)
{
    struct identity *id = &o->s->upkeep.identity;
    int err = 0;
    enum identity_result found = identity_read(&o->s->upkeep.files, id, &err);
    if (found == IDENTITY_NONE) {
        return create_identity(o);
    }
    return found == IDENTITY_IO ? io_failed(o, "read", "IDENTITY", err) : judge(found, id, err, &o->s->upkeep.options, o->error);
}

enum store_status embedded_check_identity(const struct files *f, const struct store_options *options, struct buf *error)
{
    struct identity id;
    int err = 0;
    enum identity_result found = identity_read(f, &id, &err);
    struct names names = {0};
    enum store_status st;
    if (found == IDENTITY_IO) {
        buf_printf(error, "cannot read IDENTITY: %s", files_why(f, err));
        st = STORE_FAILED;
    } else if (found == IDENTITY_NONE) {
        st = f->list(f->ctx, collect, &names) != 0 || may_create_identity(&names, error) ? STORE_OK : STORE_CORRUPT;
    } else {
        st = judge(found, &id, err, options, error);
    }
    free(names.v);
    identity_fini(&id);
    return st;
}

/* Temporary files always; everything when the directory was never finished. */
static enum store_status remove_leftovers(struct opening *o)
{
    enum store_status st = STORE_OK;
    for (size_t i = 0; st == STORE_OK && i < o->names.n; i++) {
        uint64_t number;
        bool unfinished = o->fresh && segment_number(o->names.v[i], &number);
        if (unfinished || has_suffix(o->names.v[i], ".tmp")) {
            st = remove_file(o, o->names.v[i]);
        }
    }
    return st;
}

static enum store_status open_snapshot(struct opening *o, uint32_t group, uint64_t index)
{
    struct upkeep_side *s = &o->s->upkeep;
    struct snapshot *n = &s->snapshots[group];
    char name[FILE_NAME_BYTES];
    snapshot_name(name, group, index);
    int err = 0, fd = s->files.open(s->files.ctx, name, false);
    const char *why = NULL;
    if (fd < 0) {
        return io_failed(o, "open", name, fd);
    }
    enum snapshot_result r = snapshot_peek(&s->files, fd, group, index, &n->term, &n->bytes, &n->attached, &why, &err);
    s->files.close(s->files.ctx, fd);
    if (r == SNAPSHOT_BAD) {
        buf_printf(o->error, "%s: %s" ADVICE, name, why);
        return STORE_CORRUPT;
    }
    if (r == SNAPSHOT_IO) {
        return io_failed(o, "read", name, err);
    }
    n->index = index;
    return STORE_OK;
}

/* Each backlog file that a newest snapshot needs is there; others, written since or given up, go: what they held is still in the log. */
static enum store_status check_backlogs(struct opening *o)
{
    uint32_t groups = o->s->upkeep.options.groups, group;
    uint64_t number;
    bool *some = xcalloc(groups, sizeof *some);
    for (size_t i = 0; i < o->names.n; i++) {
        if (backlog_name_parse(o->names.v[i], &group, &number) && group < groups) {
            some[group] = true;
        }
    }
    enum store_status st = STORE_OK;
    for (uint32_t g = 0; st == STORE_OK && g < groups; g++) {
        st = backlog_sync(&o->s->upkeep, g, buf_slice(&o->s->upkeep.snapshots[g].attached), SLICE_NONE);
        st = st == STORE_OK && some[g] ? backlog_keep(&o->s->upkeep, g, NULL, 0) : st;
        if (st != STORE_OK) {
            buf_append_str(o->error, o->s->upkeep.error.text);
            buf_append_str(o->error, st == STORE_CORRUPT ? ADVICE : "");
            st = salvaged(o, st);
        }
    }
    free(some);
    return st;
}

/* The newest of each group counts; older ones were about to be removed. */
static enum store_status find_snapshots(struct opening *o)
{
    enum store_status st = STORE_OK;
    uint64_t *newest = calloc(o->s->upkeep.options.groups, sizeof *newest), index;
    uint32_t group;
    syn_assert(newest != NULL);
    for (size_t i = 0; i < o->names.n; i++) {
        if (snapshot_name_parse(o->names.v[i], &group, &index) && group < o->s->upkeep.options.groups && index > newest[group]) {
            newest[group] = index;
        }
    }
    for (uint32_t g = 0; st == STORE_OK && g < o->s->upkeep.options.groups; g++) {
        st = newest[g] > 0 ? salvaged(o, open_snapshot(o, g, newest[g])) : STORE_OK;
    }
    for (size_t i = 0; st == STORE_OK && i < o->names.n; i++) {
        if (snapshot_name_parse(o->names.v[i], &group, &index) && group < o->s->upkeep.options.groups && index < newest[group]) {
            st = remove_file(o, o->names.v[i]);
        }
    }
    free(newest);
    return st;
}

static enum store_status log_result(struct opening *o, enum store_status st)
{
    if (st != STORE_OK) {
        buf_append_str(o->error, o->s->log.error.text);
    }
    return st;
}

static enum store_status create_log(struct opening *o)
{
    struct embedded *s = o->s;
    s->log.next_block = 1;
    enum store_status st = segments_prepare(&s->upkeep);
    if (st != STORE_OK) {
        buf_append_str(o->error, s->upkeep.error.text);
        return st;
    }
    embedded_handoff(s, STORE_BOTH);
    st = log_append(&s->log, SLICE_NONE);
    return log_result(o, st == STORE_OK ? log_sync(&s->log) : st);
}

static enum store_status read_log(struct opening *o)
{
    for (size_t i = 0; i < o->names.n; i++) { /* names ascend, and so do the numbers in them */
        uint64_t number;
        if (segment_number(o->names.v[i], &number)) {
            o->numbers = xreallocarray(o->numbers, o->n_numbers + 1, sizeof *o->numbers);
            o->numbers[o->n_numbers++] = number;
        }
    }
    enum store_status st = recovery_run(&o->s->log, o->s->upkeep.identity.floor, o->numbers, o->n_numbers, o->groups, &o->torn_bytes, o->error);
    if (!o->s->log.options.salvage || (st == STORE_OK && o->error->len == 0)) {
        return st;
    }
    st = salvaged(o, st == STORE_OK ? STORE_CORRUPT : st);
    for (size_t i = 0; st == STORE_OK && o->s->log.next_block == 0 && i < o->n_numbers; i++) { /* not one block could be read */
        char name[FILE_NAME_BYTES];
        segment_name(name, o->numbers[i]);
        st = remove_file(o, name);
    }
    return st == STORE_OK && o->s->log.next_block == 0 ? create_log(o) : st;
}

/* Of a replica that has ended files may be left; of the entries before its end nobody needs any. */
static enum store_status drop_ended(struct opening *o)
{
    enum store_status st = STORE_OK;
    struct upkeep_side *s = &o->s->upkeep;
    embedded_handoff(o->s, STORE_BOTH);
    for (uint32_t g = 0; st == STORE_OK && g < s->options.groups; g++) {
        segments_let_go(s, g);
        st = o->groups[g].commit == STORE_ENDED && !MUTANT("W14") ? snapshot_drop(s, g) : STORE_OK;
    }
    if (st != STORE_OK) {
        buf_append_str(o->error, s->error.text);
    }
    return st;
}

static enum store_status join_snapshots(struct opening *o)
{
    for (uint32_t g = 0; g < o->s->upkeep.options.groups; g++) {
        const struct snapshot *n = &o->s->upkeep.snapshots[g];
        replay_settle(&o->groups[g]);
        const char *why = replay_join_snapshot(&o->groups[g], n->index, n->term);
        if (why != NULL) {
            buf_printf(o->error, "group %" PRIu32 ", newest whole snapshot %" PRIu64 ": %s" ADVICE, g, n->index, why);
            if (salvaged(o, STORE_CORRUPT) != STORE_OK) {
                return STORE_CORRUPT;
            }
            replay_restart(&o->groups[g], n->index, n->term);
        }
    }
    return STORE_OK;
}

/* Writes down what was concluded from snapshots that the log does not mention, so that the log alone says it again. */
static enum store_status write_conclusions(struct opening *o)
{
    struct buf records = {0};
    for (uint32_t g = 0; g < o->s->upkeep.options.groups; g++) {
        struct replay *r = &o->groups[g];
        struct log_group *w = &o->s->log.groups[g];
        if (r->mark_index > w->mark_index) {
            log_put_snapshot_mark(&records, g, r->mark_index, r->mark_term, true);
        }
    }
    enum store_status st = records.len > 0 ? log_append(&o->s->log, buf_slice(&records)) : STORE_OK;
    st = log_result(o, st == STORE_OK ? log_sync(&o->s->log) : st);
    for (uint32_t g = 0; g < o->s->upkeep.options.groups; g++) {
        uint64_t last = replay_last(&o->groups[g]);
        o->s->log.groups[g].last_index = last > o->s->log.groups[g].mark_index ? last : o->s->log.groups[g].mark_index;
    }
    buf_fini(&records);
    return st;
}

static enum store_status read_known(struct opening *o)
{
    int err = cluster_meta_read(&o->s->upkeep.files, &o->known);
    if (err == -EBADMSG) {
        buf_printf(o->error, "KNOWN, offset 0: its checksum is wrong" ADVICE);
        return salvaged(o, STORE_CORRUPT);
    }
    /* The format rises only after KNOWN is durable. Without the file, the node would assume the first release's layout. */
    if (err == 0 && o->known.len == 0 && o->s->upkeep.identity.format > IDENTITY_FORMAT_FIRST) {
        buf_printf(o->error, "KNOWN is missing" ADVICE);
        return salvaged(o, STORE_CORRUPT);
    }
    return err == 0 ? STORE_OK : io_failed(o, "read", "KNOWN", err);
}

static enum store_status count_start(struct opening *o)
{
    struct identity *id = &o->s->upkeep.identity;
    id->incarnation++;
    id->floor = o->s->log.synced;
    int err = identity_write(&o->s->upkeep.files, id);
    return err == 0 ? STORE_OK : io_failed(o, "write", "IDENTITY", err);
}

static enum store_status open_steps(struct opening *o)
{
    struct upkeep_side *s = &o->s->upkeep;
    int err = s->files.list(s->files.ctx, collect, &o->names);
    if (err < 0) {
        return io_failed(o, "list", "the data directory", err);
    }
    enum store_status st = check_identity(o);
    o->fresh = s->identity.floor == 0;
    o->s->log.node_uuid = s->identity.node_uuid;
    st = st == STORE_OK ? read_known(o) : st;
    st = st == STORE_OK ? remove_leftovers(o) : st;
    st = st == STORE_OK ? find_snapshots(o) : st;
    st = st == STORE_OK ? check_backlogs(o) : st;
    if (st == STORE_OK) {
        st = o->fresh ? create_log(o) : read_log(o);
    }
    st = st == STORE_OK ? drop_ended(o) : st;
    st = st == STORE_OK ? join_snapshots(o) : st;
    st = st == STORE_OK ? write_conclusions(o) : st;
    return st == STORE_OK ? count_start(o) : st;
}

static uint64_t log_bytes_behind(const struct embedded *s, uint32_t group, uint64_t index)
{
    const struct segment_list *l = &s->upkeep.segments;
    size_t i = 0;
    while (i < l->n && l->v[i].max_index[group] <= index) {
        i++;
    }
    uint64_t bytes = i < l->n ? s->log.off : 0; /* the last is not full yet */
    for (; i + 1 < l->n; i++) {
        bytes += l->v[i].bytes;
    }
    return bytes;
}

static void hand_over(struct opening *o, struct store_recovery *out)
{
    const struct upkeep_side *s = &o->s->upkeep;
    embedded_handoff(o->s, STORE_BOTH);
    *out = (struct store_recovery){.fresh = o->fresh, .node_uuid = s->identity.node_uuid,
                                   .incarnation = s->identity.incarnation, .torn_bytes = o->torn_bytes,
                                   .blocks = o->s->log.next_block - 1,
                                   .segments = (uint32_t)s->segments.n, .n_groups = s->options.groups};
    buf_swap(&out->cluster_meta, &o->known);
    buf_swap(&out->damage, &o->damage);
    out->self = s->identity.self;
    buf_append_slice(&out->node_name, buf_slice(&s->identity.node_name));
    out->groups = xcalloc(s->options.groups, sizeof *out->groups);
    for (uint32_t g = 0; g < s->options.groups; g++) {
        struct replay *r = &o->groups[g];
        const struct snapshot *n = &s->snapshots[g];
        syn_assert(r->count <= UINT32_MAX);
        out->groups[g] = (struct store_group){
            .exists = r->exists, .term = r->term, .vote = r->vote, .commit = r->commit,
            .snapshot_index = n->index, .snapshot_term = n->term, .snapshot_bytes = n->bytes,
            .first_index = r->base + 1, .n_entries = (uint32_t)r->count, .run = r->run, .notes = r->notes,
            .log_bytes = log_bytes_behind(o->s, g, n->index)};
        r->run = r->notes = (struct buf){0};
    }
}

static struct embedded *embedded_new(const struct files *files, const struct store_options *o)
{
    struct embedded *s = xcalloc(1, sizeof *s);
    syn_assert(o->groups > 0 && o->segment_bytes >= SEGMENT_BYTES_MIN && o->segment_bytes % BLOCK_ALIGN == 0);
    s->base.table = &embedded_table;
    s->log = (struct log_side){.files = *files, .options = *o, .file.fd = -1, .next.fd = -1,
                               .groups = xcalloc(o->groups, sizeof *s->log.groups), .ended = xcalloc(o->groups, sizeof *s->log.ended)};
    s->upkeep = (struct upkeep_side){.files = *files, .options = *o, .ready.fd = -1, .room = UINT64_MAX,
                                     .snapshots = xcalloc(o->groups, sizeof *s->upkeep.snapshots), .ended = xcalloc(o->groups, sizeof *s->upkeep.ended)};
    s->log.error.files = &s->log.files;
    s->upkeep.error.files = &s->upkeep.files;
    s->handoff = (struct store_handoff){.ready.fd = -1, .ended = xcalloc(o->groups, sizeof *s->handoff.ended)};
    for (uint32_t g = 0; g < o->groups; g++) {
        s->upkeep.snapshots[g].writer.fd = -1;
    }
    return s;
}

static void upkeep_fini(struct upkeep_side *s)
{
    for (uint32_t g = 0; g < s->options.groups; g++) {
        struct snapshot *n = &s->snapshots[g];
        buf_fini(&n->attached);
        snapshot_decoder_fini(&n->verified);
        held_snapshots_fini(&n->holds);
        buf_fini(&n->writer.attached);
        buf_fini(&n->writer.head);
        if (n->writer.fd >= 0) {
            s->files.close(s->files.ctx, n->writer.fd);
        }
    }
    log_readers_fini(s);
    buf_fini(&s->read_body);
    segment_list_fini(&s->segments);
    free(s->ended);
    free(s->snapshots);
    identity_fini(&s->identity);
}

void embedded_close(struct store *base, bool clean)
{
    struct embedded *s = (struct embedded *)base;
    embedded_handoff(s, STORE_BOTH);
    if (clean && !s->log.error.failed && log_end(&s->log)) {
        embedded_handoff(s, STORE_BOTH);
        write_floor(&s->upkeep);
    }
    int fds[] = {s->log.file.fd, s->log.next.fd, s->handoff.ready.fd, s->upkeep.ready.fd};
    for (size_t i = 0; i < sizeof fds / sizeof fds[0]; i++) {
        if (fds[i] >= 0) {
            s->log.files.close(s->log.files.ctx, fds[i]);
        }
    }
    upkeep_fini(&s->upkeep);
    segment_list_fini(&s->log.recent);
    segment_list_fini(&s->handoff.segments);
    buf_fini(&s->log.block);
    for (uint32_t g = 0; g < s->log.options.groups; g++) {
        buf_fini(&s->log.groups[g].notes);
    }
    free(s->log.groups);
    free(s->log.ended);
    free(s->handoff.ended);
    free(s);
}

enum store_status embedded_open(const void *at, const struct store_options *options, struct store **out, struct store_recovery *recovered,
                                struct buf *error)
{
    struct opening o = {.s = embedded_new(at, options), .error = error};
    o.groups = xcalloc(options->groups, sizeof *o.groups);
    for (uint32_t g = 0; g < options->groups; g++) {
        o.groups[g].hold_bytes = options->hold_bytes != 0 ? options->hold_bytes : UINT64_MAX;
    }
    *out = NULL;
    *recovered = (struct store_recovery){0};
    enum store_status st = open_steps(&o);
    o.s->log.options.node_name = o.s->upkeep.options.node_name = SLICE_NONE; /* it was the caller's */
    if (st == STORE_OK) {
        hand_over(&o, recovered);
        *out = &o.s->base;
    } else {
        embedded_close(&o.s->base, false);
    }
    for (uint32_t g = 0; g < options->groups; g++) {
        replay_fini(&o.groups[g]);
    }
    buf_fini(&o.known);
    buf_fini(&o.damage);
    free(o.groups);
    free(o.numbers);
    free(o.names.v);
    return st;
}
