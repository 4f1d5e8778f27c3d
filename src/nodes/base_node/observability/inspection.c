/* Assembles the inspection report from a restored node's groups and services. The data directory is opened by
 * io/offline/inspect_directory.c. */
#include "nodes/base_node/observability/inspection.h"

#include "communication/resp_fields.h"
#include "nodes/node_state.h"
#include "storage/store.h"

#include <stdio.h>

struct buf *inspection_row(struct inspection *in, const char *list)
{
    uint32_t i = 0;
    while (i < in->n && strcmp(in->lists[i].name, list) != 0) {
        i++;
    }
    syn_assert(i < INSPECTION_LISTS_MAX);
    in->n = i == in->n ? i + 1 : in->n;
    in->lists[i].name = list;
    in->lists[i].n++;
    return &in->lists[i].rows;
}

static void put_members(const struct node *n, const struct consensus_config *c, struct buf *out)
{
    for (uint32_t i = 0; i < c->count; i++) {
        const char *name = node_name_of(n, c->members[i].id);
        char number[16];
        /* A data directory of cluster version 1 does not store the members' names. */
        snprintf(number, sizeof number, "%u", c->members[i].id);
        buf_printf(out, "%s%s%s", i > 0 ? " " : "", name[0] == '?' ? number : name,
                   c->members[i].voter ? "" : " (learner)");
    }
}

static void put_group(const struct node *n, const struct node_group *g, const struct store_group *sg,
                      struct inspection *in)
{
    struct buf *row = inspection_row(in, "groups"), members = {0};
    uint64_t committed = sg->commit > sg->snapshot_index ? sg->commit : sg->snapshot_index;
    /* If neither an entry nor a snapshot records the group's configuration, it was computed from the CLUSTER_NODES
     * setting of the first start. The data directory does not store that setting, so the members are left blank. */
    if (!g->recover.config_computed) {
        put_members(n, &g->recover.config, &members);
    }
    resp_map(row, 7);
    resp_field_u64(row, "group", g->id);
    resp_field_u64(row, "term", sg->term);
    resp_field_u64(row, "snapshot_index", sg->snapshot_index);
    /* This is the commit index as far as this disk knows it. The cluster may have committed more. */
    resp_field_u64(row, "committed_index", committed < g->applied ? committed : g->applied);
    resp_field_u64(row, "last_index", g->applied);
    resp_field_u64(row, "log_time_ms", g->applied_time);
    resp_field_bulk(row, "members", buf_slice(&members));
    buf_fini(&members);
}

static void put_damage(slice_t lines, struct inspection *in)
{
    while (lines.len > 0) {
        const uint8_t *end = memchr(lines.ptr, '\n', lines.len);
        size_t len = end != NULL ? (size_t)(end - lines.ptr) : lines.len;
        if (len > 0) {
            struct buf *row = inspection_row(in, "damage");
            resp_map(row, 1);
            resp_field_bulk(row, "problem", slice_of(lines.ptr, len));
        }
        lines = slice_of(lines.ptr + len + (end != NULL), lines.len - len - (end != NULL));
    }
}

void node_inspect(struct node *n, const struct store_recovery *r, struct buf *out)
{
    struct inspection in = {0};
    struct buf members = {0};
    put_damage(buf_slice(&r->damage), &in);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (n->groups[i].hosted) {
            put_group(n, &n->groups[i], &r->groups[i], &in);
        }
    }
    services_each (s) {
        if ((*s)->inspect != NULL) {
            (*s)->inspect(n, &in);
        }
    }
    /* Without the file KNOWN, only a snapshot that follows a membership change has the whole list. */
    bool members_known =
        r->cluster_meta.len > 0 || (n->members_version > 0 && n->members_version <= r->groups[0].snapshot_index);
    for (uint32_t i = 0; members_known && i < n->opt.n_members; i++) {
        buf_printf(&members, "%s%s@%s:%u", i > 0 ? "," : "", n->opt.members[i].name, n->opt.members[i].host,
                   n->opt.members[i].peer_port);
    }
    resp_map(out, 6 + in.n);
    resp_field_bulk(out, "node", slice_str(n->name));
    resp_field_bulk(out, "cluster_nodes", buf_slice(&members));
    resp_field_u64(out, "cluster_version", n->cluster_version);
    resp_field_u64(out, "groups_of_cluster", n->opt.groups);
    resp_field_u64(out, "starts", r->incarnation - 1); /* Opening the directory to inspect it counted as one. */
    resp_field_u64(out, "damaged", r->damage.len > 0);
    for (uint32_t i = 0; i < in.n; i++) {
        resp_bulk_str(out, in.lists[i].name);
        resp_array(out, in.lists[i].n);
        buf_append_slice(out, buf_slice(&in.lists[i].rows));
        buf_fini(&in.lists[i].rows);
    }
    buf_fini(&members);
}
