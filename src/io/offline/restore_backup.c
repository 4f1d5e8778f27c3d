/* Restores a backup file (restore_backup.h). The file is read twice. The first pass verifies all of it before anything
 * is written. The second writes its snapshots to a new store as if a peer had sent them, and the node then restores
 * itself from that store as it does at any start. A PBFT backup holds the parts of a snapshot instead of a snapshot
 * file, and the second pass loads those into the node directly. */
#include "io/offline/restore_backup.h"

#include "communication/backup_codec.h"
#include "communication/resp_fields.h"
#include "io/offline/data_owner.h"
#include "io/security/node_keys.h"
#include "io/offline/reseed_common.h"
#include "io/offline/staged_store.h"
#include "io/server.h"
#include "nodes/base_node/membership/service_layout.h"
#include "nodes/base_node/membership/keyspace_layout.h"
#include "nodes/base_node/observability/inspection.h"
#include "nodes/base_node/recovery/backup_parts.h"
#include "nodes/base_node/recovery/reseed.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/node.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

enum {
    EXIT_USAGE = 2,
    EXIT_DATA = 65,
    EXIT_IO = 74,
    SNAPSHOT_TERM_AT = 24 /* docs/internals/disk.md, "Snapshot files" */,
    SNAPSHOT_HEAD_BYTES = 40,
    /* How far --cluster-time may be behind and ahead of this machine's clock. */
    CLUSTER_TIME_BEHIND_S = 3600,
    CLUSTER_TIME_AHEAD_S = 60,
};

struct restore_state;

/* The steps that differ between the backups of Raft and PBFT clusters. Those with a result return 0 or an exit code. */
struct restore_steps {
    int (*check_options)(struct restore_state *s);
    int (*import)(struct restore_state *s); /* fills the store before the node exists, or is NULL */
    int (*load)(struct restore_state *s, struct node *n);
    void (*print_next_steps)(const struct restore_state *s);
};

struct restore_state {
    const struct restore_steps *steps;
    FILE *in;
    const char *name;
    struct buf *report, *error;
    struct config config;
    struct node_options options;
    struct node_keys keys; /* PBFT only. It has no keys, and computes digests. */
    uint64_t cluster_time; /* --cluster-time in Unix seconds, or 0 */
    struct staged_store staged;
    struct backup_digest digest;
    struct buf record;
    struct backup_record r; /* the record that was read last */
    uint64_t at;            /* file offset of the next record */
    uint32_t groups, cluster_version;
    /* The Unix time at which the backup ended, and the highest snapshot index in it. */
    uint64_t began_ms, wall_ms, highest; /* The backup began at began_ms, and ended at wall_ms. */
    /* For each group, the file offset of its last BACKUP_GROUP record, or 0 if it has none. A group has several such
     * records if the backup had to restart the download of its snapshot, and only the last one counts. The array is
     * owned. */
    uint64_t *newest;
    struct buf creation_settings, members; /* the old cluster's fixed settings, and its members' names */
};

static int damaged(struct restore_state *s, const char *why)
{
    buf_printf(s->error, "%s, offset %llu: %s", s->name, (unsigned long long)s->at, why);
    return EXIT_DATA;
}

/* Reads the next record into s->r. Returns 0 or an exit code. */
static int next_record(struct restore_state *s)
{
    uint8_t head[BACKUP_HEAD_BYTES];
    size_t got = fread(head, 1, sizeof head, s->in), size = got == sizeof head ? backup_record_size(head) : 0;
    if (ferror(s->in)) {
        buf_printf(s->error, "cannot read %s: %s", s->name, strerror(errno));
        return EXIT_IO;
    }
    if (size == 0) {
        return damaged(s, got == sizeof head ? s->at == 0 ? "it is not a Synaxis backup" : "a record is damaged"
                                             : "the file ends unexpectedly: it was truncated");
    }
    buf_clear(&s->record);
    buf_append(&s->record, head, sizeof head);
    got = fread(buf_reserve(&s->record, size - sizeof head), 1, size - sizeof head, s->in);
    s->record.len += got;
    const char *why = got == size - sizeof head ? backup_get(buf_slice(&s->record), &s->r, &s->digest)
                                                : "the file ends unexpectedly: it was truncated";
    if (why != NULL) {
        return damaged(s, why);
    }
    s->at += size;
    return 0;
}

