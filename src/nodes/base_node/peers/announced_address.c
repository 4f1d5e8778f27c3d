/* Implements announced_address.h. */
#include "nodes/base_node/peers/announced_address.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/config.h"

struct client_address announced_address(const struct node *n, const struct node_peer *p, bool direct)
{
    const struct address_settings *s = p != NULL ? &p->addresses : &n->opt.addresses;
    struct client_address a = {.host = p != NULL ? p->client_host : n->opt.client_host,
                               .resp_port = p != NULL ? p->resp_port : n->opt.resp_port,
                               .sentinel_port = s->sentinel_port};
    if (!direct) {
        a.host = s->announce_host[0] != '\0' ? s->announce_host : a.host;
        a.resp_port = s->announce_port != 0 ? s->announce_port : a.resp_port;
        a.sentinel_port = s->announce_sentinel_port != 0 ? s->announce_sentinel_port : a.sentinel_port;
    }
    return a;
}

void announced_address_encode(const struct node *n, struct buf *op)
{
    const struct address_settings *s = &n->opt.addresses;
    if (n->opt.version_max >= FEATURE_REDIS_7_4) {
        buf_put_u32(op, s->sentinel_port);
        buf_put_u32(op, s->announce_port);
        buf_put_u32(op, s->announce_sentinel_port);
        buf_put_bytes(op, slice_str(s->announce_host));
    }
}

static uint16_t read_port(struct reader *r)
{
    uint32_t port = reader_u32(r);
    r->ok = r->ok && port <= UINT16_MAX;
    return (uint16_t)port;
}

void announced_address_decode(struct node_peer *p, struct reader *r)
{
    struct address_settings s = {0};
    s.sentinel_port = read_port(r);
    s.announce_port = read_port(r);
    s.announce_sentinel_port = read_port(r);
    slice_t host = reader_bytes(r);
    r->ok = r->ok && host.len < sizeof s.announce_host && (host.len == 0 || config_host_ok(host));
    if (r->ok && host.len > 0) {
        memcpy(s.announce_host, host.ptr, host.len);
    }
    p->addresses = r->ok ? s : (struct address_settings){0};
}
