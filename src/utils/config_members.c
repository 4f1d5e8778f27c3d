/* CLUSTER_NODES: who the members are, and what the list should have said. Refuses what could make two nodes one (H1): a name or address given
 * twice, two names with one number. Which of them this node is: config_self.c. */
#include "utils/config_internal.h"

#include "utils/assert.h"

#include <stdio.h>
#include <stdlib.h>

static void copy(char *to, size_t size, slice_t s)
{
    snprintf(to, size, "%.*s", (int)s.len, (const char *)s.ptr);
}

/* host:port, the host perhaps in [brackets]. */
static bool parse_address(slice_t s, struct config_member *m)
{
    static const struct setting_info port_info = {"", SETTING_TYPE_PORT, "", 1, 65535, "", ""};
    static const struct setting_info host_info = {"", SETTING_TYPE_HOST, "", 0, 255, "", ""};
    const uint8_t *colon = s.len > 0 ? memrchr(s.ptr, ':', s.len) : NULL;
    struct setting_value v = {0};
    if (colon == NULL || !setting_parse(&port_info, slice_of(colon + 1, (size_t)(s.ptr + s.len - colon - 1)), &v)) {
        return false;
    }
    slice_t host = slice_of(s.ptr, (size_t)(colon - s.ptr));
    bool bracketed = host.len >= 2 && host.ptr[0] == '[' && host.ptr[host.len - 1] == ']';
    if (bracketed) {
        host = slice_of(host.ptr + 1, host.len - 2);
    } else if (host.len > 0 && memchr(host.ptr, ':', host.len) != NULL) {
        return false;
    }
    m->port = (uint16_t)v.number;
    copy(m->host, sizeof m->host, host);
    return setting_parse(&host_info, host, &v);
}

static bool parse_member(struct config *c, slice_t item, struct buf *error)
{
    if (c->n_members == CONFIG_MEMBERS_MAX) {
        buf_printf(error, "CLUSTER_NODES names more than %d nodes", CONFIG_MEMBERS_MAX);
        return false;
    }
    struct config_member *m = &c->members[c->n_members];
    const uint8_t *at = item.len > 0 ? memchr(item.ptr, '@', item.len) : NULL;
    slice_t name = at != NULL ? slice_of(item.ptr, (size_t)(at - item.ptr)) : SLICE_NONE;
    slice_t address = at != NULL ? slice_of(at + 1, item.len - name.len - 1) : item;
    if (at != NULL && !config_name_ok(name)) {
        buf_printf(error, "CLUSTER_NODES: '%.*s' is not a node's name: it takes letters, digits, - and _, at most 63",
                   (int)name.len, (const char *)name.ptr);
        return false;
    }
    if (!parse_address(address, m)) {
        buf_printf(error, "CLUSTER_NODES: '%.*s' is not [id@]host:port with a port from 1 to 65535", (int)item.len,
                   item.ptr != NULL ? (const char *)item.ptr : "");
        return false;
    }
    if (at != NULL) {
        copy(m->name, sizeof m->name, name);
    } else {
        snprintf(m->name, sizeof m->name, "n%u", c->n_members + 1);
    }
    m->id = config_node_number(slice_str(m->name));
    c->n_members++;
    return true;
}

static bool members_differ(const struct config *c, struct buf *error)
{
    for (uint32_t i = 0; i < c->n_members; i++) {
        for (uint32_t j = 0; j < i; j++) {
            const struct config_member *a = &c->members[j], *b = &c->members[i];
            if (strcmp(a->name, b->name) == 0) {
                buf_printf(error, "CLUSTER_NODES names %s twice", a->name);
                return false;
            }
            if (a->id == b->id) {
                buf_printf(error, "CLUSTER_NODES: %s and %s would both be node number %u; give one of them another number",
                           a->name, b->name, a->id);
                return false;
            }
            if (strcmp(a->host, b->host) == 0 && a->port == b->port) {
                buf_printf(error, "CLUSTER_NODES gives %s and %s the same address %s:%u", a->name, b->name, a->host, a->port);
                return false;
            }
        }
    }
    return true;
}

static void set_alone(struct config *c)
{
    struct config_member *m = &c->members[0];
    slice_t given = buf_slice(&c->values[SETTING_NODE_ID].text), name = config_name_ok(given) ? given : config_host_name(given);
    copy(m->name, sizeof m->name, name.len > 0 ? name : SLICE_LIT("n1"));
    snprintf(m->host, sizeof m->host, "127.0.0.1");
    m->port = (uint16_t)c->values[SETTING_PEER_PORT].number;
    m->id = config_node_number(slice_str(m->name));
    c->n_members = 1;
}