static int begin_reading(struct restore_state *s)
{
    rewind(s->in);
    s->at = 0;
    backup_digest_begin(&s->digest);
    int code = next_record(s);
    return code == 0 && s->r.type != BACKUP_HEAD ? damaged(s, "it is not a Synaxis backup") : code;
}

/* Verifies the whole file, and collects its header fields and the offset of each group's snapshot. Returns 0 or an exit
 * code. */
static int check_file(struct restore_state *s)
{
    int code = begin_reading(s);
    if (code != 0) {
        return code;
    }
    s->began_ms = s->r.wall_ms;
    s->groups = s->r.groups;
    if (s->groups == 0 || s->groups > NODE_GROUPS_MAX) {
        return damaged(s, "the number of groups is invalid");
    }
    s->newest = xcalloc(s->groups, sizeof *s->newest);
    buf_append_slice(&s->creation_settings, s->r.fixed_settings);
    buf_append_slice(&s->members, s->r.cluster);
    s->cluster_version = s->r.cluster_version;
    uint64_t at = s->at;
    while ((code = next_record(s)) == 0 && s->r.type != BACKUP_END) {
        if (s->r.type == BACKUP_HEAD || (s->r.type == BACKUP_GROUP && s->r.group >= s->groups)) {
            return damaged(s, "a record is out of order or names an unknown group");
        }
        if (s->r.type == BACKUP_GROUP) {
            s->newest[s->r.group] = at;
            s->highest = s->r.index > s->highest ? s->r.index : s->highest;
        }
        at = s->at;
    }
    s->wall_ms = s->r.wall_ms;
    for (uint32_t g = 0; code == 0 && g < s->groups; g++) {
        code = s->newest[g] == 0 ? damaged(s, "a group is missing") : 0;
    }
    return code == 0 && fgetc(s->in) != EOF ? damaged(s, "there is data after the end of the backup") : code;
}

struct piece {
    uint32_t group;
    uint64_t index, term, offset;
    struct buf data;
};

static enum store_status write_piece(struct restore_state *s, struct piece *p, bool last)
{
    if (p->offset == 0 && p->data.len >= SNAPSHOT_HEAD_BYTES) {
        p->term = le64_get(p->data.ptr + SNAPSHOT_TERM_AT);
    }
    enum store_status st =
        store_snapshot_write_raw(s->staged.store, p->group, p->index, p->term, p->offset, buf_slice(&p->data), last);
    if (st != STORE_OK) {
        buf_printf(s->error, "%s: group %u cannot be written: %s", s->name, p->group,
                   store_error(s->staged.store, STORE_UPKEEP));
    }
    p->offset += p->data.len;
    buf_clear(&p->data);
    return st;
}

/* Writes each group's snapshot to the staged store. A piece is written only after the following record has been read,
 * because the store must be told which piece is a snapshot's last. */
static int import(struct restore_state *s)
{
    struct piece p = {.group = UINT32_MAX};
    enum store_status st = STORE_OK;
    int code = begin_reading(s);
    while (code == 0 && st == STORE_OK && s->r.type != BACKUP_END) {
        uint64_t at = s->at;
        code = next_record(s);
        bool other = s->r.type != BACKUP_DATA;
        if (code == 0 && p.group != UINT32_MAX && p.data.len > 0) {
            st = write_piece(s, &p, other);
        }
        if (code == 0 && s->r.type == BACKUP_GROUP) {
            p.group = s->newest[s->r.group] == at ? s->r.group : UINT32_MAX;
            p.index = s->r.index;
            p.offset = 0;
        } else if (code == 0 && s->r.type == BACKUP_DATA && p.group != UINT32_MAX) {
            buf_append_slice(&p.data, s->r.data);
        }
    }
    buf_fini(&p.data);
    return code != 0 ? code : st != STORE_OK ? reseed_exit_code(st) : 0;
}

static int load_imported(struct restore_state *s, struct node *n)
{
    return reseed_exit_code(node_restore(n, s->staged.store, &s->staged.recovered, s->error));
}

