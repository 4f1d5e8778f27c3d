/* Encodes and decodes the description of a cluster (cluster_description.h). */
#include "nodes/base_node/gateways/cluster_description.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include <sodium.h>
#include <stdio.h>

/* The options that a gateway takes from the member that it discovers, each as a u64. */
/* clang-format off */
#define INHERITED_OPTIONS(F) \
    F(groups) F(virtual_nodes) F(replication_factor) F(election_ms_min) F(election_ms_max) F(request_timeout_ms) \
    F(lock_ttl_ms) F(num_partitions) F(max_deliver) F(ack_timeout_ms) F(key_events) F(pops_aside) \
    F(cache_memory_bytes)
/* clang-format on */
#define PUT_OPTION(name) buf_put_u64(out, n->opt.name);
#define GET_OPTION(name) o->name = (__typeof__(o->name))reader_u64(&r);

void password_digest(const char *secret, slice_t password, char out[PASSWORD_DIGEST_BYTES])
{
    static const uint8_t PURPOSE[] = "synaxis gateway password";
    uint8_t digest[crypto_auth_hmacsha256_BYTES];
    crypto_auth_hmacsha256_state state;
    crypto_auth_hmacsha256_init(&state, (const uint8_t *)secret, strlen(secret));
    crypto_auth_hmacsha256_update(&state, PURPOSE, sizeof PURPOSE);
    crypto_auth_hmacsha256_update(&state, password.ptr, password.len);
    crypto_auth_hmacsha256_final(&state, digest);
    sodium_bin2hex(out, PASSWORD_DIGEST_BYTES, digest, sizeof digest);
}

struct login_rule login_rule_of(const struct node_options *o, const char *secret)
{
    const char *passwords[] = {o->requirepass, o->requirepass_old};
    struct login_rule rule = {.needs_password = o->requirepass[0] != '\0'};
    for (size_t i = 0; i < 2 && passwords[i][0] != '\0'; i++) {
        password_digest(secret, slice_str(passwords[i]), rule.digests[i]);
    }
    return rule;
}

static void put_login_rule(const struct node *n, const char *secret, struct buf *out)
{
    struct login_rule rule = login_rule_of(&n->opt, secret);
    char key_check[PASSWORD_DIGEST_BYTES];
    password_digest(secret, SLICE_LIT(""), key_check);
    buf_put_bytes(out, slice_str(key_check));
    buf_put_u8(out, rule.needs_password || access_settings_lock_default(n));
    buf_put_bytes(out, slice_str(rule.digests[0]));
    buf_put_bytes(out, slice_str(rule.digests[1]));
}

static void put_settings(const struct node *n, struct buf *out)
{
    buf_put_bytes(out, slice_str(n->opt.creation_settings));
    INHERITED_OPTIONS(PUT_OPTION);
}

/* A removed member votes, and may lead, until its replicas have moved. */
static void put_leaving(const struct node *n, struct buf *out)
{
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (peer_linked(p) && !node_is_member(n, p->member.id)) {
            member_encode(&p->member, out);
        }
    }
}

/* Appends what `put` writes, with a length prefix. */
static void put_section(const struct node *n, void (*put)(const struct node *n, struct buf *out), struct buf *out)
{
    buf_put_u32(out, 0);
    size_t start = out->len;
    put(n, out);
    le32_put(out->ptr + start - sizeof(uint32_t), (uint32_t)(out->len - start));
}

void cluster_description_put(const struct node *n, struct buf *out)
{
    const struct gateway_options *o = &n->opt.gateway;
    buf_put_u8(out, SERVICE_ADMIN);
    buf_put_u8(out, ADMIN_DESCRIPTION);
    buf_put_u32(out, n->cluster_version);
    buf_put_u32(out, n->opt.version_max);
    buf_put_u64(out, n->acl_version);
    buf_put_u32(out, ceiling_work_ms(n));
    buf_put_u8(out, n->opt.clients_need_certificate);
    put_login_rule(n, o->secret, out);
    put_login_rule(n, o->secret_old[0] != '\0' ? o->secret_old : o->secret, out);
    put_section(n, put_settings, out);
    put_section(n, members_snapshot, out);
    put_section(n, eviction_put_policies, out);
    put_section(n, put_leaving, out);
    buf_put_u64(out, n->opt.cluster_key);
}

static void read_text(struct reader *r, char *out, size_t size)
{
    slice_t text = reader_bytes(r);
    r->ok = r->ok && text.len < size;
    snprintf(out, size, "%.*s", (int)text.len, r->ok ? (const char *)text.ptr : "");
}

bool cluster_description_get(slice_t message, struct cluster_description *d)
{
    struct reader r = reader_of(message);
    bool is_description = reader_u8(&r) == SERVICE_ADMIN && reader_u8(&r) == ADMIN_DESCRIPTION;
    d->cluster_version = reader_u32(&r);
    d->version_max = reader_u32(&r);
    d->acl_version = reader_u64(&r);
    d->work_ceiling_ms = reader_u32(&r);
    d->needs_certificate = reader_u8(&r);
    for (size_t i = 0; i < 2; i++) {
        read_text(&r, d->key_checks[i], PASSWORD_DIGEST_BYTES);
        d->login[i].needs_password = reader_u8(&r);
        read_text(&r, d->login[i].digests[0], PASSWORD_DIGEST_BYTES);
        read_text(&r, d->login[i].digests[1], PASSWORD_DIGEST_BYTES);
    }
    d->settings = reader_bytes(&r);
    d->members = reader_bytes(&r);
    d->policies = reader_bytes(&r);
    /* Release 0.8.0 omits this field. Its description is read all the same, to refuse it for its version. */
    d->leaving = reader_left(&r) > 0 ? reader_bytes(&r) : SLICE_NONE;
    d->cluster_key = reader_left(&r) > 0 ? reader_u64(&r) : 0;
    return is_description && r.ok;
}

bool gateway_adopt_description(struct node_options *o, slice_t description)
{
    enum { VIRTUAL_NODES_MAX = 4096 }; /* The setting has the same bound. */
    struct cluster_description d;
    description.len -= description.len >= sizeof(node_id_t) ? sizeof(node_id_t) : 0; /* The seed's ID follows it. */
    if (!cluster_description_get(description, &d)) {
        return false;
    }
    struct reader r = reader_of(d.settings), members = reader_of(d.members);
    read_text(&r, o->creation_settings, sizeof o->creation_settings);
    INHERITED_OPTIONS(GET_OPTION);
    o->gateway.description = description;
    for (uint32_t i = 0; i < o->n_members; i++) {
        if (o->members[i].id == le32_get(description.ptr + description.len)) {
            o->gateway.seed = o->members[i];
        }
    }
    reader_pass(&members, 2 * sizeof(uint64_t)); /* These are the cluster's ID and the version of the list. */
    o->n_members = reader_u32(&members);
    bool can_place = o->groups > 0 && o->groups <= NODE_GROUPS_MAX && o->virtual_nodes > 0 &&
                     o->virtual_nodes <= VIRTUAL_NODES_MAX && o->replication_factor > 0 &&
                     o->replication_factor < CONSENSUS_MEMBERS_MAX;
    return r.ok && can_place && o->n_members > 0 && o->n_members <= NODE_MEMBERS_MAX &&
           member_list_decode(&members, o->members, o->n_members);
}
