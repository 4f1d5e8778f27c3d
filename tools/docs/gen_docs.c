/* Prints the reference pages that come from tables in the source: settings, metrics, errors, commands. Responsible for their
 * text, but for manual pages (gen_man.c); the tables are config_table.h, metrics_table.h, errors.h, and the rows of struct command behind their handlers. The files in docs/ are what this program
 * prints; a test compares them, and `gen_docs --write DIR` rewrites them.
 *
 * Usage: gen_docs settings|metrics|errors|commands|log   prints one page
 *        gen_docs --check DIR                   exit code 1 when a page in DIR differs
 *        gen_docs --write DIR                   writes all pages into DIR */
#include "gen_man.h"
#include "nodes/cache_node/coherence/mesi.h"
#include "nodes/doors/door.h"
#include "utils/buf.h"
#include "utils/config.h"
#include "utils/errors.h"
#include "utils/log.h"
#include "utils/metrics.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A table cell: | would end it. */
static void put_cell(struct buf *out, const char *s)
{
    buf_append_str(out, " ");
    for (; *s != '\0'; s++) {
        buf_append_str(out, *s == '|' ? "\\|" : (char[2]){*s, '\0'});
    }
    buf_append_str(out, " |");
}

static void put_accepts(struct buf *out, const struct setting_info *s)
{
    struct buf text = {0};
    setting_accepts(s, &text);
    buf_put_u8(&text, 0);
    put_cell(out, (const char *)text.ptr);
    buf_fini(&text);
}

static void print_agreement(struct buf *out)
{
    buf_append_str(out,
                   "\n## What must agree\n\n"
                   "The start is refused when\n\n"
                   "- `HEARTBEAT_INTERVAL` is not below `ELECTION_TIMEOUT_MIN`, or that is above `ELECTION_TIMEOUT_MAX`;\n"
                   "- `NODE_ID` is not in `CLUSTER_NODES`, or not set while that names several nodes and not one of them is on a host of this machine's name;\n"
                   "- `CLUSTER_NODES` gives a name, an address or a node number twice, or ids to some nodes only;\n"
                   "- two of this node's ports are the same;\n"
                   "- `NODE_HOST` is not a loopback address, unless clients need a password (`REQUIREPASS`, `ACL_FILE`) or a certificate (`TLS_AUTH_CLIENTS=yes`) and "
                   "peers a secret (`PEER_SECRET`), keys (`PEER_KEYS`) or a certificate (`TLS_CA`);\n"
                   "- `ACL_FILE` alone protects such a node from clients, and leaves user `default` open "
                   "([users](users.md#acl_file));\n"
                   "- the majority of `REPLICATION_FACTOR` is smaller than `MIN_QUORUM`;\n"
                   "- with `CONSENSUS_TYPE=pbft`: `CLUSTER_NODES` has not 4, 7, 10, 13 or 16 nodes, there are no `PEER_KEYS`, or `GROUPS` (other than 1), `REPLICATION_FACTOR` "
                   "(fewer than all) or `CACHE_WRITE_POLICY=back` is set;\n"
                   "- a key of `PEER_KEYS` is missing, unreadable, open to everybody, or another node's ([node keys](security.md#node-keys));\n"
                   "- `TLS_CERT` or `TLS_KEY` cannot be used or the certificate does not name this node, or other `TLS_` settings stand without them ([security](security.md#tls));\n"
                   "- `STATE_STORE=redis` without a `REDIS_URL` that can be used.\n\n"
                   "## Names of nodes\n\n"
                   "| `CLUSTER_NODES` | the nodes are |\n| --- | --- |\n"
                   "| `lock-1:7380,lock-2:7380,queue-1:7380` | `lock-1`, `lock-2`, `queue-1`. `NODE_ID=lock-1` says which one this is; without it, the name of the machine or container does "
                   "|\n"
                   "| the same, with `NODE_ID=n1`, `n2`, ... on the nodes | `n1`, `n2`, `n3`, in this order |\n"
                   "| `10.0.0.1:7380,10.0.0.2:7380,10.0.0.3:7380`, or several nodes on one host | `n1`, `n2`, `n3`: an address is no name |\n"
                   "| `a@10.0.0.1:7380,b@10.0.0.2:7380,c@10.0.0.3:7380` | `a`, `b`, `c` |\n\n"
                   "`lock-1.example.com` is called `lock-1`. A node keeps the name that its data directory has, and says so in its log when `CLUSTER_NODES` reads otherwise.\n\n"
                   "Messages and logs carry a number for each node, too. An id of letters, dashes and underscores that ends in 1 to "
                   "9999 has that number (`n1` is 1, `lock-12` is 12),\nand two ids with the same number are refused. Other ids, and names that come from hosts, have "
                   "10000 + CRC-32C(name) mod 2^31.\n");
}

