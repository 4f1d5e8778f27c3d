/* Reads a backup file (backup_reader.h). The first pass verifies all of it before anything is written, and the second
 * delivers its snapshots. */
#include "io/offline/backup_reader.h"

#include "communication/compressed_record.h"
#include "io/exit_codes.h"
#include "nodes/base_node/recovery/backup_parts.h"
#include "nodes/base_node/recovery/reseed.h"
#include "nodes/node.h"
#include "utils/alloc.h"

#include <errno.h>
#include <stdlib.h>

enum {
    SNAPSHOT_TERM_AT = 24 /* docs/internals/disk.md, "Snapshot files" */,
    SNAPSHOT_HEAD_BYTES = 40,
};

static int damaged(struct backup_reader *s, const char *why)
{
    buf_printf(s->error, "%s, offset %llu: %s", s->name, (unsigned long long)s->at, why);
    return EXIT_DATA;
}

/* Reads the next record into s->r. Returns 0 or an exit code. */
static int next_record(struct backup_reader *s)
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
    /* If this fails, the record stays compressed, and backup_get reports that. */
    compressed_record_unpack(&s->record, BACKUP_DATA, BACKUP_HEAD_BYTES + BACKUP_DATA_MAX + BACKUP_TAIL_BYTES);
    const char *why = got == size - sizeof head ? backup_get(buf_slice(&s->record), &s->r, &s->digest)
                                                : "the file ends unexpectedly: it was truncated";
    if (why != NULL) {
        return damaged(s, why);
    }
    s->at += size;
    return 0;
}

static int begin_reading(struct backup_reader *s)
{
    rewind(s->in);
    s->at = 0;
    backup_digest_begin(&s->digest);
    int code = next_record(s);
    return code == 0 && s->r.type != BACKUP_HEAD ? damaged(s, "it is not a Synaxis backup") : code;
}

/* Verifies the whole file, and collects its header fields and the offset of each group's snapshot. Returns 0 or an exit
 * code. */
static int check_file(struct backup_reader *s)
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
    s->index = xcalloc(s->groups, sizeof *s->index);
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
            s->index[s->r.group] = s->r.index;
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

int backup_reader_open(struct backup_reader *s, const char *file, struct buf *error)
{
    *s = (struct backup_reader){.error = error};
    snprintf(s->name, sizeof s->name, "%s", file);
    s->in = fopen(file, "rbe");
    if (s->in == NULL) {
        buf_printf(error, "cannot read %s: %s", file, strerror(errno));
        return EXIT_IO;
    }
    int code = check_file(s);
    s->is_verified = code == 0;
    return code;
}

void backup_reader_close(struct backup_reader *s)
{
    if (s->in != NULL) {
        fclose(s->in);
    }
    free(s->newest);
    free(s->index);
    buf_fini(&s->creation_settings);
    buf_fini(&s->members);
    buf_fini(&s->record);
    *s = (struct backup_reader){0};
}

struct piece {
    struct store *store;
    uint32_t group;
    uint64_t index, term, offset;
    struct buf data;
};

static enum store_status write_piece(struct backup_reader *s, struct piece *p, bool last)
{
    if (p->offset == 0 && p->data.len >= SNAPSHOT_HEAD_BYTES) {
        p->term = le64_get(p->data.ptr + SNAPSHOT_TERM_AT);
    }
    enum store_status st =
        store_snapshot_write_raw(p->store, p->group, p->index, p->term, p->offset, buf_slice(&p->data), last);
    if (st != STORE_OK) {
        buf_printf(s->error, "%s: group %u cannot be written: %s", s->name, p->group,
                   store_error(p->store, STORE_UPKEEP));
    }
    p->offset += p->data.len;
    buf_clear(&p->data);
    return st;
}

/* A piece is written only after the following record has been read, because the store must be told which piece is
 * a snapshot's last. */
int backup_reader_import(struct backup_reader *s, struct store *store, const bool *wanted)
{
    struct piece p = {.store = store, .group = UINT32_MAX};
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
            bool counts = s->r.group < s->groups && s->newest[s->r.group] == at && wanted[s->r.group];
            p.group = counts ? s->r.group : UINT32_MAX;
            p.index = s->r.index;
            p.offset = 0;
        } else if (code == 0 && s->r.type == BACKUP_DATA && p.group != UINT32_MAX) {
            buf_append_slice(&p.data, s->r.data);
        }
    }
    buf_fini(&p.data);
    return code != 0 ? code : store_exit(st);
}

int backup_reader_load_parts(struct backup_reader *s, struct store *store, struct node *n)
{
    uint32_t record = 0;
    int code = begin_reading(s);
    while (code == 0 && s->r.type != BACKUP_END) {
        uint64_t at = s->at;
        code = next_record(s);
        if (code == 0 && s->r.type == BACKUP_DATA && at > s->newest[0]) {
            code = store_exit(node_reseed_load_part(n, store, record++, s->r.data, s->error));
        }
    }
    return code == 0 && !backup_parts_complete(n) ? damaged(s, "parts of the snapshot are missing") : code;
}
