/* What settings must have to do with each other before a node may start (bad input I44, operator faults H1 and H2). Each
 * refusal names the settings and what to write; a warning stops nothing. What depends on a setting that has a fault itself is not looked at. */
#include "utils/config_internal.h"

static uint64_t number(const struct config *c, enum setting s) { return c->values[s].number; }
static bool empty(const struct config *c, enum setting s) { return c->values[s].text.len == 0; }

static bool is_loopback(const char *host)
{
    bool address = strspn(host, "0123456789.") == strlen(host); /* not a name that merely begins like one */
    return (address && strncmp(host, "127.", 4) == 0) || strcmp(host, "::1") == 0 || strcmp(host, "localhost") == 0;
}

static bool check_elections(struct config *c, struct buf *error)
{
    unsigned long long min = number(c, SETTING_ELECTION_TIMEOUT_MIN), max = number(c, SETTING_ELECTION_TIMEOUT_MAX);
    if (min > max) {
        buf_printf(error, "ELECTION_TIMEOUT_MIN=%llu ms is above ELECTION_TIMEOUT_MAX=%llu ms", min, max);
        config_suggest_number(c, SETTING_ELECTION_TIMEOUT_MAX, 2 * min, error);
        return false;
    }
    if (min == max) {
        buf_printf(&c->warnings, "ELECTION_TIMEOUT_MIN and ELECTION_TIMEOUT_MAX are equal: split votes will repeat\n");
    }
    return true;
}

static bool check_heartbeats(struct config *c, struct buf *error)
{
    unsigned long long min = number(c, SETTING_ELECTION_TIMEOUT_MIN), heartbeat = number(c, SETTING_HEARTBEAT_INTERVAL);
    if (heartbeat >= min) {
        buf_printf(error, "HEARTBEAT_INTERVAL=%llu ms must be below ELECTION_TIMEOUT_MIN=%llu ms, or no leader lasts", heartbeat, min);
        config_suggest_number(c, SETTING_HEARTBEAT_INTERVAL, min / 3, error);
        return false;
    }
    if (heartbeat * 2 > min) {
        buf_printf(&c->warnings, "HEARTBEAT_INTERVAL=%llu ms is over half of ELECTION_TIMEOUT_MIN=%llu ms: one late heartbeat "
                   "starts an election\n", heartbeat, min);
    }
    return true;
}

static bool check_size(struct config *c, struct buf *error)
{
    uint64_t rf = number(c, SETTING_REPLICATION_FACTOR);
    if (c->is_gateway) {
        return true;
    }
    if (number(c, SETTING_CONSENSUS_TYPE) == 1) {
        return config_check_pbft(c, error);
    }
    if (rf > c->n_members && config_is_set(c, SETTING_REPLICATION_FACTOR)) {
        buf_printf(&c->warnings, "REPLICATION_FACTOR=%llu is more than the %u nodes of CLUSTER_NODES; %u are used\n",
                   (unsigned long long)rf, c->n_members, c->n_members);
    }
    if (c->n_members % 2 == 0) {
        buf_printf(&c->warnings, "CLUSTER_NODES has %u nodes: an even number survives no more failures than %u\n", c->n_members,
                   c->n_members - 1);
    }
    if (number(c, SETTING_GROUPS) == 0) {
        c->values[SETTING_GROUPS].number = 2 * c->n_members;
    }
    return true;
}

static const enum setting PORTS[] = {SETTING_RESP_PORT, SETTING_PEER_PORT, SETTING_NODE_PORT, SETTING_METRICS_PORT, SETTING_PROBE_PORT, SETTING_SENTINEL_PORT};
enum { N_PORTS = sizeof PORTS / sizeof *PORTS };

static size_t place_of(const uint64_t ports[N_PORTS], size_t from, uint64_t port)
{
    while (from < N_PORTS && ports[from] != port) {
        from++;
    }
    return from;
}

