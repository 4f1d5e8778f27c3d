/* Computes, formats and parses the service layout, which says which groups hold each service. Services that run on the
 * same nodes form a class, and share a range of groups. Every function depends only on its arguments, because all nodes
 * must reach the same result.
 *
 * The members' types, and changes to them, are handled in node_types.c. */
#include "nodes/base_node/membership/service_layout.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"
#include "utils/hash_ring.h"

#include <stdlib.h>

#define LAYOUT_PREFIX "NODE_TYPES="

/* This may follow the classes in the layout line. A release that does not know it cannot parse the line, and so refuses
 * the cluster and its backups. */
#define STREAMS_WITH_KEYS "streams_with_cache"

/* The layout line of a resharded cluster has this in place of the classes, and older releases refuse it likewise. */
#define SPLITS_PREFIX LAYOUT_PREFIX "all;shards="

/* Returns the service that has bit `number`, or NULL if there is none. Only services with a node_type have a bit. */
static const struct service *typed_service(uint32_t number)
{
    services_each (s) {
        if ((*s)->node_type != NULL && number-- == 0) {
            return *s;
        }
    }
    return NULL;
}

uint32_t layout_all_services(void)
{
    uint32_t n = 0;
    while (typed_service(n) != NULL) {
        n++;
    }
    return (1u << n) - 1;
}

uint32_t layout_service_bit(const struct service *s)
{
    for (uint32_t i = 0; typed_service(i) != NULL; i++) {
        if (typed_service(i) == s) {
            return 1u << i;
        }
    }
    return 0;
}

void layout_service_names(uint32_t services, char separator, struct buf *out)
{
    const struct service *s;
    bool first = true;
    for (uint32_t i = 0; (s = typed_service(i)) != NULL; i++) {
        if (services >> i & 1) {
            if (!first) {
                buf_put_u8(out, (uint8_t)separator);
            }
            buf_append_str(out, s->node_type);
            first = false;
        }
    }
}

/* Derives `all` and `groups_of` from the layout's classes. */
static void fill_service_spans(struct service_layout *s, uint32_t groups)
{
    s->all = s->n_classes == 0 ? layout_all_services() : 0;
    services_each (v) {
        s->groups_of[(*v)->id] = (struct group_span){0, groups};
        s->spread_of[(*v)->id] = (*v)->spread;
    }
    for (uint32_t i = 0; i < s->n_classes; i++) {
        s->all |= s->classes[i].services;
        services_each (v) {
            if (s->classes[i].services & layout_service_bit(*v)) {
                s->groups_of[(*v)->id] = s->classes[i].groups;
            }
        }
    }
}

static bool has_service(const struct service_layout *s, uint8_t id)
{
    return (layout_service_bit(service_by_id(id)) & s->all) != 0;
}

void layout_place_streams(struct service_layout *s, bool with_keys)
{
    uint8_t keys = SERVICE_CACHE, messages = SERVICE_QUEUE;
    bool has_messages = has_service(s, messages);
    s->missing = 0;
    services_each (v) {
        s->missing |= (uint32_t)((layout_service_bit(*v) & ~s->all) != 0) << (*v)->id;
    }
    s->has_keys = has_service(s, keys);
    s->messages_apart = s->has_keys && has_messages && s->groups_of[messages].first != s->groups_of[keys].first;
    s->streams_apart = s->messages_apart && !with_keys;
    s->stream_service = s->streams_apart || (has_messages && !s->has_keys) ? messages : keys;
    if (!s->has_keys) { /* Streams are the only keys. */
        s->groups_of[keys] = s->groups_of[messages];
    }
}

static uint64_t nodes_with(const struct layout_node *nodes, uint32_t n, uint32_t service)
{
    uint64_t set = 0;
    for (uint32_t i = 0; i < n; i++) {
        set |= (uint64_t)(nodes[i].services >> service & 1) << i;
    }
    return set;
}

static uint32_t count_nodes(uint64_t set)
{
    return (uint32_t)__builtin_popcountll(set);
}

/* Divides the groups among the classes of services. sets[i] is a bit set of the nodes that serve class i. Every class
 * starts with one group, and each remaining group goes to the class that has the most nodes per group. */
static void distribute_groups(struct service_layout *s, const uint64_t *sets, uint32_t groups)
{
    for (uint32_t left = groups - s->n_classes; left > 0 && s->n_classes > 0; left--) {
        uint32_t best = 0;
        for (uint32_t i = 1; i < s->n_classes; i++) {
            bool more = count_nodes(sets[i]) * s->classes[best].groups.count >
                        count_nodes(sets[best]) * s->classes[i].groups.count;
            best = more ? i : best;
        }
        s->classes[best].groups.count++;
    }
    for (uint32_t i = 1; i < s->n_classes; i++) {
        s->classes[i].groups.first = s->classes[i - 1].groups.first + s->classes[i - 1].groups.count;
    }
}