static void print_settings(struct buf *out)
{
    buf_append_str(out,
                   "# Settings\n\n"
                   "<!-- Made from src/utils/config_table.h by tools/docs/gen_docs.c; change that and run: gen_docs --write docs -->\n\n"
                   "Each setting `NAME` can be given in four ways; a higher one wins:\n\n"
                   "1. the flag `--name value` (lower case, dashes for underscores);\n"
                   "2. the environment variable `SYNAXIS_NAME`, or else `NAME`;\n"
                   "3. a line `NAME=value` of the file that `--config` or `SYNAXIS_CONFIG` names (see below);\n"
                   "4. the default.\n\n"
                   "An empty value counts as not set. A value that is not accepted, from any source, stops the start with exit code 2; so does an unknown "
                   "flag or file\nline. All faults are named at once, a line for each, with the corrected setting where the value was only misspelt:\n\n"
                   "```\n"
                   "synaxis: NODE_PORT=80a (environment): it takes a port from 1 to 65535\n"
                   "synaxis: LOG_LEVEL=inof (file, line 4): it takes debug, info, warn or error; write LOG_LEVEL=info\n"
                   "```\n\n"
                   "`synaxis server --check-config` refuses what a start on this machine would refuse, with the same exit code, and starts nothing. Run it as the\n"
                   "node's user. It may run beside the node, so a port that is in use is only a warning. It does not read the log; `synaxis inspect` does.\n\n"
                   "`--print-config` shows every value and where it came from. It opens no port and no data directory, so it also checks the syntax of another\n"
                   "machine's settings. A node logs the values that were set when it starts.\n\n"
                   "**Durations** are whole milliseconds (`5000`), seconds when they have a decimal point (`5.0`, `0.25`), or have a unit (`5s`, `2m`).\n"
                   "`LOCK_TTL=30` is 30 milliseconds; such a number gets a warning.\n"
                   "**Sizes** are bytes, or have a unit (`512mb`, `1.5gb`, `2Gi`). All units are powers of 1024.\n"
                   "**Switches** also take `true`, `false`, `yes`, `no`, `on`, `off`, `1` and `0`.\n"
                   "**Choices** may be in capital letters and with dashes (`RAFT`, `lock-manager`). `LOG_LEVEL` takes the levels of other programs for the nearest of its "
                   "own:\n`WARNING`, `err`, `critical`, `notice`, `trace`.\n\n"
                   "Secrets are not taken as flags, where every user of the machine could read them: use the environment, the "
                   "file, or\n`NAME_FILE` (flag `--name-file`), which names a file whose first line is the secret. They are "
                   "shown as `***`.\n\n"
                   "In bash `GROUPS` is a variable of the shell itself and never reaches a program: write `SYNAXIS_GROUPS`.\n\n"
                   "## Variables of others\n\n"
                   "| variable | what a node does |\n| --- | --- |\n"
                   "| `SYNAXIS_SERVICE_HOST`, `SYNAXIS_PORT_7379_TCP`, `SYNAXIS_PASSWORD` and any other that is no setting | it names them in its log, and "
                   "ignores them |\n"
                   "| `SYNAXIS_RESPPORT`: nearly a setting | it does not start, and names the setting |\n"
                   "| `RESP_PORT=tcp://...`: the address that Kubernetes and Docker give of a service named resp | it says so in its log, and ignores it |\n"
                   "| `LOG_LEVEL=chatty`, which is meant for another program | it does not start, unless `SYNAXIS_LOG_LEVEL` is set: then it reads only that |\n\n"
                   "A node's password is `SYNAXIS_REQUIREPASS`; `SYNAXIS_PASSWORD` is what the command line tool sends.\n\n"
                   "## The file\n\n"
                   "```\n"
                   "# a comment\n"
                   "RESP_PORT=7379\n"
                   "LOG_LEVEL=warn          # a comment behind a value\n"
                   "DATA_DIR=~/synaxis      # in the home directory; $HOME/synaxis says the same\n"
                   "export SYNAXIS_GROUPS=6 # as in a file for a shell\n"
                   "REQUIREPASS=\"a secret with # in it\"\n"
                   "```\n\n"
                   "- It is UTF-8, or UTF-16 with a byte-order mark; lines may end as on Windows. Of two lines for one setting the later counts.\n"
                   "- Quotes around a whole value are taken off, as in the environment (`docker run --env-file` leaves them there), where those of secrets and paths stay. There are no escapes, and of variables only `$HOME` at the beginning of a path is expanded. `REQUIREPASS=${REDIS_PASSWORD}` makes that very text the password, with a warning.\n"
                   "- **A secret is all that stands behind the `=`**, since it may contain `#`: put its comment on a line of its own. A warning in the log names\n"
                   "  secrets where ` #` follows without quotes, and those with characters that nobody types, such as a byte-order mark.\n"
                   "- A path that is there under the very name in the file, with its `~` or `#`, is used as it is.\n\n"
                   "## All settings\n\n"
                   "| setting | default | takes | meaning |\n| --- | --- | --- | --- |\n");
    for (int i = 0; i < SETTING_COUNT; i++) {
        const struct setting_info *s = &setting_table[i];
        if (strncmp(s->meaning, "Later: ", 7) == 0) {
            continue;
        }
        buf_printf(out, "| `%s`%s |", s->name, s->type == SETTING_TYPE_SECRET ? " (secret)" : "");
        put_cell(out, s->fallback);
        put_accepts(out, s);
        put_cell(out, s->meaning);
        buf_append_str(out, "\n");
    }
    print_agreement(out);
}

