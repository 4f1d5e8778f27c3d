/* Implements CLUSTER.BACKUP, the command through which `synaxis backup` fetches snapshots. Any node accepts it. */
#include "communication/resp_fields.h"
#include "nodes/base_node/recovery/backup_notice.h"
#include "nodes/base_node/recovery/backup_source.h"
#include "nodes/base_node/recovery/reseed.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/doors/door.h"
#include "nodes/doors/server/cmd_archive.h"

/* Appends the groups that a backup must snapshot after all others, in that order. Services that run on the same nodes
 * form a "class" and share a range of groups. The last groups to snapshot are the first of each range, ending with
 * group 0, because a restore makes the other groups consistent with them. */
static void put_last_groups(const struct service_layout *s, struct buf *out)
{
    resp_array(out, s->n_classes > 0 ? s->n_classes : 1);
    for (uint32_t i = s->n_classes; i > 1; i--) {
        resp_u64(out, s->classes[i - 1].groups.first);
    }
    resp_u64(out, 0);
}

/* Appends the ID that names the cluster's backups. A PBFT cluster that was never restored has no cluster ID, and uses
 * its identity from FEATURE_PBFT_IDENTITY on. The result is empty while this node knows neither. */
static void put_cluster_id(const struct node *n, struct buf *out)
{
    const struct group_checkpoints *pbft = n->groups[0].checkpoints;
    uint64_t number = n->cluster_id == 0 && pbft != NULL ? pbft->history.identity : n->cluster_id;
    struct buf id = {0};
    if (number != 0) {
        buf_printf(&id, "%016llx", (unsigned long long)number);
    }
    resp_bulk(out, buf_slice(&id));
    buf_fini(&id);
}

static void put_settings(struct call *c)
{
    struct buf members = {0};
    reseed_put_members(&c->n->opt, &members);
    resp_map(c->reply, 6);
    resp_field_u64(c->reply, "groups", c->n->opt.groups);
    resp_bulk_str(c->reply, "last");
    put_last_groups(&c->n->layout, c->reply);
    resp_field_u64(c->reply, "version", c->n->cluster_version);
    resp_field_str(c->reply, "settings", c->n->opt.creation_settings);
    resp_field_bulk(c->reply, "members", buf_slice(&members));
    resp_bulk_str(c->reply, "cluster_id");
    put_cluster_id(c->n, c->reply);
    buf_fini(&members);
}

static void request_snapshot(struct call *c)
{
    uint64_t group, index;
    if (arg_u64(c, c->argv[2], "the group", 0, c->n->opt.groups - 1, &group) &&
        arg_u64(c, c->argv[3], "the index", 0, UINT64_MAX, &index)) {
        struct request *r = call_request(c, (uint32_t)group, REQUEST_READ, false);
        buf_put_u8(&r->payload, SERVICE_ADMIN);
        buf_put_u8(&r->payload, BACKUP_SNAPSHOT);
        buf_put_u64(&r->payload, index);
        call_submit(c, r);
    }
}

static void request_read(struct call *c)
{
    uint64_t group, source, index, offset;
    if (arg_u64(c, c->argv[2], "the group", 0, c->n->opt.groups - 1, &group) &&
        arg_u64(c, c->argv[3], "the origin", 0, UINT64_MAX, &source) &&
        arg_u64(c, c->argv[4], "the index", 0, UINT64_MAX, &index) &&
        arg_u64(c, c->argv[5], "the offset", 0, UINT64_MAX, &offset)) {
        struct request *r = call_request(c, (uint32_t)group, REQUEST_READ, false);
        buf_put_u8(&r->payload, SERVICE_ADMIN);
        buf_put_u8(&r->payload, BACKUP_READ);
        buf_put_u64(&r->payload, source);
        buf_put_u64(&r->payload, index);
        buf_put_u64(&r->payload, offset);
        buf_put_u32(&r->payload, BACKUP_READ_MAX);
        call_submit(c, r);
    }
}

/* Submits BACKUP_MANIFEST, or BACKUP_PART if the command has a part number. */
static void request_pbft(struct call *c)
{
    uint64_t index, number = 0;
    bool part = c->argc == 4;
    if (arg_u64(c, c->argv[2], "the index", 0, UINT64_MAX, &index) &&
        (!part || arg_u64(c, c->argv[3], "the part", 0, UINT32_MAX, &number))) {
        struct request *r = call_request(c, 0, REQUEST_READ, false);
        buf_put_u8(&r->payload, SERVICE_ADMIN);
        buf_put_u8(&r->payload, part ? BACKUP_PART : BACKUP_MANIFEST);
        buf_put_u64(&r->payload, index);
        if (part) {
            buf_put_u32(&r->payload, (uint32_t)number);
        }
        call_submit(c, r);
    }
}

/* Handles the subcommands that both protocols have. Returns false for any other. */
static bool handle_common(struct call *c)
{
    if (slice_ieq(c->argv[1], "SETTINGS") && c->argc == 2) {
        put_settings(c);
    } else if (slice_ieq(c->argv[1], "DONE") && c->argc == 2) {
        backup_notice_broadcast(c->n);
        resp_simple(c->reply, "OK");
    } else {
        return archive_handle_subcommand(c);
    }
    return true;
}

static void handle_raft(struct call *c)
{
    if (slice_ieq(c->argv[1], "CUT") && c->argc == 4) {
        request_snapshot(c);
    } else if (slice_ieq(c->argv[1], "READ") && c->argc == 6) {
        request_read(c);
    } else if (!handle_common(c)) {
        call_error(
            c, "ERR",
            "syntax error: CLUSTER.BACKUP SETTINGS, CUT group index, READ group origin index offset, DONE, "
            "MARK [PARTIAL], LOG cluster group first last, HOLD archive mark-time gap-time mark, REPORT condition "
            "location archive, or RETIRE id");
    }
}

static void handle_pbft(struct call *c)
{
    if ((slice_ieq(c->argv[1], "MANIFEST") && c->argc == 3) || (slice_ieq(c->argv[1], "PART") && c->argc == 4)) {
        request_pbft(c);
    } else if (!handle_common(c)) {
        call_error(c, "ERR",
                   "syntax error: under PBFT, CLUSTER.BACKUP takes SETTINGS, MANIFEST index, PART index number, or "
                   "DONE");
    }
}

static void handle_backup(struct call *c)
{
    (consensus_is_bft(c->n->opt.protocol) ? handle_pbft : handle_raft)(c);
}

static const struct command ROWS[] = {
    {"CLUSTER.BACKUP", -2, CMD_READ | CMD_ADMIN | CMD_BIG_REPLY, handle_backup, "cluster",
     "Serves synaxis backup. It returns the cluster's settings, takes a snapshot of a Raft group, reads part of that "
     "snapshot, or reports a complete backup to the nodes' metrics. For a continuous archive, it returns a mark or "
     "committed entries, holds the log, records the archive's condition, or retires it.",
     "SETTINGS | CUT group index | READ group origin index offset | MANIFEST index | PART index number | DONE | "
     "MARK [PARTIAL] | LOG cluster group first last | HOLD archive mark-time gap-time mark | REPORT condition location "
     "archive | RETIRE "
     "id",
     "0.4.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_backup_rows = COMMAND_TABLE(ROWS);
