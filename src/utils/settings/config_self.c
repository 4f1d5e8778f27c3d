/* Determines which member of CLUSTER_NODES this node is, and assigns the members their names and numbers.
 *
 * If the list has only addresses, and not id@host:port, it has two interpretations (enum reading). If this node is
 * called n1, n2 and so on, members are named by their positions in the list. If it is identified by a host name,
 * through NODE_ID or the machine's name, every member is named after its host. A member's number, normally the digits
 * at the end of its name, is then a hash of the whole name, so that lock-1 and queue-1 differ.
 *
 * An existing data directory keeps the interpretation with which it was created, even if the list now suggests another.
 * config_next_interpretation lets the caller try each one until it matches the directory. Once the members have
 * changed, none of them may be right, and the caller supplies the cluster's own with config_set_members. */
#include "utils/config_internal.h"

#include "utils/crc32c.h"

#include <stdio.h>

/* A name such as n3 gets the number that it ends in, from 1 to 9999. Numbers that are hashed from a name start above
 * that range, so that the two kinds never collide. */
enum { HASHED_NUMBER_MIN = 10000 };

uint32_t config_host_number(slice_t name)
{
    return HASHED_NUMBER_MIN + (crc32c(0, name.ptr, name.len) & 0x7fffffff);
}

uint32_t config_node_number(slice_t name)
{
    size_t digits = 0;
    while (digits < name.len && name.ptr[name.len - digits - 1] >= '0' && name.ptr[name.len - digits - 1] <= '9') {
        digits++;
    }
    uint32_t number = 0;
    bool plain = digits > 0;
    for (size_t i = 0; i < name.len; i++) {
        uint8_t b = name.ptr[i];
        if (i >= name.len - digits) {
            number = number > 9999 ? number : number * 10 + (b - '0');
        } else if (b >= '0' && b <= '9') {
            plain = false;
        }
    }
    return plain && number >= 1 && number <= 9999 ? number : config_host_number(name);
}

uint32_t config_number_of(const struct config *c, slice_t name)
{
    for (uint32_t i = 0; i < c->n_members; i++) {
        if (slice_eq(slice_str(c->members[i].name), name)) {
            return c->members[i].id;
        }
    }
    return c->reading == READ_HOSTS || c->reading == READ_IDS_AS_HOSTS ? config_host_number(name)
                                                                       : config_node_number(name);
}

/* Returns true if `host` is an IP address or localhost, from which no node name can be derived. */
static bool is_address(slice_t host)
{
    bool digits = true;
    for (size_t i = 0; i < host.len; i++) {
        digits = digits && ((host.ptr[i] >= '0' && host.ptr[i] <= '9') || host.ptr[i] == '.');
    }
    return digits || memchr(host.ptr, ':', host.len) != NULL || slice_ieq(host, "localhost") ||
           slice_ieq(host, "localhost.localdomain");
}

slice_t config_host_name(slice_t host)
{
    const uint8_t *dot = host.len > 0 ? memchr(host.ptr, '.', host.len) : NULL;
    slice_t label = slice_of(host.ptr, dot != NULL ? (size_t)(dot - host.ptr) : host.len);
    return host.len > 0 && !is_address(host) && config_name_ok(label) ? label : SLICE_NONE;
}

/* Returns true if two names refer to the same host. lock-1 and lock-1.example.com do; lock-1.a and lock-1.b do not. */
static bool same_host(slice_t a, const char *text)
{
    slice_t b = slice_str(text), shorter = a.len < b.len ? a : b, longer = a.len < b.len ? b : a;
    char head[256];
    if (shorter.len == 0 || shorter.len >= sizeof head ||
        (longer.len > shorter.len && (longer.ptr[shorter.len] != '.' || is_address(longer)))) {
        return false;
    }
    snprintf(head, sizeof head, "%.*s", (int)shorter.len, (const char *)shorter.ptr);
    return slice_ieq(slice_of(longer.ptr, shorter.len), head);
}

/* Returns the number of members on `host`, and stores the index of the last of them in *position. */
static uint32_t count_on_host(const struct config *c, slice_t host, uint32_t *position)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < c->n_members; i++) {
        if (same_host(host, c->members[i].host)) {
            *position = i;
            found++;
        }
    }
    return found;
}