static void print_metric(struct buf *out, const struct metric_info *m)
{
    buf_printf(out, "| `%s` | %s |", m->name, m->type);
    put_cell(out, m->labels);
    put_cell(out, m->help);
    buf_append_str(out, "\n");
}

/* What the metrics answer, by how their names go on behind synaxis_; the first that fits has them. */
static const struct question { const char *title, *prefixes[6]; } questions[] = {
    {"Do clients get what they ask for?", {"request", "refused", "connections", "client_", "bytes_"}},
    {"Who holds locks, and who waits?", {"active_locks", "lock_", "sessions"}},
    {"Do consumers keep up?", {"queue_"}},
    {"Does the cache help?", {"cache_"}},
    {"Is there a leader, and does it stay?", {"consensus_"}},
    {"Is the disk fast enough, and is there room?", {"wal_", "snapshot"}},
    {"Do the nodes hear of one another?", {"peer_", "cluster_", "ready"}},
    {"Everything else", {""}},
};

enum { QUESTIONS = sizeof questions / sizeof *questions };

static const struct question *question_of(const struct metric_info *m)
{
    const char *name = m->name + strlen("synaxis_");
    const struct question *q = questions;
    for (;; q++) {
        for (size_t i = 0; i < sizeof q->prefixes / sizeof *q->prefixes && q->prefixes[i] != NULL; i++) {
            if (strncmp(name, q->prefixes[i], strlen(q->prefixes[i])) == 0) {
                return q;
            }
        }
    }
}

static void print_question(struct buf *out, const struct question *q)
{
    buf_printf(out, "\n## %s\n\n| metric | type | labels | meaning |\n| --- | --- | --- | --- |\n", q->title);
    for (int i = 0; i < METRIC_COUNT + METRIC_GROUP_COUNT; i++) {
        const struct metric_info *m = i < METRIC_COUNT ? &metrics_info[i] : &metrics_group_info[i - METRIC_COUNT];
        if (question_of(m) == q) {
            print_metric(out, m);
        }
    }
}

