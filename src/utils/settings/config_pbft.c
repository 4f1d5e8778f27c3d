/* Checks the other settings against the requirements of CONSENSUS_TYPE=pbft: 3f+1 nodes, one group that is replicated
 * on all of them, and signing keys. Each error says what to set instead. */
#include "utils/config_internal.h"

enum { NODES_MIN = 4, NODES_MAX = 16 };

/* Requires exactly n = 3f+1 nodes. Fewer cannot tolerate f faulty nodes, and one or two more tolerate no additional
 * fault. */
static bool check_nodes(const struct config *c, struct buf *error)
{
    uint32_t n = c->n_members, f = n > 0 ? (n - 1) / 3 : 0;
    if (n >= NODES_MIN && n <= NODES_MAX && n % 3 == 1) {
        return true;
    }
    buf_printf(error,
               "CONSENSUS_TYPE=pbft requires n = 3f+1 nodes, of which f may be faulty, up to n = %d: CLUSTER_NODES has "
               "n = %u, ",
               NODES_MAX, n);
    if (n < NODES_MIN) {
        buf_printf(error, "so f would be 0; use 4 (f = 1) or 7 (f = 2)");
    } else if (n > NODES_MAX) {
        buf_printf(error, "so use 13 (f = 4) or 16 (f = 5)");
    } else {
        buf_printf(error, "so f would be %u, as with %u; use %u (f = %u) or %u (f = %u)", f, 3 * f + 1, 3 * f + 1, f,
                   3 * f + 4, f + 1);
    }
    return false;
}

/* Configures one group with a replica on every node. Returns false if GROUPS or REPLICATION_FACTOR contradicts that. */
static bool check_groups(struct config *c, struct buf *error)
{
    struct setting_value *groups = &c->values[SETTING_GROUPS], *replicas = &c->values[SETTING_REPLICATION_FACTOR];
    if (groups->number > 1 && config_is_set(c, SETTING_GROUPS)) {
        buf_printf(error, "GROUPS=%llu is incompatible with CONSENSUS_TYPE=pbft, which has one group: unset it",
                   (unsigned long long)groups->number);
        return false;
    }
    if (replicas->number < c->n_members && config_is_set(c, SETTING_REPLICATION_FACTOR)) {
        buf_printf(error,
                   "REPLICATION_FACTOR=%llu is incompatible with CONSENSUS_TYPE=pbft, where all %u nodes are replicas: "
                   "unset it",
                   (unsigned long long)replicas->number, c->n_members);
        return false;
    }
    groups->number = 1;
    replicas->number = c->n_members;
    return true;
}

static bool check_writes(struct config *c, struct buf *error)
{
    bool back = strcmp(config_text(c, SETTING_CACHE_WRITE_POLICY), "back") == 0;
    if (back) {
        buf_append_str(error, "CACHE_WRITE_POLICY=back is incompatible with CONSENSUS_TYPE=pbft, which trusts no "
                              "single node: unset it");
    }
    return !back;
}

static bool check_keys(struct config *c, struct buf *error)
{
    if (c->values[SETTING_PEER_KEYS].text.len > 0) {
        return true;
    }
    buf_append_str(
        error,
        "CONSENSUS_TYPE=pbft needs PEER_KEYS, the directory of the nodes' keys: create them with synaxis keygen");
    for (uint32_t i = 0; i < c->n_members; i++) {
        buf_printf(error, " %s", c->members[i].name);
    }
    return false;
}

bool config_check_pbft(struct config *c, struct buf *error)
{
    static bool (*const checks[])(struct config *, struct buf *) = {check_groups, check_writes, check_keys};
    size_t before = error->len;
    if (!check_nodes(c, error)) {
        return false; /* The other checks depend on the number of nodes. */
    }
    for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) {
        if (!checks[i](c, error)) {
            config_end_fault(error);
        }
    }
    error->len -= error->len > before; /* The last error's newline is removed, because the caller adds one. */
    return error->len == before;
}
