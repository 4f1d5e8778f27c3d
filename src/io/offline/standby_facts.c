/* Measures what `synaxis promote` checks before it commits a switch (archive_standby.h). */
#include "io/offline/archive_standby.h"

#include "communication/resp_fields.h"
#include "io/free_space.h"
#include "io/network/listen_address.h"
#include "io/offline/restore_shards.h"
#include "io/server.h"
#include "io/startup/server_state.h"
#include "io/startup/start_probe.h"
#include "nodes/base_node/recovery/reshard.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/replicated/access/access_change.h"
#include "nodes/replicated/access/access_machine.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>
#include <sys/param.h>

/* These are bytes of memory. The limits are 0 if they are not known. */
struct seeded_data {
    uint64_t keys, largest_group, topics, key_limit, topic_limit;
};

/* Measures the groups that this machine seeds. A group that will be split is assumed to divide evenly. */
static struct seeded_data measure(const struct restore *r)
{
    const struct node_options *o = &r->node_options;
    struct seeded_data d = {0};
    uint32_t parent[NODE_GROUPS_MAX] = {0}, children[NODE_GROUPS_MAX] = {0};
    for (uint32_t i = 0; i < o->groups; i++) {
        parent[i] = restore_splits(r) ? reshard_parent(o, i) : i;
        children[parent[i]]++;
    }
    for (uint32_t i = 0; i < o->groups; i++) {
        const struct node_group *g = &r->node->groups[parent[i]];
        if (r->plan.seeds[i]) {
            uint64_t keys = cache_machine(g) != NULL ? cache_sm_usage(cache_machine(g)).bytes / children[g->id] : 0;
            d.keys += keys;
            d.largest_group = MAX(d.largest_group, keys);
            d.topics += queue_machine(g) != NULL ? queue_sm_budgeted_bytes(queue_machine(g)->sm) / children[g->id] : 0;
        }
    }
    if (r->node->layout.n_classes == 0) { /* Otherwise a node's share depends on the types of the others. */
        uint64_t limit = services_memory_limits(r->node).effective;
        d.key_limit = limit != 0 ? MIN(limit, o->memory_limit_bytes) : o->memory_limit_bytes;
        d.topic_limit = MIN(levels_memory_limit(r->node, RESOURCE_QUEUES), o->memory_limit_bytes);
    }
    return d;
}

void standby_put_facts(const struct restore *r, bool is_loaded, int dir, struct buf *status)
{
    struct seeded_data d = is_loaded ? measure(r) : (struct seeded_data){0};
    uint64_t free_bytes = store_backend_is_directory(&r->config) ? free_space_of(dir) : UINT64_MAX;
    struct buf others = {0};
    for (uint32_t i = 0; i < r->config.n_members && r->opt.every_node; i++) {
        const struct config_member *m = &r->config.members[i];
        if (i != r->config.self) {
            buf_append_str(&others, others.len > 0 ? "," : "");
            buf_printf(&others, strchr(m->host, ':') != NULL ? "[%s]:%u" : "%s:%u", m->host, m->port);
        }
    }
    resp_field_bulk(status, "other_machines", buf_slice(&others));
    resp_field_u64(status, "nodes", r->config.n_members);
    resp_field_u64(status, "replicas", MIN(r->node_options.replication_factor, r->config.n_members));
    resp_field_u64(status, "reshards", is_loaded && restore_splits(r));
    resp_field_u64(status, "key_bytes", d.keys);
    resp_field_u64(status, "largest_group_bytes", d.largest_group);
    resp_field_u64(status, "key_limit_bytes", d.key_limit);
    resp_field_u64(status, "topic_bytes", d.topics);
    resp_field_u64(status, "topic_limit_bytes", d.topic_limit);
    resp_field_u64(status, "disk_limit_bytes", free_bytes == UINT64_MAX ? 0 : MAX(free_bytes, 1));
    buf_fini(&others);
}

bool standby_refuses_acl_file(const struct restore *r, struct acl_verdict *last)
{
    const struct node_group *g = &r->node->groups[0];
    const struct access_machine *m = g->hosted ? g->machine[SERVICE_ACCESS] : NULL;
    const char *path = config_text(&r->config, SETTING_ACL_FILE);
    struct buf text = {0}, why = {0}, fingerprint = {0};
    /* standby_node_can_start reports a file that cannot be read. */
    bool applies = m != NULL && m->table.version > 0 && path[0] != '\0' && acl_file_read(path, &text, &why);
    uint64_t inputs = applies ? hash_bytes(m->digest, buf_slice(&text)) : last->inputs;
    if (inputs != last->inputs) {
        access_text_fingerprint(buf_slice(&text), &fingerprint);
        last->inputs = inputs;
        last->refuses = !access_table_records(&m->table, buf_slice(&fingerprint)) &&
                        !access_text_matches(buf_slice(&text), &m->table);
    }
    config_wipe(&text);
    buf_fini(&why);
    buf_fini(&fingerprint);
    return applies && last->refuses;
}

bool standby_node_can_start(int n, char *const *settings, struct buf *error)
{
    struct server *sv = xcalloc(1, sizeof *sv);
    struct config *c = &sv->config;
    bool ok = server_settings(n, settings, c, error);
    const char *why = ok ? listen_address_resolve(config_text(c, SETTING_NODE_HOST), sv->listen_host) : NULL;
    if (why != NULL) {
        buf_printf(error, "cannot listen on NODE_HOST: %s", why);
    }
    ok = ok && why == NULL && config_may_listen(c, sv->listen_host, error) && node_keys_load(c, &sv->keys, error) &&
         certs_load(c, &sv->certs, error) && start_probe(c, sv->listen_host, error) == 0;
    config_fini(c);
    node_keys_wipe(&sv->keys);
    certs_free(&sv->certs);
    free(sv);
    return ok;
}