static void print_metrics(struct buf *out)
{
    buf_append_str(out,
                   "# Metrics\n\n"
                   "<!-- Made from src/utils/metrics_table.h by tools/docs/gen_docs.c; change that and run: gen_docs --write docs -->\n\n"
                   "`GET /metrics` on `NODE_PORT` (and on `METRICS_PORT` when set), Prometheus text format 0.0.4. Every `synaxis_` "
                   "sample carries\nthe label `node_id`; the table lists the others. Histograms of seconds have buckets from 100 us "
                   "to 10 s, others powers of two\nup to 32768. What to be woken for, dashboards: [monitoring.md](monitoring.md).\n\n"
                   "What the replicas of a group have alike, as locks and messages, is shown and counted by its leader alone: `sum()` over all nodes has "
                   "each once.\n\n"
                   "Labels take values from fixed sets, but for `topic` and `consumer_group`: these have the names of the hundred largest topics, and of "
                   "the\nhundred consumer groups of these that are furthest behind. Bytes of a name that are no UTF-8 are written as `\\xNN`.\n");
    for (int i = 0; i < QUESTIONS; i++) {
        print_question(out, &questions[i]);
    }
    buf_append_str(out,
                   "| `synaxis_build_info` | gauge | version | 1; the version of the program is a label. |\n"
                   "\n`process_cpu_seconds_total`, `process_resident_memory_bytes`, `process_virtual_memory_bytes`, "
                   "`process_open_fds`,\n`process_max_fds` and `process_start_time_seconds` are as Prometheus' own clients have "
                   "them.\n\n"
                   "`status` is `ok`, one of the words of [errors.md](errors.md) in lower case, or `other`. Successes, errors with an HTTP status of 500 or "
                   "more and those that\nan operation has by its nature (`locked` of `lock_acquire`) begin at 0; others are left out until they happen.\n\n"
                   "## Reasons of synaxis_refused_total\n\n| reason | what was refused |\n| --- | --- |\n");
    for (int i = 0; i < REFUSED_COUNT; i++) {
        buf_printf(out, "| `%s` |", metrics_reason_info[i].name);
        put_cell(out, metrics_reason_info[i].help);
        buf_append_str(out, "\n");
    }
}

static void print_errors(struct buf *out)
{
    buf_append_str(out,
                   "# Error words\n\n"
                   "<!-- Made from src/utils/errors.h by tools/docs/gen_docs.c; change that and run: gen_docs --write docs -->\n\n"
                   "The first word of a RESP error, and `code` of an HTTP error, is a contract: programs may branch on it. The "
                   "text behind it\nis for people and may change.\n\n"
                   "| word | HTTP | what happened | what to do |\n| --- | --- | --- | --- |\n");
    for (int i = 0; i < ERROR_WORD_COUNT; i++) {
        buf_printf(out, "| `%s` | %d |", error_table[i].word, error_table[i].http_status);
        put_cell(out, error_table[i].what);
        put_cell(out, error_table[i].todo);
        buf_append_str(out, "\n");
    }
}

#define AS_IN_REDIS "These commands work as in Redis 7.4, except for [what differs](#what-differs-from-redis).\n"