static bool read_list(struct config *c, slice_t rest, struct buf *error)
{
    slice_t item;
    size_t named = 0;
    c->n_members = 0;
    while (config_next(&rest, ',', &item)) {
        named += item.len > 0 && memchr(item.ptr, '@', item.len) != NULL;
        if (!parse_member(c, item, error)) {
            return false;
        }
    }
    if (named != 0 && named != c->n_members) {
        buf_append_str(error, "CLUSTER_NODES: either every node has an id (id@host:port) or none");
        return false;
    }
    c->reading = named != 0 ? READ_IDS : READ_POSITIONS;
    return members_differ(c, error);
}

/* One member with what it lacks: a port, an id among others that have one. */
static void correct_member(slice_t item, bool named, uint32_t place, struct buf *out)
{
    const uint8_t *at = memchr(item.ptr, '@', item.len), *slashes = memmem(item.ptr, item.len, "://", 3);
    slice_t name = at != NULL ? slice_of(item.ptr, (size_t)(at - item.ptr)) : SLICE_NONE;
    slice_t address = slashes != NULL ? slice_of(slashes + 3, (size_t)(item.ptr + item.len - slashes - 3)) : item;
    address = at != NULL && slashes == NULL ? slice_of(at + 1, item.len - name.len - 1) : address;
    const uint8_t *colon = address.len > 0 ? memrchr(address.ptr, ':', address.len) : NULL;
    slice_t host = slice_of(address.ptr, colon != NULL ? (size_t)(colon - address.ptr) : address.len);
    struct config_member parsed;
    buf_append_str(out, out->len > 0 ? "," : "");
    if (named && config_name_ok(name)) {
        buf_printf(out, "%.*s@", (int)name.len, (const char *)name.ptr);
    } else if (named) {
        buf_printf(out, "n%u@", place);
    }
    if (parse_address(address, &parsed)) {
        buf_append_slice(out, address);
    } else {
        buf_printf(out, "%.*s:%s", (int)host.len, (const char *)host.ptr, setting_table[SETTING_PEER_PORT].fallback);
    }
}

/* Says how the whole list should be written, where that can be told. */
static void correct_list(struct config *c, slice_t given, struct buf *error)
{
    struct config *tried = calloc(1, sizeof *tried);
    struct buf list = {0}, ignored = {0};
    slice_t rest = given, item;
    syn_assert(tried != NULL);
    for (uint32_t place = 1; config_next(&rest, ',', &item);) {
        if (item.len > 0) {
            correct_member(item, memchr(given.ptr, '@', given.len) != NULL, place++, &list);
        }
    }
    if (list.len > 0 && read_list(tried, buf_slice(&list), &ignored)) {
        config_suggest_value(c, SETTING_CLUSTER_NODES, buf_slice(&list), error);
    }
    buf_fini(&list);
    buf_fini(&ignored);
    free(tried);
}

bool config_read_members(struct loading *l)
{
    struct config *c = l->c;
    slice_t list = buf_slice(&c->values[SETTING_CLUSTER_NODES].text);
    c->self = 0;
    if (list.len == 0) {
        set_alone(c);
        return !c->is_gateway || config_set_up_gateway(l);
    }
    if (!read_list(c, list, l->error)) {
        c->values[SETTING_CLUSTER_NODES].bad = true;
        correct_list(c, list, l->error);
        return false;
    }
    if (c->is_gateway) {
        return config_set_up_gateway(l);
    }
    if (!c->values[SETTING_NODE_ID].bad && !config_find_self(l)) {
        c->values[SETTING_NODE_ID].bad = true;
        return false;
    }
    if (!config_is_set(c, SETTING_PEER_PORT)) {
        c->values[SETTING_PEER_PORT].number = c->members[c->self].port;
    }
    return true;
}

bool config_parse_member(slice_t text, struct config_member *out, struct buf *error)
{
    struct config c = {0};
    bool has_id = text.len > 0 && memchr(text.ptr, '@', text.len) != NULL;
    bool ok = parse_member(&c, text, error);
    *out = c.members[0];
    slice_t name = ok && !has_id ? config_host_name(slice_str(out->host)) : SLICE_NONE;
    if (ok && !has_id && name.len == 0) {
        buf_append_str(error, "a member is id@host:port, or host:port where the host has a name that can be its id");
        return false;
    }
    if (ok && !has_id) {
        copy(out->name, sizeof out->name, name);
        out->id = config_host_number(name);
    }
    return ok;
}