static bool check_ports(struct config *c, struct buf *error)
{
    uint64_t ports[N_PORTS];
    size_t before = error->len;
    for (size_t i = 0; i < N_PORTS; i++) {
        ports[i] = number(c, PORTS[i]);
    }
    for (size_t i = 1; i < N_PORTS; i++) {
        size_t other = place_of(ports, 0, ports[i]);
        if (other < i && ports[i] != 0) {
            buf_printf(error, "%s%s and %s are both %llu; they must differ", error->len > before ? "\n" : "", setting_table[PORTS[other]].name, setting_table[PORTS[i]].name,
                       (unsigned long long)ports[i]);
            while (place_of(ports, 0, ports[i]) < i || place_of(ports, i + 1, ports[i]) < N_PORTS) {
                ports[i] = ports[i] % 65535 + 1;
            }
            config_suggest_number(c, PORTS[i], ports[i], error);
        }
    }
    if (error->len > before) {
        return false;
    }
    if (number(c, SETTING_PEER_PORT) != config_self(c)->port) {
        buf_printf(&c->warnings, "PEER_PORT=%llu is not the port of %s in CLUSTER_NODES (%u): peers will dial that one\n",
                   (unsigned long long)number(c, SETTING_PEER_PORT), config_self(c)->name, config_self(c)->port);
    }
    return true;
}

/* Returns true if a setting other than ACL_FILE makes every client prove who it is. */
static bool clients_need_secret(const struct config *c)
{
    bool tls_only = !empty(c, SETTING_TLS_CERT) && !(number(c, SETTING_TLS_PLAIN) & 1);
    return !empty(c, SETTING_REQUIREPASS) || (tls_only && number(c, SETTING_TLS_AUTH_CLIENTS) == 2);
}

bool config_relies_on_users(const struct config *c, const char *host)
{
    return !is_loopback(host) && !clients_need_secret(c);
}

bool config_may_listen(const struct config *c, const char *host, struct buf *error)
{
    uint64_t plain = number(c, SETTING_TLS_PLAIN); /* none, clients, peers, all */
    bool tls = !empty(c, SETTING_TLS_CERT);
    bool clients = clients_need_secret(c) || (!empty(c, SETTING_ACL_FILE) && !c->is_gateway);
    bool peers = c->is_gateway || !empty(c, SETTING_PEER_SECRET) || !empty(c, SETTING_PEER_KEYS) || (tls && !(plain & 2) && !empty(c, SETTING_TLS_CA));
    if (is_loopback(host) || (clients && peers)) {
        return true;
    }
    const char *written = config_text(c, SETTING_NODE_HOST);
    buf_printf(error, "NODE_HOST=%s ", written);
    if (strcmp(written, host) != 0) {
        buf_printf(error, "means %s here, which ", host);
    }
    buf_append_str(error, "can be reached from other machines: set ");
    buf_append_str(error, clients ? "" : "REQUIREPASS for clients");
    buf_append_str(error, clients || peers ? "" : " and ");
    buf_append_str(error, peers ? "" : "PEER_SECRET or PEER_KEYS for peers");
    return false;
}

/* Reachable from elsewhere means protected: a stranger must neither be a client nor a member. */
static bool check_exposure(struct config *c, struct buf *error)
{
    if (config_may_listen(c, config_text(c, SETTING_NODE_HOST), error)) {
        return true;
    }
    config_suggest_value(c, SETTING_NODE_HOST, SLICE_LIT("127.0.0.1"), error);
    buf_append_str(error, " for this machine alone");
    return false;
}

/* An earlier secret beside none would open what has no lock. */
static bool check_old_secrets(struct config *c, struct buf *error)
{
    static const enum setting pairs[][2] = {{SETTING_REQUIREPASS, SETTING_REQUIREPASS_OLD}, {SETTING_PEER_SECRET, SETTING_PEER_SECRET_OLD},
                                            {SETTING_GATEWAY_SECRET, SETTING_GATEWAY_SECRET_OLD}};
    size_t before = error->len;
    for (size_t i = 0; i < 4; i++) {
        enum setting of_peers = pairs[1][i / 2], of_gateways = pairs[2][i % 2];
        if (!empty(c, of_peers) && strcmp(config_text(c, of_peers), config_text(c, of_gateways)) == 0) {
            buf_printf(error, "%s equals %s, so a gateway could pass for a member: choose another one", setting_table[of_gateways].name, setting_table[of_peers].name);
            return false;
        }
    }
    for (size_t i = 0; i < sizeof pairs / sizeof *pairs; i++) {
        const char *now = setting_table[pairs[i][0]].name, *old = setting_table[pairs[i][1]].name;
        if (empty(c, pairs[i][0]) && !empty(c, pairs[i][1])) {
            buf_printf(error, "%s%s is set without %s, which it goes before: unset it", error->len > before ? "\n" : "", old, now);
        } else if (!empty(c, pairs[i][1])) {
            buf_printf(&c->warnings, "%s is still good beside %s: unset it when nobody uses it any more\n", old, now);
        }
    }
    return error->len == before;
}