/* Groups of commands in the order of the page. */
static const struct command_group {
    const char *name, *title, *text;
} command_groups[] = {
    {"lock", "Locks",
     "A resource is any name of 1 to 1024 bytes. What each option means, what is replied and what is refused: "
     "[locks.md](locks.md).\nOptions may come in any order.\n\n"
     "| option | meaning |\n| --- | --- |\n"
     "| `OWNER owner [ONCE]` | who holds it. With ONCE it is refused while this owner has it or waits for it: what workers want that share a "
     "name. Without ONCE the same owner may take it again. Without OWNER (and without SESSION and CONNECTION) every request is an owner of its own |\n"
     "| `SESSION session` | the lock lives as long as that session |\n"
     "| `CONNECTION` | the lock lives as long as this connection |\n"
     "| `TTL milliseconds` | the lock ends that long after it was granted or last renewed; default LOCK_TTL, none with SESSION or "
     "CONNECTION |\n"
     "| `MAXHOLD milliseconds` | the lock ends that long after it was granted, whatever is renewed |\n"
     "| `WAIT milliseconds` | how long to wait in the queue, or `FOREVER`; without it the answer comes at once |\n"
     "| `META bytes` | kept with the lock and shown by LOCK.INFO |\n"
     "| `KEY secret` | 16 to 128 bytes. Without them nobody releases, renews or converts the lock, takes it again as its owner, or forces it: [locks.md](locks.md#keys) |\n"
     "| `IDEM id` | asking again with the same id within 2 minutes, on any node, is answered as the first time and not done again. Who still waits keeps the time of the first "
     "WAIT. A grant may be over by then: LOCK.RENEW says so. An id belongs to one user and one request: [locks.md](locks.md#retries) |\n"},
    {"stream", "Streams", "A stream is a key, as in Redis ([details](queues.md#redis-streams), [what differs](#what-differs-from-redis)).\n"},
    {"queue", "Queues", "What a topic, a consumer group and a receipt are, what is promised and what goes when: [queues.md](queues.md). Options may come in any "
     "order behind the fixed arguments.\n"},
    {"string", "Strings", "Values under keys, held coherently on every node: [cache.md](cache.md). As in Redis 7.0 but for [what differs](#what-differs-from-redis).\n"
     "The options IFEQ, IFNE, FENCE and FILL are additions.\n"},
    {"bitmap", "Bits", "Of the same values.\n"},
    {"list", "Lists", AS_IN_REDIS},
    {"set", "Sets", AS_IN_REDIS},
    {"hash", "Hashes", AS_IN_REDIS},
    {"sorted-set", "Sorted sets", AS_IN_REDIS},
    {"generic", "Keys", "These work on keys of any type. DELEX and the option IFEQ are additions to Redis 7.0.\n"},
    {"pubsub", "Pub/sub", "Channels span all nodes and databases: [pubsub.md](pubsub.md).\n"},
    {"script", "Scripts", "Lua scripts, as in Redis: [redis.md](redis.md#scripts).\n"},
    {"cache", "The cache itself", "Where lines are, and what they did: [cache.md](cache.md).\n"},
    {"session", "Sessions", "A session is kept alive by its client, and what was taken under it ends with it.\n"},
    {"cluster", "Cluster", ""},
    {"transactions", "Transactions",
     "What stands between MULTI and EXEC happens whole or not at all, with locks, messages and keys side by side: [transactions.md](transactions.md).\n"},
    {"connection", "Connection", "As in Redis. CLIENT HELP lists what CLIENT can do.\n"},
    {"server", "Server", "As in Redis, as far as tools and drivers ask.\n"},
};

/* Of command_examples.txt: blocks with an empty line between them, each with its command's name in the first line. A test types them one after the other, as they
 * stand on the page: they give it its order. The second line may be a note for that test: "varies: WORD ...", or "not typed". */
extern const unsigned char command_examples[];
extern const size_t command_examples_bytes;
extern const unsigned char redis_differences[]; /* the text of redis_differences.txt */
extern const size_t redis_differences_bytes;

static size_t line_bytes(slice_t text)
{
    const uint8_t *end = text.len > 0 ? memchr(text.ptr, '\n', text.len) : NULL;
    return end != NULL ? (size_t)(end - text.ptr) : text.len;
}

/* The next block from *at on: the name of its command, and its lines. False: there is none. */
static bool next_example(size_t *at, slice_t *name, slice_t *lines)
{
    size_t left = command_examples_bytes - *at;
    if (left == 0) {
        return false;
    }
    const uint8_t *text = &command_examples[*at], *end = memmem(text, left, "\n\n", 2);
    size_t bytes = end != NULL ? (size_t)(end + 1 - text) : left;
    *name = slice_of(text, line_bytes(slice_of(text, bytes)));
    *lines = slice_of(text + name->len + 1, bytes - name->len - 1);
    *at += end != NULL ? bytes + 1 : bytes;
    return true;
}

