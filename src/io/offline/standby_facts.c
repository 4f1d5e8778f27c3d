/* Measures what `synaxis promote` checks before it commits a switch (archive_standby.h). */
#include "io/offline/archive_standby.h"

#include "communication/resp_fields.h"
#include "io/free_space.h"
#include "io/network/listen_address.h"
#include "io/offline/restore_room.h"
#include "io/offline/restore_shards.h"
#include "io/server.h"
#include "io/startup/server_state.h"
#include "io/startup/start_probe.h"
#include "nodes/node_state.h"
#include "nodes/replicated/access/access_change.h"
#include "nodes/replicated/access/access_machine.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>
#include <sys/param.h>

void standby_put_facts(const struct restore *r, bool is_loaded, int dir, struct buf *status)
{
    struct seeded_data d = is_loaded ? restore_measure(r) : (struct seeded_data){0};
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
    resp_field_u64(status, "lock_bytes", d.locks);
    resp_field_u64(status, "lock_limit_bytes", d.lock_limit);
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