static bool find_name(const struct config *c, slice_t name, uint32_t *position)
{
    for (uint32_t i = 0; i < c->n_members; i++) {
        if (name.len > 0 && slice_eq(name, slice_str(c->members[i].name))) {
            *position = i;
            return true;
        }
    }
    return false;
}

/* Returns true if the members can be named after their hosts: every host must yield a valid and distinct node name. */
static bool hosts_are_names(const struct config *c)
{
    bool differ = false;
    for (uint32_t i = 0; i < c->n_members; i++) {
        slice_t name = config_host_name(slice_str(c->members[i].host));
        char position[16];
        snprintf(position, sizeof position, "n%u", i + 1);
        differ |= !slice_ieq(name, position);
        for (uint32_t j = 0; j < i; j++) {
            slice_t other = config_host_name(slice_str(c->members[j].host));
            if (name.len == other.len && strncasecmp((const char *)name.ptr, (const char *)other.ptr, name.len) == 0) {
                return false;
            }
        }
        if (name.len == 0) {
            return false;
        }
    }
    return differ; /* Hosts that are already called n1, n2 and so on, in that order, are named by position instead. */
}

/* Assigns every member its name and number according to `reading`. */
static void read_as(struct config *c, enum reading reading)
{
    for (uint32_t i = 0; i < c->n_members; i++) {
        struct config_member *m = &c->members[i];
        if (reading == READ_POSITIONS) {
            snprintf(m->name, sizeof m->name, "n%u", i + 1);
        } else if (reading == READ_HOSTS || reading == READ_HOSTS_AS_IDS) {
            slice_t name = config_host_name(slice_str(m->host));
            snprintf(m->name, sizeof m->name, "%.*s", (int)name.len, (const char *)name.ptr);
        }
        slice_t name = slice_str(m->name);
        m->id =
            reading == READ_HOSTS || reading == READ_IDS_AS_HOSTS ? config_host_number(name) : config_node_number(name);
    }
    c->reading = reading;
}

bool config_next_interpretation(struct config *c)
{
    bool has_ids = c->reading == READ_IDS || c->reading == READ_IDS_AS_HOSTS;
    if (c->values[SETTING_CLUSTER_NODES].text.len == 0) {
        return false;
    }
    if (has_ids) {
        read_as(c, c->reading == READ_IDS ? READ_IDS_AS_HOSTS : READ_IDS);
        return true;
    }
    if (!hosts_are_names(c)) {
        return false;
    }
    read_as(c, c->reading == READ_HOSTS_AS_IDS ? READ_POSITIONS : (enum reading)(c->reading + 1));
    return true;
}

bool config_lists_only_addresses(const struct config *c)
{
    const char *list = config_text(c, SETTING_CLUSTER_NODES);
    return list[0] != '\0' && strchr(list, '@') == NULL;
}

void config_set_members(struct config *c, const struct config_member *members, uint32_t count, uint32_t self)
{
    memcpy(c->members, members, count * sizeof *members);
    c->n_members = count;
    c->self = self;
    buf_clear(&c->unlisted);
    if (!config_is_set(c, SETTING_PEER_PORT)) {
        c->values[SETTING_PEER_PORT].number = members[self].port;
    }
    /* Nodes that join later are numbered like the first member whose name the two schemes number differently. */
    for (uint32_t i = count; i-- > 0;) {
        slice_t name = slice_str(members[i].name);
        if (config_node_number(name) != config_host_number(name)) {
            c->reading = members[i].id == config_node_number(name) ? READ_IDS : READ_IDS_AS_HOSTS;
        }
    }
}

/* Sets c->self to the member that NODE_ID names, and returns false if there is none. A member's name takes precedence
 * over a host name. */
static bool find_self_by_node_id(struct config *c, slice_t name)
{
    uint32_t at_host = 0, hosts = count_on_host(c, name, &at_host);
    if (find_name(c, name, &c->self)) {
        if (c->reading == READ_POSITIONS && hosts == 1 && at_host != c->self) {
            buf_printf(
                &c->warnings,
                "NODE_ID=%s means the node at %s:%u, entry %u of CLUSTER_NODES, and not the host with that name: "
                "write ids before the addresses (id@host:port)\n",
                c->members[c->self].name, c->members[c->self].host, c->members[c->self].port, c->self + 1);
        }
        return true;
    }
    if (c->reading == READ_IDS) {
        return find_name(c, config_host_name(name), &c->self);
    }
    if (hosts != 1) {
        return false;
    }
    c->self = at_host;
    read_as(c, hosts_are_names(c) ? READ_HOSTS : READ_POSITIONS);
    return true;
}