static void print_example(struct buf *out, slice_t text)
{
    size_t first = line_bytes(text);
    buf_append_str(out, "\n");
    if (text.ptr[0] != '>') {
        buf_printf(out, "<!-- %.*s -->\n", (int)first, (const char *)text.ptr);
        text = slice_of(text.ptr + first + 1, text.len - first - 1);
    }
    buf_printf(out, "```redis\n%.*s```\n", (int)text.len, (const char *)text.ptr);
}

static void print_command(struct buf *out, const struct command *c, slice_t example)
{
    static const struct {
        uint32_t bit;
        const char *text;
    } notes[] = {{CMD_WRITE, "writes"}, {CMD_READ, "reads"}, {CMD_BLOCKING, "may wait"}, {CMD_ADMIN, "for operators"},
                 {CMD_NO_AUTH, "allowed before AUTH"}};
    buf_printf(out, "\n### %s\n\n```\n%s%s%s\n```\n\n%s\n\nSince %s", c->name, c->name, c->syntax[0] ? " " : "", c->syntax,
               c->summary, c->since);
    for (size_t i = 0; i < sizeof notes / sizeof notes[0]; i++) {
        if (c->flags & notes[i].bit) {
            buf_printf(out, "; %s", notes[i].text);
        }
    }
    buf_append_str(out, ".\n");
    print_example(out, example);
}

static const struct command *command_named(slice_t name)
{
    const struct command *c;
    for (uint32_t i = 0; (c = command_at(i)) != NULL && !slice_eq(slice_str(c->name), name); i++) {
    }
    return c;
}

/* In the order of their examples. */
static uint32_t print_group(struct buf *out, const char *group)
{
    uint32_t printed = 0;
    slice_t name, lines;
    for (size_t at = 0; next_example(&at, &name, &lines);) {
        const struct command *c = command_named(name);
        if (c == NULL) {
            fprintf(stderr, "gen_docs: tools/docs/command_examples.txt has %.*s, which is no command\n", (int)name.len, (const char *)name.ptr);
            exit(1);
        }
        if (strcmp(c->group, group) == 0) {
            print_command(out, c, lines);
            printed++;
        }
    }
    return printed;
}

/* Of a service that has no title and no words here yet: the first command of a group like that. */
static bool begins_group(uint32_t i)
{
    const char *group = command_at(i)->group;
    bool known = false;
    for (size_t g = 0; g < sizeof command_groups / sizeof command_groups[0]; g++) {
        known |= strcmp(command_groups[g].name, group) == 0;
    }
    for (uint32_t k = 0; k < i; k++) {
        known |= strcmp(command_at(k)->group, group) == 0;
    }
    return !known;
}

static void print_commands(struct buf *out)
{
    buf_append_str(out,
                   "# Commands\n\n"
                   "<!-- Made from the rows behind the handlers in src/nodes/*/doors/ by tools/docs/gen_docs.c; change that and run: gen_docs --write docs -->\n\n"
                   "These are the commands of RESP_PORT, for any Redis client, in RESP2 or (after `HELLO 3`) RESP3. Every node takes "
                   "every\ncommand. The same table answers `COMMAND DOCS`, which is what redis-cli completes and explains commands "
                   "from. Names and\noption words may be in any case. `<A | B>` is one of them, `[...]` may be left out. The first word "
                   "of an error is one of\n[errors.md](errors.md). Many of them can be had by [HTTP](http.md), too.\n\n"
                   "What stands behind `>` is typed into `redis-cli -3 -p 7379` (without `-3`: SUBSCRIBE and its like). `...` stands for what "
                   "varies, or goes on.\n");
    uint32_t printed = 0;
    for (size_t g = 0; g < sizeof command_groups / sizeof command_groups[0]; g++) {
        buf_printf(out, "\n## %s\n%s%s", command_groups[g].title, command_groups[g].text[0] ? "\n" : "", command_groups[g].text);
        printed += print_group(out, command_groups[g].name);
    }
    for (uint32_t i = 0; i < command_count(); i++) {
        if (begins_group(i)) {
            buf_printf(out, "\n## %s\n", command_at(i)->group);
            printed += print_group(out, command_at(i)->group);
        }
    }
    buf_append_str(out, "\n## What differs from Redis\n\n");
    buf_append(out, redis_differences, redis_differences_bytes);
    if (printed != command_count()) {
        fprintf(stderr, "gen_docs: %u commands, %u of them with an example in tools/docs/command_examples.txt\n", command_count(), printed);
        exit(1);
    }
}