/* Loads the snapshot of a PBFT backup into the node. */
static int load_parts(struct restore_state *s, struct node *n)
{
    uint32_t record = 0;
    int code = begin_reading(s);
    while (code == 0 && s->r.type != BACKUP_END) {
        uint64_t at = s->at;
        code = next_record(s);
        if (code == 0 && s->r.type == BACKUP_DATA && at > s->newest[0]) {
            code = reseed_exit_code(node_reseed_load_part(n, s->staged.store, record++, s->r.data, s->error));
        }
    }
    return code == 0 && !backup_parts_complete(n) ? damaged(s, "parts of the snapshot are missing") : code;
}

static int begin_cluster(struct restore_state *s)
{
    /* --cluster-time is in whole seconds, and stands for the end of that second. */
    uint64_t index, now_ms = s->cluster_time != 0 ? s->cluster_time * 1000 + 999 : reseed_wall_ms();
    int code = reseed_first_index(now_ms, s->wall_ms, s->highest, &index, s->error);
    if (code != 0) {
        return code;
    }
    s->options.node_uuid = s->staged.recovered.node_uuid;
    s->options.incarnation = s->staged.recovered.incarnation;
    s->options.log_blocks = s->staged.recovered.blocks;
    struct node *n = node_new(&s->options, &s->staged.recovered, 1, now_ms);
    node_reseed_begin(n, reseed_new_cluster_id(), index);
    code = s->steps->load(s, n);
    struct reseed job = {
        .index = index, .backup_time_ms = s->wall_ms, .disk = s->options.node_uuid, .from = s->staged.store};
    code = code == 0 ? reseed_exit_code(node_reseed(n, &job, s->staged.store, s->error)) : code;
    node_free(n);
    return code;
}

static int build_store(struct restore_state *s)
{
    enum store_status st = staged_store_create(&s->staged, &s->config, s->error);
    st = st == STORE_OK ? staged_store_open(&s->staged, &s->config, &s->options, s->error) : st;
    int code = st == STORE_OK && s->steps->import != NULL ? s->steps->import(s) : reseed_exit_code(st);
    if (code == 0) { /* Reopen the store, so that recovery finds the imported snapshots. */
        staged_store_close(&s->staged);
        st = staged_store_open(&s->staged, &s->config, &s->options, s->error);
        code = st == STORE_OK ? begin_cluster(s) : reseed_exit_code(st);
    }
    st = staged_store_finish(&s->staged, code == 0, s->error);
    return code == 0 ? reseed_exit_code(st) : code;
}

static void format_time(uint64_t wall_ms, char out[32])
{
    time_t t = (time_t)(wall_ms / 1000);
    struct tm tm;
    strftime(out, 32, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&t, &tm));
}

static void restore_state_fini(struct restore_state *s)
{
    fclose(s->in);
    free(s->newest);
    buf_fini(&s->creation_settings);
    buf_fini(&s->members);
    buf_fini(&s->record);
}

int inspect_backup(const char *file, struct buf *reply, struct buf *error)
{
    struct restore_state s = {.in = fopen(file, "rbe"), .name = file, .error = error};
    char made[32];
    if (s.in == NULL) {
        buf_printf(error, "cannot read %s: %s", file, strerror(errno));
        return EXIT_IO;
    }
    int code = check_file(&s);
    if (code == 0) {
        format_time(s.wall_ms, made);
        resp_map(reply, 6);
        resp_field_bulk(reply, "backup_of", buf_slice(&s.members));
        resp_field_bulk(reply, "made", slice_str(made));
        resp_field_u64(reply, "cluster_version", s.cluster_version);
        resp_field_u64(reply, "groups_of_cluster", s.groups);
        resp_field_u64(reply, "bytes", s.at);
        resp_field_u64(reply, "damaged", 0);
    }
    restore_state_fini(&s);
    return code;
}