bool layout_compute(const struct layout_node *nodes, uint32_t n, uint32_t groups, struct service_layout *out)
{
    uint64_t sets[SERVICE_IDS] = {0};
    *out = (struct service_layout){0};
    syn_assert(n <= NODE_MEMBERS_MAX);
    for (uint32_t i = 0; typed_service(i) != NULL; i++) {
        uint64_t set = nodes_with(nodes, n, i);
        uint32_t at = 0;
        while (at < out->n_classes && sets[at] != set) {
            at++;
        }
        if (set != 0 && at == out->n_classes) {
            sets[out->n_classes++] = set;
            out->classes[at].groups.count = 1;
        }
        out->classes[at].services |= set != 0 ? 1u << i : 0;
    }
    if (out->n_classes > groups) {
        return false;
    }
    distribute_groups(out, sets, groups);
    if (out->n_classes == 1 && out->classes[0].services == layout_all_services()) {
        *out = (struct service_layout){0};
    }
    fill_service_spans(out, groups);
    layout_place_streams(out, false);
    return true;
}

void layout_format(const struct service_layout *s, struct buf *out)
{
    if (s->splits.n_splits > 0) {
        buf_append_str(out, SPLITS_PREFIX);
        shard_map_format(&s->splits, out);
        buf_put_u8(out, '\n');
    }
    for (uint32_t i = 0; i < s->n_classes; i++) {
        buf_append_str(out, i == 0 ? LAYOUT_PREFIX : ",");
        layout_service_names(s->classes[i].services, '+', out);
        buf_printf(out, ":%u", s->classes[i].groups.count);
    }
    buf_append_str(out, s->messages_apart && !s->streams_apart ? "," STREAMS_WITH_KEYS : "");
    buf_append_str(out, s->n_classes > 0 ? "\n" : "");
}

slice_t layout_find_line(slice_t settings)
{
    size_t name = strlen(LAYOUT_PREFIX);
    while (settings.len > 0) {
        const uint8_t *end = memchr(settings.ptr, '\n', settings.len);
        size_t len = end != NULL ? (size_t)(end - settings.ptr) + 1 : settings.len;
        if (len > name && memcmp(settings.ptr, LAYOUT_PREFIX, name) == 0) {
            return slice_of(settings.ptr, len);
        }
        settings = slice_of(settings.ptr + len, settings.len - len);
    }
    return SLICE_NONE;
}

/* Returns the text before the first character that is in `ends`, and removes both from *text. */
static slice_t next_token(slice_t *text, const char *ends)
{
    size_t len = 0;
    while (len < text->len && strchr(ends, text->ptr[len]) == NULL) {
        len++;
    }
    slice_t token = slice_of(text->ptr, len);
    size_t consumed = len < text->len ? len + 1 : len;
    *text = slice_of(text->ptr + consumed, text->len - consumed);
    return token;
}

static uint32_t bit_of_name(slice_t name)
{
    services_each (s) {
        if ((*s)->node_type != NULL && slice_eq(name, slice_str((*s)->node_type))) {
            return layout_service_bit(*s);
        }
    }
    return 0;
}

/* Parses one class of the layout line: its services and their number of groups, such as "queue_node+cache_node:12".
 * Returns false if it is malformed. */
static bool parse_class(slice_t text, struct layout_class *c)
{
    slice_t names = next_token(&text, ":");
    while (names.len > 0) {
        uint32_t bit = bit_of_name(next_token(&names, "+"));
        if (bit == 0 || c->services & bit) {
            return false;
        }
        c->services |= bit;
    }
    for (size_t i = 0; i < text.len && c->groups.count <= NODE_GROUPS_MAX; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9') {
            return false;
        }
        c->groups.count = c->groups.count * 10 + text.ptr[i] - '0';
    }
    return c->services != 0 && c->groups.count > 0 && c->groups.count <= NODE_GROUPS_MAX;
}

bool layout_parse(slice_t line, uint32_t groups, struct service_layout *out)
{
    uint32_t next = 0, seen = 0;
    *out = (struct service_layout){0};
    size_t prefix = strlen(SPLITS_PREFIX);
    if (line.len > prefix && memcmp(line.ptr, SPLITS_PREFIX, prefix) == 0) {
        line = slice_of(line.ptr + prefix, line.len - prefix);
        if (!shard_map_parse(next_token(&line, "\n"), groups, &out->splits)) {
            return false;
        }
    } else if (line.len > 0) {
        next_token(&line, "=");
        line = next_token(&line, "\n");
    }
    while (line.len > 0 && !slice_eq(line, SLICE_LIT(STREAMS_WITH_KEYS))) {
        struct layout_class c = {.groups.first = next};
        if (out->n_classes == SERVICE_IDS || !parse_class(next_token(&line, ","), &c) || seen & c.services) {
            return false;
        }
        next += c.groups.count;
        seen |= c.services;
        out->classes[out->n_classes++] = c;
    }
    fill_service_spans(out, groups);
    layout_place_streams(out, line.len > 0);
    return (out->n_classes == 0 || next == groups) && (line.len == 0 || out->messages_apart);
}