static void print_cells(struct buf *out, bool line)
{
    uint32_t states = line ? MESI_STATES : HOME_STATES, events = line ? MESI_EVENTS : HOME_EVENTS;
    buf_append_str(out, "\n| in | ");
    for (uint32_t s = 0; s < states; s++) {
        buf_printf(out, "%s | ", line ? MESI_STATE_NAMES[s] : HOME_STATE_NAMES[s]);
    }
    buf_append_str(out, "\n| ---");
    for (uint32_t s = 0; s < states; s++) {
        buf_append_str(out, " | ---");
    }
    buf_append_str(out, " |\n");
    for (uint32_t e = 0; e < events; e++) {
        buf_printf(out, "| %s", line ? MESI_EVENT_NAMES[e] : HOME_EVENT_NAMES[e]);
        for (uint32_t s = 0; s < states; s++) {
            uint8_t next = line ? MESI_TABLE[s][e].next : HOME_TABLE[s][e].next;
            uint32_t actions = line ? MESI_TABLE[s][e].actions : HOME_TABLE[s][e].actions;
            buf_append_str(out, " | ");
            if (next >= CELL_UNREAD) {
                buf_append_str(out, next == CELL_NEVER ? "NEVER" : "unread");
                continue;
            }
            line ? mesi_put_actions(out, actions) : home_put_actions(out, actions);
            buf_printf(out, "%s**%s**", actions != 0 ? " " : "", line ? MESI_STATE_NAMES[next] : HOME_STATE_NAMES[next]);
        }
        buf_append_str(out, " |\n");
    }
}

static void print_cache_states(struct buf *out)
{
    buf_append_str(out, "# States of the cache\n\n"
                        "<!-- Made from src/nodes/cache_node/coherence/mesi_table.c by tools/docs/gen_docs.c; change that and run: gen_docs --write docs -->\n\n"
                        "What each word means: [cache.md](cache.md), and src/nodes/cache_node/coherence/mesi.h. A cell says what is done and, in bold, the state that "
                        "follows.\n\n"
                        "- NEVER: it cannot happen, whatever peers send; the code asserts it.\n"
                        "- unread: such a message may come, as a copy, late, or from a peer that errs. It answers no transaction of this state, or not with what was asked.\n"
                        "  It is left unread before the table is asked; what nobody who keeps to the protocol sends is refused and counted "
                        "(`synaxis_refused_total`). A dirty\n  value in an acknowledgement that nobody waits for is a Flush.\n"
                        "- All other cells: the explorer (tests/cache/test_mesi.c) comes to each of them, or fails.\n\n"
                        "## A line at a node\n");
    print_cells(out, true);
    buf_append_str(out, "\n## A key at its home\n");
    print_cells(out, false);
}