static bool check_pairs(struct config *c, struct buf *error)
{
    if (number(c, SETTING_STATE_STORE) == 1 && empty(c, SETTING_REDIS_URL)) {
        buf_append_str(error, "STATE_STORE=redis needs REDIS_URL, as in REDIS_URL=redis://localhost:6379");
        return false;
    }
    if (number(c, SETTING_STATE_STORE) == 0 && !empty(c, SETTING_REDIS_URL)) {
        const struct setting_value *url = &c->values[SETTING_REDIS_URL];
        bool may_be_foreign = url->source == FROM_ENVIRONMENT && !url->prefixed; /* Applications use this variable too. */
        if (!config_is_set(c, SETTING_STATE_STORE) && !may_be_foreign && !c->is_gateway) {
            buf_append_str(error, "REDIS_URL is ambiguous without STATE_STORE: write STATE_STORE=embedded for DATA_DIR, or STATE_STORE=redis");
            return false;
        }
        buf_append_str(&c->warnings, "REDIS_URL is not used: this node's state is in DATA_DIR. STATE_STORE=redis puts it into that Redis\n");
    }
    return true;
}

static bool check_tls(struct config *c, struct buf *error)
{
    static const enum setting with[] = {SETTING_TLS_KEY, SETTING_TLS_CA, SETTING_TLS_AUTH_CLIENTS, SETTING_TLS_PLAIN};
    size_t before = error->len;
    if (!empty(c, SETTING_TLS_CERT) && empty(c, SETTING_TLS_KEY)) {
        buf_append_str(error, "TLS_CERT needs TLS_KEY, the private key of that certificate");
    }
    for (size_t i = 0; i < sizeof with / sizeof *with && empty(c, SETTING_TLS_CERT); i++) {
        if (config_is_set(c, with[i])) {
            buf_printf(error, "%s%s is set without TLS_CERT, so nothing would speak TLS: set both or neither", error->len > before ? "\n" : "", setting_table[with[i]].name);
        }
    }
    if (!empty(c, SETTING_TLS_CERT) && number(c, SETTING_TLS_AUTH_CLIENTS) != 0 && empty(c, SETTING_TLS_CA)) {
        buf_printf(error, "%sTLS_AUTH_CLIENTS=%s needs TLS_CA, the authority that signs the certificates of clients", error->len > before ? "\n" : "",
                   config_text(c, SETTING_TLS_AUTH_CLIENTS));
    }
    /* A gateway on loopback needs its certificate for the nodes, and its clients' traffic never leaves the machine. */
    bool is_local = c->is_gateway && strcmp(config_text(c, SETTING_TLS_PLAIN), "clients") == 0 &&
                    !c->values[SETTING_NODE_HOST].bad && is_loopback(config_text(c, SETTING_NODE_HOST));
    if (!empty(c, SETTING_TLS_CERT) && number(c, SETTING_TLS_PLAIN) != 0 && !is_local) {
        buf_printf(&c->warnings, "TLS_PLAIN=%s: connections without TLS are still taken; unset it when nobody needs them any more\n", config_text(c, SETTING_TLS_PLAIN));
    }
    return error->len == before;
}

static bool check_key_events(struct config *c, struct buf *error)
{
    bool conflict = number(c, SETTING_NOTIFY_KEYSPACE_EVENTS) != 0 && strcmp(config_text(c, SETTING_CACHE_WRITE_POLICY), "back") == 0;
    if (conflict) {
        buf_append_str(error, "NOTIFY_KEYSPACE_EVENTS needs CACHE_WRITE_POLICY=through, because writes to cached copies are not in the log: unset one of them");
    }
    return !conflict;
}

