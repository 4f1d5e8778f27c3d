/* A command: its row, and one that is being executed (commands.c). Every reply is RESP3 bytes until it is written for
 * its connection. */
#ifndef SYN_NODES_DOORS_COMMAND_H
#define SYN_NODES_DOORS_COMMAND_H

#include "nodes/base_node/requests.h"
#include "utils/slice.h"

struct call;
struct conn;
struct door_slot;
struct deferred_call;
struct transaction;
typedef void (*command_fn)(struct call *c);

enum command_flags {
    CMD_READ = 1,
    CMD_WRITE = 2,
    CMD_BLOCKING = 4,
    CMD_ADMIN = 8,
    CMD_FAST = 16,
    CMD_NO_AUTH = 32,
    CMD_ALONE = 64 /* D4 */,
    CMD_BIG_REPLY = 128 /* its answer may be large, and made later */,
    CMD_MANY_ARGS = 256 /* may have more than LIMIT_COMMAND_ARGS */,
    CMD_MANY_BYTES = 512 /* the same, and more than LIMIT_COMMAND_BYTES */,
    CMD_NOT_QUEUED = 1024 /* may stand behind MULTI */,
    CMD_SUBSCRIBED_OK = 2048 /* a subscribed connection of RESP2 may send it */,
    CMD_KEEPS_CACHING = 4096 /* what CLIENT said of the next command goes on to the one behind it */,
    CMD_DEFERS_REPLY = 8192 /* a large answer of it is made when its client has room */,
    CMD_AUDITED = 16384 /* who sent it, and what came of it, is logged (audit.c) */,
    CMD_TXN_OK = 65536 /* may be part of a transaction (multi.h) */,
    CMD_ANY_TYPE = 131072 /* about keys, whatever they hold */,
    CMD_BATCHABLE = 262144 /* may leave together with the one before it (conn.joining) */,
    CMD_LONG_ARG = 524288 /* its value may be longer than LIMIT_VALUE_BYTES (service_api.h) */,
    CMD_SELF_ORDERED = 1 << 22 /* several of it in a pipeline reach the log in order (pipeline_order.c) */,
    CMD_SKIPS_BLOCKED = 1 << 23 /* it concerns an earlier grant, so a blocked command does not hold it back */,
    CMD_SECRETS = 32768 /* then: its words may be passwords, as Redis' access rules have them */
};
/* What it is counted as; without it: OTHER. */
#define CMD_METRIC(operation) ((uint32_t)METRIC_OPERATION_##operation << 24)

/* Where a command has the names that it is about, much as Redis' key specifications say it: rights are given by name
 * (access_check.c). */
enum name_kind { NAME_KEY = 1, NAME_STREAM /* of messages */, NAME_RESOURCE };
struct name_spec {
    uint8_t kind;   /* 0: there are none */
    uint8_t first;  /* index of the first argument that may be one */
    int8_t last;    /* 0: it is the only one; below 0: counted from the end, which is -1 */
    uint8_t step;   /* to the next; 0: 1 */
    bool has_count; /* at `first` stands how many follow it; with `behind` these are none, and it is looked for behind
                     them */
    const char
        *keyword; /* from `first` on this word is looked for, and what follows it is one; it may come several times */
    const char *options; /* then: the words that may stand there, each as often as values follow it; the word itself,
                            too, if more than the name does */
    bool first_half;     /* then: the first half of all that follows it are names */
    bool per_message;    /* then: from `first` on there are messages: a payload, how many words follow, and these, among
                     which it    is looked for */
    bool no_db_prefix;   /* in any database: it is compared with nothing but what came with the same key */
    const char *reply_names; /* of names[0]: where the answer has names: in this field of its maps, or SHOWS_*; NULL:
                          nowhere but in errors */
};

struct command {
    const char *name; /* upper case */
    int arity;        /* as Redis: negative is at least; the name counts */
    uint32_t flags;
    command_fn fn;
    const char *group; /* for COMMAND DOCS */
    const char *summary;
    const char *syntax; /* arguments in the notation of redis.io; COMMAND DOCS arguments are made from it */
    const char *since;
    int first_key, last_key,
        key_step; /* for COMMAND INFO: 0 where Redis has none, or where clients would take a topic for a key */
    struct name_spec names[2];
};
#define REPLY_NAMES_STRINGS "*" /* every string is one, or begins with one */
#define REPLY_NAMES_STREAMS "<" /* each is followed by its entries */
static inline enum metric_operation command_operation(const struct command *cmd)
{
    return (enum metric_operation)(cmd->flags >> 24);
}
#define NAMES(first, last, step, ...)                                                                                  \
    first, last, step,                                                                                                 \
    {                                                                                                                  \
        __VA_ARGS__                                                                                                    \
    }
