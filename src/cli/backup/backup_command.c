/* Implements `synaxis backup`, which writes the whole state of a running cluster to one file
 * (docs/internals/backup.md).
 *
 * The command requests a snapshot of every Raft group, and then downloads the snapshots in the same order. Group 0
 * comes last, because it lists the sessions and topics that the other groups refer to: a restore can bring those groups
 * in line with a newer list, but not with an older one. If NODE_TYPE gives services their own sets of groups, the first
 * group of each set holds such lists too, and comes just before group 0.
 *
 * A snapshot can disappear before it is downloaded, because its node restarted or its hold ended. The command
 * then requests a new snapshot of that group, and of the groups that come last.
 *
 * A PBFT cluster has only one group, which backup_pbft.c downloads. */
#include "cli/backup/backup_command.h"

#include "cli/backup/backup_pbft.h"
#include "cli/backup/backup_target.h"
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "client/system.h"
#include "communication/compressed_record.h"
#include "communication/resp.h"
#include "utils/alloc.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

enum { REQUEST_TIMEOUT_MS = 60000, POLL_MS = 20, SHOW_MS = 200, TRIES_MAX = 50, LAST_MAX = 8 };

/* The snapshot of one group that goes into the backup. */
struct backup_part {
    /* The snapshot's log index and the node that has it, as CLUSTER.BACKUP CUT reported them. */
    uint64_t index, source;
    bool ready;
};

struct backup {
    struct cli *c;
    /* For the base of an archive, these are its file, its cluster and its floor. Otherwise the path is NULL. */
    const char *base_path;
    uint64_t cluster_id, floor_bytes;
    struct backup_source source;
    bool pbft;
    struct backup_file file;
    struct backup_directory directory;
    struct buf settings, members;
    uint32_t groups, version;
    /* The groups whose snapshots must be newer than all others, such as group 0, in the order in which they are
     * taken. */
    uint32_t last[LAST_MAX], n_last;
    struct backup_part *snapshots; /* owned; indexed by group */
    uint32_t done;                 /* number of groups written to the file */
    uint64_t began_ms, shown_ms;
    /* True if a snapshot had to be requested again. The groups in `last` then need new snapshots too, so that theirs
     * remain the newest. */
    bool retaken;
};

static int send_request(struct backup *b, const struct words *w, slice_t *reply)
{
    return cli_ask_on(b->c, b->source.client, w->v, w->n, 0, now_ms() + REQUEST_TIMEOUT_MS, reply);
}

static int bad_reply(struct backup *b)
{
    fprintf(
        b->c->err,
        "synaxis: backup: cannot parse the node's reply; check that the nodes run the same version as this program\n");
    return CLI_FAILED;
}

static int write_failed(struct backup *b)
{
    fprintf(b->c->err, "synaxis: backup: %s\n", b->file.why);
    return CLI_IO;
}

static void show_progress(struct backup *b, bool last)
{
    uint64_t now = now_ms();
    bool terminal = isatty(fileno(b->c->err)) == 1;
    if (b->c->opt.quiet || b->base_path != NULL || (!last && (!terminal || now - b->shown_ms < SHOW_MS))) {
        return;
    }
    b->shown_ms = now;
    fputs(terminal ? "\r\033[K" : "", b->c->err);
    if (last) {
        fprintf(b->c->err, "%s: %u groups, %.1f MB in %.1f s\n", b->file.name, b->groups, (double)b->file.bytes / 1e6,
                (double)(now - b->began_ms) / 1e3);
    } else {
        fprintf(b->c->err, "group %u of %u, %.1f MB", b->done + 1, b->groups, (double)b->file.bytes / 1e6);
    }
    fflush(b->c->err);
}

static bool read_last(struct backup *b, slice_t reply, int64_t groups)
{
    slice_t list;
    struct resp_value v;
    if (!resp_map_value(reply, "last", &list)) {
        return false;
    }
    struct reader r = reader_of(list);
    bool ok = resp_next(&r, &v) && v.count > 0 && v.count <= LAST_MAX;
    for (uint32_t left = ok ? v.count : 0; ok && left > 0; left--) {
        ok = resp_next(&r, &v) && v.type == RT_INT && v.num >= 0 && v.num < groups;
        b->last[b->n_last++] = (uint32_t)v.num;
    }
    return ok;
}