static void print_log(struct buf *out)
{
    buf_append_str(out, "# The log\n\n<!-- Made from src/utils/log_events.h by tools/docs/gen_docs.c; change that and run: gen_docs --write docs -->\n\n"
                        "A node writes to its standard error: text on a terminal, elsewhere one JSON object a line (`LOG_FORMAT`).\n\n```\n"
                        "{\"ts\":\"2026-01-31T23:59:59.123Z\",\"level\":\"info\",\"node\":\"n1\",\"event\":\"not_leading\",\"group\":3,\"peer\":\"n2\",\"msg\":\"group 3: no longer leading "
                        "(term 7, leader n2)\"}\n```\n\n"
                        "Filter by `event`: there are no others than these, and they keep their names. `msg` is for people and may change. `group` and `peer` (a node's name) are there where a line "
                        "is about one.\n\n| event | about |\n| --- | --- |\n");
    for (int i = 0; i < LOG_EVENT_COUNT; i++) {
        buf_printf(out, "| `%s` |", log_event_table[i].name);
        put_cell(out, log_event_table[i].meaning);
        buf_append_str(out, "\n");
    }
    buf_append_str(out, "\n## Audit lines\n\nOne for each command that frees another's lock, changes the members or who may do what, or stops a node, at the node that it was sent to:\n\n```\n"
                        "done user=default addr=10.0.0.7:40312 name=deploy: LOCK.FORCE report REASON \"holder is gone\"\n"
                        "refused user=default addr=10.0.0.7:40312 error=\"ERR no such member: see CLUSTER.NODES\": CLUSTER.REMOVE n9\n```\n\n"
                        "These keep their form. First stands what came of it: `done`, `refused`, or `unknown` where no answer came in time (`UNCERTAIN`). `name` is there if the client gave itself one. "
                        "Behind the first colon with a space is the command; a word that could be taken for something else is in quotes, and its own quotes are doubled. Passwords are left out. "
                        "Of refusals there is at most one line a second, and the next says how many there were besides; commands of clients that have not authenticated are "
                        "counted alone (`synaxis_refused_total`).\n");
}

static const struct page {
    const char *name;
    void (*print)(struct buf *out);
} pages[] = {{"settings.md", print_settings}, {"metrics.md", print_metrics}, {"errors.md", print_errors}, {"commands.md", print_commands}, {"log.md", print_log},
           {"internals/cache-states.md", print_cache_states}, {"man/synaxis.conf.5", man_settings}, {"man/synaxis-lock.1", man_lock},
           {"man/synaxis-user.1", man_user},
           {"man/synaxis-session.1", man_session}, {"man/synaxis-queue.1", man_queue}, {"man/synaxis-cache.1", man_cache}, {"man/synaxis-bench.1", man_bench}};

enum { PAGES = sizeof pages / sizeof *pages };

static FILE *open_page(const char *dir, const struct page *p, const char *mode)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", dir, p->name);
    FILE *f = fopen(path, mode);
    if (f == NULL) {
        fprintf(stderr, "gen_docs: %s: %s\n", path, strerror(errno));
    }
    return f;
}

static bool write_page(const char *dir, const struct page *p, const struct buf *text)
{
    FILE *f = open_page(dir, p, "w");
    if (f == NULL) {
        return false;
    }
    bool ok = fwrite(text->ptr, 1, text->len, f) == text->len;
    return fclose(f) == 0 && ok;
}

static bool check_page(const char *dir, const struct page *p, const struct buf *text)
{
    FILE *f = open_page(dir, p, "r");
    if (f == NULL) {
        return false;
    }
    bool same = true;
    for (size_t i = 0; same && i < text->len; i++) {
        same = fgetc(f) == text->ptr[i];
    }
    same = same && fgetc(f) == EOF;
    fclose(f);
    if (!same) {
        fprintf(stderr, "%s differs from what the source says; run: gen_docs --write docs\n", p->name);
    }
    return same;
}

int main(int argc, char **argv)
{
    bool check = argc == 3 && strcmp(argv[1], "--check") == 0, write = argc == 3 && strcmp(argv[1], "--write") == 0;
    bool ok = true, known = check || write;
    for (int i = 0; i < PAGES; i++) {
        bool print = argc == 2 && strncmp(argv[1], pages[i].name, strlen(argv[1])) == 0 && pages[i].name[strlen(argv[1])] == '.';
        struct buf text = {0};
        pages[i].print(&text);
        known = known || print;
        if (print) {
            fwrite(text.ptr, 1, text.len, stdout);
        } else if (check) {
            ok = check_page(argv[2], &pages[i], &text) && ok;
        } else if (write) {
            ok = write_page(argv[2], &pages[i], &text) && ok;
        }
        buf_fini(&text);
    }
    if (!known) {
        fprintf(stderr, "usage: gen_docs settings|metrics|errors|commands|log | --check DIR | --write DIR\n");
        return 2;
    }
    return ok ? 0 : 1;
}
