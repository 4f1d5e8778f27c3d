/* A node's settings: from flags, environment, a file and defaults, in that order of precedence; checked as a whole before
 * anything starts. Pure: the caller passes the environment and a function that reads a file.
 *
 * A setting NAME is the flag --name (dashes for underscores), the environment variable NAME or SYNAXIS_NAME (the latter
 * wins), and the line NAME=value of the file that --config or SYNAXIS_CONFIG names. An empty value counts as not set. */
#ifndef SYN_UTILS_CONFIG_H
#define SYN_UTILS_CONFIG_H

#include "utils/buf.h"
#include "utils/config_table.h"

enum setting {
#define X(name, type, fallback, min, max, choices, meaning) SETTING_##name,
    CONFIG_TABLE(X)
#undef X
    SETTING_COUNT
};

enum setting_type {
    SETTING_TYPE_PATH,
    SETTING_TYPE_SECRET,
    SETTING_TYPE_NAME,
    SETTING_TYPE_ZONE,
    SETTING_TYPE_HOSTS,
    SETTING_TYPE_MEMBERS,
    SETTING_TYPE_HOST,
    SETTING_TYPE_NUMBER,
    SETTING_TYPE_PORT,
    SETTING_TYPE_MS,
    SETTING_TYPE_CHOICE,
    SETTING_TYPE_ROLES,
    SETTING_TYPE_EVENTS,
    SETTING_TYPE_CAPACITY,
    SETTING_TYPE_BYTES,
    SETTING_TYPE_POLICIES,
};

struct setting_info {
    const char *name;
    enum setting_type type;
    const char *fallback; /* the default */
    uint64_t min, max;
    const char *choices;  /* "a|b|c" */
    const char *meaning;
};
extern const struct setting_info setting_table[SETTING_COUNT];

enum setting_source { FROM_DEFAULT, FROM_FILE, FROM_ENVIRONMENT, FROM_FLAG };

struct setting_value {
    struct buf text;   /* as given, but a CHOICE as the table has it; with a terminating zero that len does not count */
    struct buf typed;  /* a CHOICE that was given in other letters (config_fixed.c); else empty */
    struct buf path;   /* the value of NAME_FILE with a terminating zero, if the text was read from there; else empty */
    enum setting_source source;
    uint64_t number;   /* NUMBER, PORT, MS, BYTES; CHOICE: place in choices; ROLES: bit set of places; CAPACITY */
    bool is_bytes;     /* CAPACITY: number is bytes, not entries */
    bool prefixed;     /* it was given as SYNAXIS_NAME */
    bool bad;          /* some source had a fault in it: whatever depends on it is not looked at */
};

enum { CONFIG_MEMBERS_MAX = 64 };

struct config_member {
    uint32_t id;      /* node number: config_node_number(name), or config_host_number(name) */
    char name[64];
    char host[256];   /* an IPv6 address without its brackets */
    uint16_t port;
};

/* What a member's name and number come from. */
enum reading {
    READ_POSITIONS,       /* without ids: n1, n2, ... */
    READ_HOSTS,        /* without ids: the names of the hosts, and numbers of the whole name */
    READ_HOSTS_AS_IDS, /* the same, with the numbers that they would have as ids */
    READ_IDS,
    READ_IDS_AS_HOSTS, /* ids with the numbers of READ_HOSTS */
};

enum config_action { CONFIG_RUN, CONFIG_CHECK, CONFIG_PRINT, CONFIG_HELP };

struct config {
    struct setting_value values[SETTING_COUNT];
    enum config_action action; /* --check-config, --print-config, --help */
    struct config_member members[CONFIG_MEMBERS_MAX]; /* CLUSTER_NODES, or this node alone */
    uint32_t n_members;
    uint32_t self;             /* place of this node in members */
    enum reading reading;
    struct buf unlisted;       /* The error for a NODE_ID that is not in the list, until the cluster supplies it. */
    bool is_gateway;           /* The members are then only seeds, and `gateway` stands for this node. */
    struct config_member gateway;
    struct buf warnings;       /* lines; nothing that stops the start */
    struct buf ignored;        /* variables SYNAXIS_... that are no settings, separated by commas */
};

struct config_input {
    int argc;                  /* flags, without the program's and the command's name */
    char *const *argv;
    char *const *env;          /* "NAME=value" strings, NULL at the end; may be NULL */
    void *arg;
    /* Appends the contents of a file; false: not readable, *why says so. May be NULL: no file can be read. */
    bool (*read_file)(void *arg, const char *path, struct buf *out, const char **why);
    /* There is a file or directory of that name. May be NULL: there is none. */
    bool (*has_path)(void *arg, const char *path);
    const char *host_name;     /* of this machine; may be NULL */
    uint64_t memory_bytes;     /* that this process may use; 0: not known */
    bool is_gateway;           /* The settings are for `synaxis gateway`. */
    bool may_ask_cluster;      /* The caller resolves config.unlisted. The last entry stands for this node until then. */
};

