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

static void put_settings(const struct address_settings *s, struct buf *out)
{
    buf_put_u32(out, s->sentinel_port);
    buf_put_u32(out, s->announce_port);
    buf_put_u32(out, s->announce_sentinel_port);
    buf_put_bytes(out, slice_str(s->announce_host));
}

void announced_address_encode(const struct node *n, struct buf *op)
{
    put_settings(&n->opt.addresses, op);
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

void announced_address_save(const struct node_peer *p, struct buf *out)
{
    buf_put_bytes(out, slice_str(p->client_host));
    buf_put_u32(out, p->resp_port);
    put_settings(&p->addresses, out);
}

bool announced_address_load(struct node_peer *p, slice_t saved)
{
    struct reader r = reader_of(saved);
    slice_t host = reader_bytes(&r);
    if (!r.ok || host.len >= sizeof p->client_host) {
        return false;
    }
    memcpy(p->client_host, host.ptr, host.len);
    p->client_host[host.len] = '\0';
    p->resp_port = read_port(&r);
    announced_address_decode(p, &r);
    return r.ok;
}