#define PLAIN_NAMES(of, from, to, by, ...)                                                                             \
    NAMES(from, to, by, {.kind = of, .first = from, .last = to, .step = by, ##__VA_ARGS__})
#define HIDDEN_NAMES(of, from, to, by, ...)                                                                            \
    NAMES(0, 0, 0, {.kind = of, .first = from, .last = to, .step = by, ##__VA_ARGS__})
#define NO_NAMES                                                                                                       \
    0, 0, 0,                                                                                                           \
    {                                                                                                                  \
        {                                                                                                              \
            0                                                                                                          \
        }                                                                                                              \
    }

/* What stands in one file: each has its rows behind its handlers, and gives them to its counter (service_api.h). */
struct command_table {
    const struct command *rows;
    uint32_t n;
};
/* clang-format off */
#define COMMAND_TABLE(table) {table, sizeof table / sizeof *table}
/* clang-format on */

struct name_place {
    uint32_t group, hash;
};

/* One command being executed. argv[0] is its name. The slices live until the handler returns. */
struct call {
    struct node *n;
    struct conn *conn;
    const struct command *cmd;
    uint64_t slot;
    uint32_t argc;
    const slice_t *argv;
    bool placed; /* where its service has argv[1] is known, since it was read ahead: place */
    struct name_place place;
    struct buf *reply;               /* scratch; what a handler leaves here is sent unless `later` is set */
    struct transaction *transaction; /* EXEC runs it: what it asks for joins that; else NULL */
    bool any_group;                  /* what it asks for names nothing: in a transaction it goes where the others do */
    bool later;                      /* a request was submitted: it fills the slot */
    uint32_t
        long_at; /* this argument stands for a longer one, which its service has taken (long_args.c); 0: none does */
    bool large;  /* of more words or bytes than most commands may have */
    bool again;  /* not consumed: parse it again when the connection is resumed */
    bool skip_audit; /* of a command with CMD_AUDITED: this one changes nothing, and is not logged. Set before
                      * call_request
                      */
    bool missing;    /* the handler found that there is no such thing, which is no error */
    struct deferred_call *deferred; /* it was put off, and is run again: what its service noted of it; else NULL */
    uint64_t began_ms;              /* then: when it came; 0: now */
};

/* commands.c */
uint32_t command_count(void);
enum { COMMAND_NAME_MAX = 64 };
void command_lower_name(const struct command *cmd,
                        char *out); /* its name, as clients are told it; COMMAND_NAME_MAX + 1 bytes */
bool command_arity_ok(const struct command *cmd, uint32_t argc);   /* so many words, its name among them */
const struct command *command_at(uint32_t i);                      /* NULL: there are not so many */
void door_done(struct node *n, struct request *r, struct reply a); /* of RESP3: fills the connection's reply place */
/* Finds c->cmd for argv. False: there is none, or it takes other words, and the error is in the reply. */
bool command_resolve(struct call *c);
/* Executes argv for c->conn; c has nothing else but what is known of its key. True: it was not consumed. */
bool command_execute(struct call *c);

/* databases.c */
void call_run(struct call *c); /* its handler, in its connection's database */
/* A reply as it stands in that place of its connection: with names as clients of its database say them. The bytes live
 * until the next one. */
slice_t reply_strip_db_prefix(struct node *n, const struct door_slot *slot, slice_t reply);
slice_t name_strip_db_prefix(const struct conn *c, slice_t stored); /* the same of a name that is pushed */
size_t name_db_prefix_len(const struct conn *c, slice_t stored);    /* how many bytes of it its client did not say */
struct group_span database_groups(const struct node *n, uint8_t service,
                                  uint32_t database); /* that have its names in this service; DATABASES: those of all */
bool conn_select(const struct node *n, struct conn *c,
                 uint32_t database); /* false: the cluster has none but 0 yet, as DATABASES_UNAVAILABLE_TEXT says */
#define DATABASES_UNAVAILABLE_TEXT                                                                                     \
    "databases 1 to 15 need a newer version of the cluster: retry if it was started just now, else upgrade every "     \
    "node and send CLUSTER.UPGRADE"

/* Arguments (cmd_args.c) */
bool digits_u64(slice_t s, uint64_t *out); /* strict: no sign, no blanks, no zeros before others (I13) */
/* They set the error in the call and return false. */
bool arg_u64(struct call *c, slice_t s, const char *what, uint64_t min, uint64_t max, uint64_t *out);
bool arg_name(struct call *c, slice_t s, const char *what, size_t max);
bool arg_needs_version(struct call *c, const char *what,
                       uint32_t version); /* the cluster must have at least this one */
/* A request whose answer goes to this call's reply place. */
struct request *call_request(struct call *c, uint32_t group, enum request_kind kind, bool waits);
void call_submit(struct call *c, struct request *r);
void call_send(struct call *c, struct request *r); /* the same with a `done` of its own, which fills the reply place */
/* D4. False: it is put off until what its connection sent before is answered. */
bool call_alone(struct call *c);
/* How much of a name that was given is shown in an error. */
static inline int shown_length(slice_t name)
{
    return (int)(name.len < 64 ? name.len : 64);
}
#define CROSSGROUP_HINT                                                                                                \
    "Give them one {tag}, as in {user}:1 {user}:2, or use a database from 1 to 15 (SELECT 1, redis://host/1), where "  \
    "all names live together"
/* Where the answer may be written at once, if it is alike in RESP2 and RESP3 and no error, instead of c->reply; NULL:
 * not now. call_written follows, with the buffer's length before. */
struct buf *call_output(const struct call *c);
void call_written(struct call *c, size_t from);
void call_error(struct call *c, const char *word, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* name_spec.c: names among a command's arguments, one run after the other: argv[at], argv[at + step] ..., n of them. */
struct name_range {
    enum name_kind kind;
    uint32_t at, n, step;
    bool no_db_prefix;
    uint32_t spec, next, until; /* where to go on; all 0 at first */
};
bool command_next_names(const struct command *cmd, const slice_t *argv, uint32_t argc,
                        struct name_range *run); /* false: there are no more */

#endif