static int open_base(struct backup *b, slice_t settings)
{
    char id[17];
    struct resp_value v;
    snprintf(id, sizeof id, "%016" PRIx64, b->cluster_id);
    if (!resp_map_get(settings, "cluster_id", &v) || !slice_eq(v.str, slice_str(id))) {
        fputs("synaxis: backup: a node is not in the archive's cluster: check --nodes\n", b->c->err);
        resp_client_leave(b->source.client);
        return CLI_FAILED;
    }
    bool is_open = backup_file_open(&b->file, b->base_path);
    b->file.floor_bytes = b->floor_bytes;
    return is_open ? CLI_OK : write_failed(b);
}

static bool is_pbft(slice_t settings_reply)
{
    static const char LINE[] = "CONSENSUS_TYPE=pbft\n";
    struct resp_value v;
    return resp_map_get(settings_reply, "settings", &v) && memmem(v.str.ptr, v.str.len, LINE, sizeof LINE - 1) != NULL;
}

/* Asks for the cluster's settings. Under PBFT, enough addresses turn verification on, which then covers this reply. */
static int ask_settings(struct backup *b, slice_t *reply)
{
    struct backup_source *from = &b->source;
    struct words w = WORDS("CLUSTER.BACKUP", "SETTINGS");
    int code = backup_source_ask(from, &w, reply);
    if (code == CLI_OK && from->quorum == NULL && from->client->n_endpoints >= QUORUM_NODES_MIN && is_pbft(*reply)) {
        code = quorum_open(b->c, from->client, &from->quorum);
        code = code == CLI_OK ? backup_source_ask(from, &w, reply) : code;
    }
    return code;
}

/* Reads the cluster's settings, and opens the file, whose name may depend on them. */
static int begin_backup(struct backup *b)
{
    struct resp_value groups, version, settings, members;
    slice_t reply;
    int code = ask_settings(b, &reply);
    if (code != CLI_OK) {
        return code;
    }
    if (!resp_map_get(reply, "groups", &groups) || !resp_map_get(reply, "version", &version) ||
        !resp_map_get(reply, "settings", &settings) || !resp_map_get(reply, "members", &members) || groups.num <= 0 ||
        groups.num > 65536 || !read_last(b, reply, groups.num)) {
        return bad_reply(b);
    }
    b->groups = (uint32_t)groups.num;
    b->version = (uint32_t)version.num;
    buf_append_slice(&b->settings, settings.str);
    buf_append_slice(&b->members, members.str);
    b->pbft = is_pbft(reply);
    if (b->c->opt.verify && !b->pbft) {
        fputs("synaxis: backup: --verify needs a PBFT cluster, and this one uses Raft: leave it out\n", b->c->err);
        return CLI_USAGE;
    }
    if (b->pbft && b->source.quorum == NULL) {
        fputs("synaxis: backup: this backup trusts one node; to verify it, list all nodes in --nodes\n", b->c->err);
    }
    b->snapshots = xcalloc(b->groups, sizeof *b->snapshots);
    return b->base_path != NULL ? open_base(b, reply) : backup_target_open(b->c, reply, &b->directory, &b->file);
}

static bool next_number(struct reader *r, uint64_t *out)
{
    struct resp_value v;
    if (!resp_next(r, &v)) {
        return false;
    }
    /* A number too large for a RESP integer arrives as a string. It has no NUL, but strtoull stops at the CR after
     * it. */
    *out = v.type == RT_INT ? (uint64_t)v.num : strtoull((const char *)v.str.ptr, NULL, 10);
    return true;
}