static bool check_announced(struct config *c, struct buf *error)
{
    const char *host = config_text(c, SETTING_ANNOUNCE_HOST), *colon = strchr(host, ':');
    if (strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0) {
        buf_printf(error, "clients cannot connect to ANNOUNCE_HOST=%s: set the name or address by which they reach this node", host);
    } else if (colon != NULL && colon == strrchr(host, ':')) {
        buf_printf(error, "ANNOUNCE_HOST=%s contains a port: move it to ANNOUNCE_PORT", host);
    } else if (number(c, SETTING_ANNOUNCE_SENTINEL_PORT) != 0 && number(c, SETTING_SENTINEL_PORT) == 0) {
        buf_append_str(error, "ANNOUNCE_SENTINEL_PORT is set without SENTINEL_PORT: set both or neither");
    } else {
        return true;
    }
    return false;
}

/* The Unix socket has no TLS, so it must not let other users bypass client certificates. */
static bool check_unix_socket(struct config *c, struct buf *error)
{
    bool bypasses = !empty(c, SETTING_UNIX_SOCKET) && number(c, SETTING_UNIX_SOCKET_MODE) != 0 && clients_need_secret(c) &&
                    empty(c, SETTING_REQUIREPASS);
    if (bypasses) {
        buf_printf(error, "UNIX_SOCKET_MODE=%s would admit other users without the certificate that TLS_AUTH_CLIENTS requires: "
                          "set REQUIREPASS, or use 0600", config_text(c, SETTING_UNIX_SOCKET_MODE));
    }
    return !bypasses;
}

/* Each with the settings that it looks at, -1 at the end. */
static const struct check {
    bool (*holds)(struct config *c, struct buf *error);
    int needs[9];
} CHECKS[] = {
    {check_elections, {SETTING_ELECTION_TIMEOUT_MIN, SETTING_ELECTION_TIMEOUT_MAX, -1}},
    {check_heartbeats, {SETTING_ELECTION_TIMEOUT_MIN, SETTING_HEARTBEAT_INTERVAL, -1}},
    {check_size, {SETTING_CLUSTER_NODES, SETTING_CONSENSUS_TYPE, SETTING_REPLICATION_FACTOR, SETTING_GROUPS, SETTING_CACHE_WRITE_POLICY,
                  SETTING_PEER_KEYS, -1}},
    {check_ports, {SETTING_CLUSTER_NODES, SETTING_NODE_ID, SETTING_RESP_PORT, SETTING_PEER_PORT, SETTING_NODE_PORT, SETTING_METRICS_PORT, SETTING_PROBE_PORT, SETTING_SENTINEL_PORT, -1}},
    {check_exposure, {SETTING_NODE_HOST, SETTING_REQUIREPASS, SETTING_PEER_SECRET, SETTING_PEER_KEYS, SETTING_ACL_FILE, SETTING_TLS_AUTH_CLIENTS, SETTING_TLS_PLAIN, -1}},
    {check_tls, {SETTING_TLS_CERT, SETTING_TLS_KEY, SETTING_TLS_CA, SETTING_TLS_AUTH_CLIENTS, SETTING_TLS_PLAIN, -1}},
    {check_old_secrets, {SETTING_REQUIREPASS, SETTING_REQUIREPASS_OLD, SETTING_PEER_SECRET, SETTING_PEER_SECRET_OLD, SETTING_GATEWAY_SECRET, SETTING_GATEWAY_SECRET_OLD, -1}},
    {check_key_events, {SETTING_NOTIFY_KEYSPACE_EVENTS, SETTING_CACHE_WRITE_POLICY, -1}},
    {check_announced, {SETTING_ANNOUNCE_HOST, SETTING_ANNOUNCE_SENTINEL_PORT, SETTING_SENTINEL_PORT, -1}},
    {check_unix_socket, {SETTING_UNIX_SOCKET, SETTING_UNIX_SOCKET_MODE, SETTING_REQUIREPASS, SETTING_TLS_AUTH_CLIENTS, -1}},
    {check_pairs, {SETTING_STATE_STORE, SETTING_REDIS_URL, -1}},
};

void config_cross_check(struct config *c, struct buf *error)
{
    for (size_t i = 0; i < sizeof CHECKS / sizeof *CHECKS; i++) {
        bool whole = true;
        for (const int *s = CHECKS[i].needs; *s >= 0; s++) {
            whole = whole && !c->values[*s].bad;
        }
        if (whole && !CHECKS[i].holds(c, error)) {
            config_end_fault(error);
        }
    }
}