/* Initialises and fills c. False: `error` gets a line for each fault of all sources, without a newline at the end. It names the setting, its value and what
 * it accepts, and how it should be written where that can be told. c must be finished all the same. */
bool config_load(struct config *c, const struct config_input *in, struct buf *error);
void config_fini(struct config *c);

/* Resolved values: 0-as-automatic is resolved (GROUPS, PEER_PORT). REPLICATION_FACTOR may be more than there are members: the cluster may grow. */
uint64_t config_number(const struct config *c, enum setting s);
bool config_is_set(const struct config *c, enum setting s);   /* False if the setting was left at its default. */
bool config_is_bytes(const struct config *c, enum setting s); /* CAPACITY: its number is of bytes, not of entries */
const char *config_text(const struct config *c, enum setting s);
static inline const struct config_member *config_self(const struct config *c) { return c->is_gateway ? &c->gateway : &c->members[c->self]; }

/* Settings that are fixed when a cluster is created, as lines NAME=value (config_fixed.c). */
void config_fixed_lines(const struct config *c, struct buf *out);
/* The same of a directory whose program kept no such lines: choices as they were typed, since it made its key of those letters. */
void config_typed_lines(const struct config *c, struct buf *out);
/* Takes those lines for what was not set. False: something was set otherwise; `error` gets one line that says what to do. */
bool config_adopt_fixed(struct config *c, slice_t lines, struct buf *error);

/* The number of a node name: letters, dashes and underscores followed by 1 to 9999 give that number, so that n1 is 1 on
 * every node and in every trace; any other name 10000 + crc32c(name) mod 2^31. */
uint32_t config_node_number(slice_t name);
bool config_name_ok(slice_t name); /* letters, digits, - and _, at most 63 */
bool config_zone_ok(slice_t zone); /* Returns true for 1 to 63 letters, digits, dots, colons, - and _. */
bool config_host_ok(slice_t host); /* Returns true for 1 to 255 such characters. */
/* The number of a node that is named after its host: 10000 + crc32c(name) mod 2^31, whatever it ends in. */
uint32_t config_host_number(slice_t name);
/* A member's, or the one that a node of that name would have beside them. */
uint32_t config_number_of(const struct config *c, slice_t name);
/* The part of a host's name that can be a node's: lock-1 of lock-1.example.com. Empty: it is an address, or nothing of the kind. */
slice_t config_host_name(slice_t host);
/* Gives the members the names and numbers that CLUSTER_NODES may mean otherwise, in a circle of two or three. False: it can be read in one way only. */
bool config_next_interpretation(struct config *c);
/* Returns true if CLUSTER_NODES is set and has no ids. */
bool config_lists_only_addresses(const struct config *c);
/* Replaces the members with those that the cluster has identified, of which this node is the one at `self`. */
void config_set_members(struct config *c, const struct config_member *members, uint32_t count, uint32_t self);

/* One member as CLUSTER_NODES names it, id@host:port, or host:port. False: `error` says what it should look like. */
bool config_parse_member(slice_t text, struct config_member *out, struct buf *error);

/* May a node with these settings listen on `host`, an address or a name? False: it can be reached from elsewhere, and clients or peers need no proof of who they
 * are; `error` says what to set. */
bool config_may_listen(const struct config *c, const char *host, struct buf *error);
/* Returns true if other machines can reach `host`, and nothing but the cluster's users keeps their clients out. */
bool config_relies_on_users(const struct config *c, const char *host);

/* Appends NAME=value lines with where each came from; secrets as ***. */
void config_print(const struct config *c, struct buf *out);
/* Appends what was set and counts, with units, for the log: "REQUEST_TIMEOUT=5000 ms, LOG_LEVEL=warn"; secrets as ***. */
void config_log(const struct config *c, struct buf *out);
/* Appends the text of `synaxis server --help`. */
void config_help(struct buf *out);
/* Appends what values of a setting look like: "a port from 1 to 65535", "raft or pbft", ... */
void setting_accepts(const struct setting_info *s, struct buf *out);
/* Returns a phrase that describes the default of a setting if that depends on the machine, the cluster or other
 * settings. Returns NULL if the default is simply the setting's `fallback`. */
const char *setting_computed_default(const struct setting_info *s);
/* Appends its flag: --resp-port for RESP_PORT. */
void config_append_flag(const char *name, struct buf *out);

/* Returns true if the value contains what a shell, Kubernetes or a template would have replaced. */
bool config_has_placeholder(slice_t value);
/* Returns true if the text has a URL with a login, or what looks like the assignment of a secret. */
bool config_may_hold_secret(slice_t text);
/* Overwrites and frees a buffer. */
void config_wipe(struct buf *secret);

#endif