/* Requests a snapshot of the group, or polls whether the requested one is complete. */
static int request_snapshot(struct backup *b, uint32_t group)
{
    struct backup_part *snap = &b->snapshots[group];
    struct resp_value v;
    slice_t reply;
    uint64_t ready;
    struct words w = WORDS("CLUSTER.BACKUP", "CUT");
    words_number(&w, group);
    words_number(&w, snap->index);
    int code = send_request(b, &w, &reply);
    struct reader r = reader_of(reply);
    if (code != CLI_OK) {
        return code;
    }
    if (!resp_next(&r, &v) || v.type != RT_ARRAY || v.count != 3 || !next_number(&r, &ready) ||
        !next_number(&r, &snap->index) || !next_number(&r, &snap->source)) {
        return bad_reply(b);
    }
    snap->ready = ready != 0;
    return CLI_OK;
}

static bool is_last(const struct backup *b, uint32_t group)
{
    bool last = false;
    for (uint32_t i = 0; i < b->n_last; i++) {
        last = last || b->last[i] == group;
    }
    return last;
}

/* Requests snapshots of the groups in [from, to) in parallel, and waits until they are complete. If the range has more
 * than one group, it skips those in b->last, whose snapshots are taken one by one afterwards. */
static int make_snapshots(struct backup *b, uint32_t from, uint32_t to)
{
    int code = CLI_OK;
    uint32_t left = to - from;
    for (uint32_t g = from; g < to; g++) {
        b->snapshots[g] = (struct backup_part){.ready = to - from > 1 && is_last(b, g)};
    }
    while (code == CLI_OK && left > 0) {
        left = 0;
        for (uint32_t g = from; g < to && code == CLI_OK; g++) {
            code = b->snapshots[g].ready ? CLI_OK : request_snapshot(b, g);
            left += !b->snapshots[g].ready;
        }
        show_progress(b, false);
        if (left > 0 && code == CLI_OK) {
            sleep_ms(POLL_MS);
        }
    }
    return code;
}

enum piece { PIECE_MORE, PIECE_LAST, PIECE_GONE, PIECE_FAILED };

/* Downloads the piece of the group's snapshot at *offset, writes it to the file and advances *offset. Returns
 * PIECE_GONE if the snapshot no longer exists. On PIECE_FAILED, *code is the exit code. */
static enum piece read_piece(struct backup *b, uint32_t group, uint64_t *offset, int *code)
{
    struct resp_value v, data;
    slice_t reply;
    uint64_t last;
    struct words w = WORDS("CLUSTER.BACKUP", "READ");
    words_number(&w, group);
    words_number(&w, b->snapshots[group].source);
    words_number(&w, b->snapshots[group].index);
    words_number(&w, *offset);
    *code = send_request(b, &w, &reply);
    struct reader r = reader_of(reply);
    if (*code != CLI_OK) {
        return PIECE_FAILED;
    }
    if (!resp_next(&r, &v) || (v.type == RT_ARRAY && (v.count != 2 || !resp_next(&r, &data) || data.type != RT_BULK ||
                                                      !next_number(&r, &last)))) {
        *code = bad_reply(b);
        return PIECE_FAILED;
    }
    if (v.type != RT_ARRAY) {
        return PIECE_GONE;
    }
    *offset += data.str.len;
    if (data.str.len > 0 &&
        !backup_file_put(&b->file, &(struct backup_record){.type = BACKUP_DATA, .data = data.str})) {
        *code = write_failed(b);
        return PIECE_FAILED;
    }
    return last ? PIECE_LAST : PIECE_MORE;
}

static int read_group(struct backup *b, uint32_t group)
{
    int code = CLI_OK;
    for (int tries = 0; tries < TRIES_MAX; tries++) {
        uint64_t offset = 0;
        enum piece p = PIECE_MORE;
        if (!backup_file_put(&b->file, &(struct backup_record){
                                           .type = BACKUP_GROUP, .group = group, .index = b->snapshots[group].index})) {
            return write_failed(b);
        }
        while (p == PIECE_MORE) {
            p = read_piece(b, group, &offset, &code);
            show_progress(b, false);
        }
        if (p != PIECE_GONE) {
            b->done += p == PIECE_LAST;
            return code;
        }
        b->retaken = true;
        code = make_snapshots(b, group, group + 1);
        if (code != CLI_OK) {
            return code;
        }
    }
    fprintf(b->c->err,
            "synaxis: backup: the snapshot of group %" PRIu32
            " keeps disappearing, because nodes restart or their disks are nearly full; see synaxis status\n",
            group);
    return CLI_FAILED;
}