/* Sets c->self from the machine's host name. Returns false unless that name identifies exactly one member. */
static bool find_self_by_host_name(struct config *c, const char *machine)
{
    uint32_t at_host = 0, by_name = 0, hosts = machine != NULL ? count_on_host(c, slice_str(machine), &at_host) : 0;
    bool named =
        machine != NULL && c->reading == READ_IDS && find_name(c, config_host_name(slice_str(machine)), &by_name);
    if (hosts > 1 || (!named && hosts == 0) || (named && hosts == 1 && by_name != at_host)) {
        return false;
    }
    c->self = named ? by_name : at_host;
    if (c->reading != READ_IDS) {
        read_as(c, hosts_are_names(c) ? READ_HOSTS : READ_POSITIONS);
    }
    return true;
}

static void append_names(const struct config *c, struct buf *out)
{
    for (uint32_t i = 0; i < c->n_members; i++) {
        buf_printf(out, "%s %s", i > 0 ? "," : "", c->members[i].name);
    }
}

bool config_find_self(struct loading *l)
{
    struct config *c = l->c;
    slice_t name = buf_slice(&c->values[SETTING_NODE_ID].text);
    uint32_t position = 0;
    if (name.len > 0 ? find_self_by_node_id(c, name)
                     : c->n_members == 1 || find_self_by_host_name(c, config_variable(l, "HOSTNAME")) ||
                           find_self_by_host_name(c, l->in->host_name)) {
        return true;
    }
    /* A list of addresses cannot show the name of a node that was added later. */
    bool defers = l->in->may_ask_cluster && config_lists_only_addresses(c) && c->n_members > 1 &&
                  config_name_ok(name) && count_on_host(c, name, &position) == 0;
    struct buf *error = defers ? &c->unlisted : l->error;
    if (name.len == 0) {
        buf_append_str(error, "NODE_ID is not set: it must name this node in CLUSTER_NODES; use one of");
    } else {
        buf_printf(error, "NODE_ID=%.*s is not in CLUSTER_NODES; use one of", (int)name.len, (const char *)name.ptr);
        position = count_on_host(c, name, &position) == 1 ? position : 0;
    }
    append_names(c, error);
    config_suggest_value(c, SETTING_NODE_ID, slice_str(c->members[position].name), error);
    if (config_lists_only_addresses(c) && config_name_ok(name) && c->n_members > 1 && !l->in->may_ask_cluster) {
        buf_printf(error, ", unless it has joined as %.*s: then list the members as id@host:port", (int)name.len,
                   (const char *)name.ptr);
    }
    if (defers) {
        c->self = c->n_members - 1;
        snprintf(c->members[c->self].name, sizeof c->members[0].name, "%.*s", (int)name.len, (const char *)name.ptr);
        c->members[c->self].id = config_host_number(name);
    }
    return defers;
}

bool config_set_up_gateway(struct loading *l)
{
    struct config *c = l->c;
    const char *machine = l->in->host_name != NULL ? l->in->host_name : "";
    slice_t name =
        config_host_name(slice_str(config_is_set(c, SETTING_NODE_ID) ? config_text(c, SETTING_NODE_ID) : machine));
    name = name.len > 0 ? name : SLICE_LIT("gateway");
    memcpy(c->gateway.name, name.ptr, name.len);
    c->values[SETTING_PEER_PORT].number = 0;
    c->values[SETTING_GROUPS].number = 1; /* This lasts until a seed has described the cluster. */
    if (!config_is_set(c, SETTING_CLUSTER_NODES)) {
        buf_append_str(l->error, "a gateway needs CLUSTER_NODES: list the peer addresses of some members, as in "
                                 "CLUSTER_NODES=n1:7380,n2:7380,n3:7380");
    }
    return config_is_set(c, SETTING_CLUSTER_NODES);
}