/* Checks what all nodes of a PBFT cluster need in order to reach the same state. Returns 0 or an exit code. */
static int check_pbft(struct restore_state *s)
{
    uint64_t now = reseed_wall_ms() / 1000, at = s->cluster_time;
    struct buf members = {0};
    reseed_put_members(&s->options, &members);
    bool same_members = slice_eq(buf_slice(&members), buf_slice(&s->members));
    buf_fini(&members);
    if (!same_members) {
        buf_printf(s->error, "the members of a PBFT cluster are fixed: CLUSTER_NODES must name %.*s, at any addresses",
                   (int)s->members.len, (const char *)s->members.ptr);
    } else if (at == 0) {
        buf_printf(s->error,
                   "this is the backup of a PBFT cluster, so every node is restored from it, and all must use the same "
                   "time: add --cluster-time %llu on each",
                   (unsigned long long)now);
    } else if (at + CLUSTER_TIME_BEHIND_S < now || at > now + CLUSTER_TIME_AHEAD_S || at < s->wall_ms / 1000) {
        buf_printf(s->error,
                   "--cluster-time must be within the last hour and after the backup, because new fencing tokens are "
                   "derived from it: check this machine's clock, and restore every node with --cluster-time %llu",
                   (unsigned long long)now);
    } else {
        node_keys_init_empty(&s->keys);
        s->options.crypto = &s->keys.crypto;
        s->options.seed = at; /* Every node then iterates over its hash tables in the same order. */
        return 0;
    }
    return EXIT_USAGE;
}

static int check_raft(struct restore_state *s)
{
    if (s->cluster_time != 0) {
        buf_append_str(s->error, "--cluster-time is only for backups of PBFT clusters: leave it out");
        return EXIT_USAGE;
    }
    return 0;
}

static void print_raft_steps(const struct restore_state *s)
{
    reseed_print_next_steps(&s->config, s->report);
}

static void print_pbft_steps(const struct restore_state *s)
{
    data_owner_report(&s->config, s->report);
    buf_printf(s->report, "restore the other nodes from the same file with --cluster-time %llu, then start all\n",
               (unsigned long long)s->cluster_time);
}

static const struct restore_steps STEPS_OF_RAFT = {check_raft, import, load_imported, print_raft_steps};
static const struct restore_steps STEPS_OF_PBFT = {check_pbft, NULL, load_parts, print_pbft_steps};

static int prepare_options(struct restore_state *s)
{
    bool pbft = consensus_is_bft(consensus_protocol(config_text(&s->config, SETTING_CONSENSUS_TYPE)));
    if (config_number(&s->config, SETTING_GROUPS) != s->groups || (pbft && s->groups != 1)) {
        s->at = 0;
        return damaged(s, "the number of groups contradicts the cluster's settings");
    }
    server_node_options(&s->config, &s->options);
    node_reseed_options(&s->options, buf_slice(&s->creation_settings));
    s->steps = pbft ? &STEPS_OF_PBFT : &STEPS_OF_RAFT;
    return s->steps->check_options(s);
}

static void print_result(const struct restore_state *s)
{
    char made[32];
    format_time(s->began_ms, made); /* Later writes may be missing. */
    buf_printf(s->report, "%s starts a new cluster with the data that %.*s had at %s\n", config_self(&s->config)->name,
               (int)s->members.len, (const char *)s->members.ptr, made);
    s->steps->print_next_steps(s);
}

int restore_backup(const char *file, uint64_t cluster_time, int n, char *const *settings, struct buf *report,
                   struct buf *error)
{
    struct restore_state s = {
        .in = fopen(file, "rbe"), .name = file, .cluster_time = cluster_time, .report = report, .error = error};
    if (s.in == NULL) {
        buf_printf(error, "cannot read %s: %s", file, strerror(errno));
        return EXIT_IO;
    }
    umask(077);
    int code = server_settings(n, settings, &s.config, error) ? check_file(&s) : EXIT_USAGE;
    slice_t created = buf_slice(&s.creation_settings);
    if (code == 0 && !(config_adopt_fixed(&s.config, created, error) &&
                       config_adopt_fixed(&s.config, layout_streams_line(created), error) &&
                       config_adopt_fixed(&s.config, keyspace_layout_line(created), error))) {
        code = EXIT_USAGE;
    }
    code = code == 0 ? prepare_options(&s) : code;
    if (code == 0) {
        data_owner_assign(&s.config, NULL, n, settings);
        code = build_store(&s);
    }
    if (code == 0) {
        print_result(&s);
    }
    restore_state_fini(&s);
    config_fini(&s.config);
    return code;
}