static int make_all_snapshots(struct backup *b)
{
    int code = b->groups > 1 ? make_snapshots(b, 0, b->groups) : CLI_OK;
    for (uint32_t i = 0; i < b->n_last && code == CLI_OK; i++) {
        code = make_snapshots(b, b->last[i], b->last[i] + 1);
    }
    return code;
}

static int read_all(struct backup *b)
{
    int code = CLI_OK;
    for (uint32_t g = 0; g < b->groups && code == CLI_OK; g++) {
        code = is_last(b, g) ? CLI_OK : read_group(b, g);
    }
    for (uint32_t i = 0; i < b->n_last && code == CLI_OK; i++) {
        code = b->retaken ? make_snapshots(b, b->last[i], b->last[i] + 1) : CLI_OK;
        code = code == CLI_OK ? read_group(b, b->last[i]) : code;
    }
    return code;
}

static int write_all(struct backup *b)
{
    bool compresses = b->base_path != NULL;
    struct backup_record head = {.type = BACKUP_HEAD,
                                 .format = compresses ? COMPRESSED_FORMAT : BACKUP_FORMAT,
                                 .groups = b->groups,
                                 .cluster_version = b->version,
                                 .wall_ms = unix_time_ms(),
                                 .fixed_settings = buf_slice(&b->settings),
                                 .cluster = buf_slice(&b->members)};
    int code = b->pbft ? CLI_OK : make_all_snapshots(b);
    if (code == CLI_OK && !backup_file_put(&b->file, &head)) {
        return write_failed(b);
    }
    if (code == CLI_OK) {
        code = b->pbft ? backup_pbft_download(&b->source, &b->file) : read_all(b);
    }
    if (code == CLI_OK &&
        (!backup_file_put(&b->file, &(struct backup_record){.type = BACKUP_END, .wall_ms = unix_time_ms()}) ||
         !backup_file_finish(&b->file))) {
        return write_failed(b);
    }
    return code;
}

static int take_backup(struct backup *b, struct resp_client *client)
{
    struct cli *c = b->c;
    b->file.fd = -1;
    b->began_ms = now_ms();
    b->source = (struct backup_source){.c = c, .client = client};
    int code = c->opt.verify ? quorum_open(c, client, &b->source.quorum) : CLI_OK;
    code = code == CLI_OK ? begin_backup(b) : code;
    code = code == CLI_OK ? write_all(b) : code;
    if (code == CLI_OK && b->base_path == NULL) {
        show_progress(b, true);
        code = backup_target_completed(c, client, b->pbft, &b->directory);
    }
    backup_file_close(&b->file);
    quorum_close(b->source.quorum);
    buf_fini(&b->settings);
    buf_fini(&b->members);
    free(b->snapshots);
    return code;
}

int backup_write_base(struct cli *c, struct resp_client *client, const char *path, uint64_t cluster_id,
                      uint64_t floor_bytes)
{
    return take_backup(
        &(struct backup){.c = c, .base_path = path, .cluster_id = cluster_id, .floor_bytes = floor_bytes}, client);
}

static int run(struct cli *c, struct resp_client *client)
{
    return c->opt.follow ? archive_follow(c, client) : take_backup(&(struct backup){.c = c}, client);
}

int cmd_backup(struct cli *c)
{
    int code = backup_target_check(c);
    if (code == CLI_OK && c->opt.retire != NULL) {
        struct words w = WORDS("CLUSTER.BACKUP", "RETIRE", c->opt.retire);
        return cli_request(c, &w, 0, cli_show);
    }
    return code == CLI_OK ? cli_with_client(c, run) : code;
}