slice_t layout_streams_line(slice_t settings)
{
    struct service_layout s;
    layout_parse(layout_find_line(settings), 0, &s); /* Only the sum of the groups is not checked this way. */
    if (!s.messages_apart) {
        return SLICE_NONE;
    }
    return s.streams_apart ? SLICE_LIT("STREAMS_WITH=queue\n") : SLICE_LIT("STREAMS_WITH=cache\n");
}

uint64_t layout_cluster_key(uint64_t cluster_key, slice_t line)
{
    return line.len == 0 ? cluster_key : (cluster_key & UINT32_MAX) | hash_bytes(cluster_key, line) << 32;
}

uint32_t layout_group_services(const struct service_layout *s, uint32_t group)
{
    for (uint32_t i = 0; i < s->n_classes; i++) {
        if (group - s->classes[i].groups.first < s->classes[i].groups.count) {
            return s->classes[i].services;
        }
    }
    return s->all;
}

uint32_t layout_node_services(const struct service_layout *s, uint32_t node_type)
{
    uint32_t has = s->n_classes == 0 ? s->all : 0;
    for (uint32_t i = 0; i < s->n_classes; i++) {
        bool covered = (s->classes[i].services & ~node_type) == 0;
        has |= covered ? s->classes[i].services : 0;
    }
    return has;
}

static void place_span(const uint32_t *ids, uint32_t n, uint32_t virtual_nodes, struct group_span groups,
                       uint32_t replicas, uint32_t *rows)
{
    uint32_t row_len = replicas < n ? replicas : n;
    uint32_t *placed = xcalloc((size_t)groups.count * row_len, sizeof *placed);
    ring_place(ids, n, virtual_nodes, groups.count, row_len, placed);
    for (uint32_t g = 0; g < groups.count; g++) {
        memcpy(&rows[(size_t)(groups.first + g) * replicas], &placed[(size_t)g * row_len], row_len * sizeof *rows);
    }
    free(placed);
}

/* Lists the nodes that serve all of `services`, or all nodes if there is none. Returns their number. */
static uint32_t nodes_for(uint32_t services, const struct layout_node *nodes, uint32_t n, uint32_t *ids,
                          uint32_t *zones)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n; i++) {
        if ((services & ~nodes[i].services) == 0) {
            zones[count] = nodes[i].zone;
            ids[count++] = nodes[i].id;
        }
    }
    return count > 0 || services == 0 ? count : nodes_for(0, nodes, n, ids, zones);
}

void layout_place(const struct service_layout *s, const struct layout_node *nodes, uint32_t n, uint32_t virtual_nodes,
                  uint32_t groups, uint32_t replicas, uint32_t *rows)
{
    const struct layout_class all = {.groups = {0, groups}}, *classes = s->n_classes > 0 ? s->classes : &all;
    uint32_t ids[NODE_MEMBERS_MAX] = {0}, zones[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < s->n_classes || i == 0; i++) {
        uint32_t count = nodes_for(classes[i].services, nodes, n, ids, zones);
        place_span(ids, count, virtual_nodes, classes[i].groups, replicas, rows);
    }
}

static struct replica_table table_part(const struct replica_table *t, struct group_span groups)
{
    return (struct replica_table){groups.count, t->width, &t->rows[(size_t)groups.first * t->width]};
}

static void swap_with_first_row(const struct replica_table *t, uint32_t group)
{
    for (uint32_t i = 0, *row = &t->rows[(size_t)group * t->width]; i < t->width; i++) {
        uint32_t id = row[i];
        row[i] = t->rows[i];
        t->rows[i] = id;
    }
}

/* In a cluster that began with KEYSPACE=single, the groups 1 to `last` are not shards, and may be almost empty. The
 * shards are therefore balanced as a class of their own, for which group 0 is moved next to the appended groups. */
static void balance_shards_apart(uint32_t last, const struct layout_node *nodes, uint32_t n,
                                 const struct replica_table *before, struct replica_table *out)
{
    const struct service_layout apart = {.n_classes = 2,
                                         .classes = {{.groups = {0, last}}, {.groups = {last, out->groups - last}}}};
    size_t bytes = (size_t)before->groups * before->width * sizeof *before->rows;
    struct replica_table from = {before->groups, before->width, memcpy(xmalloc(bytes), before->rows, bytes)};
    swap_with_first_row(&from, last);
    layout_balance(&apart, nodes, n, &from, out);
    swap_with_first_row(out, last);
    free(from.rows);
}

void layout_balance(const struct service_layout *s, const struct layout_node *nodes, uint32_t n,
                    const struct replica_table *before, struct replica_table *out)
{
    if (s->splits.original_groups > s->splits.shards[0]) {
        balance_shards_apart(s->splits.original_groups - 1, nodes, n, before, out);
        return;
    }
    const struct layout_class all = {.groups = {0, out->groups}}, *classes = s->n_classes > 0 ? s->classes : &all;
    uint32_t ids[NODE_MEMBERS_MAX] = {0}, zones[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < s->n_classes || i == 0; i++) {
        struct replica_table from = table_part(before, classes[i].groups), to = table_part(out, classes[i].groups);
        uint32_t count = nodes_for(classes[i].services, nodes, n, ids, zones);
        balance_groups(&from, ids, zones, count, &to);
    }
}
