/* What the words of a command line mean: one table of commands, one of options; help and completion are printed from them. */
#ifndef SYN_CLI_CLI_ARGS_H
#define SYN_CLI_CLI_ARGS_H

#include "utils/limits.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

enum { CLI_LIST_MAX = 256, CLI_OPTIONS_MAX = 160 };
#define CLI_UNSET UINT64_MAX /* a number that was not given, where the server's default is wanted */

struct cli_list {
    const char *v[CLI_LIST_MAX];
    uint32_t n;
};

/* Every option of every command; a command reads the ones that its row in the table names. */
struct cli_options {
    const char *nodes, *user, *password, *owner, *meta, *lock_key, *mode, *name, *reason, *target, *server_pids, *http, *cacert, *tls_server_name, *cert, *cert_key;
    uint64_t database, timeout_ms, ttl_ms, wait_ms, grace_ms, interval_ms, permits, changed;
    uint64_t seconds, warmup_s, connections, resources, pipeline, rate, gaps_ms, hold;
    /* Queues; numbers of a topic's settings are CLI_UNSET unless given. */
    const char *group, *consumer, *key, *key_sep, *id, *id_prefix, *file, *ordered, *after;
    const char *unique, *batch_name, *after_batch; /* queue publish */
    uint64_t outcome_ms;
    const char *cron, *tz;
    bool skip_overlap;
    bool signal_group; /* lock run */
    bool no_isolate;   /* queue work */
    bool release_with_command; /* lock run, queue work */
    uint64_t every_ms, concurrency, time_limit_ms;
    uint64_t concurrency_limit, rate_limit, per_ms, burst, postpone_ms, for_ms;
    bool split, spread, colocate;
    struct cli_list match, rules;
    struct cli_list headers; /* NAME=VALUE each */
    uint64_t partitions, replicas, max_deliver, visibility_ms, retention, max_age_ms, backoff_ms, backoff_max_ms, delay_ms, block_ms, count;
    uint64_t batch, bytes, fill, consumers, priority;
    bool shared;
    /* Cache. */
    const char *zipf;
    const char *out; /* keygen; NULL: the directory that its kind of keys has */
    uint64_t days;
    const char *new_nodes, *gateways, *standby, *remove, *promoted; /* init */
    const char *dir; /* backup */
    uint64_t cluster_time; /* restore, on every node */
    const char *until; /* restore */
    uint64_t shards, retain_ms; /* 0 unless given */
    uint64_t lock_pause_ms;     /* CLI_UNSET unless given */
    bool old_cluster_stopped, abandon, commit;
    uint64_t keep;   /* backup; 0 keeps all files */
    uint64_t min_free, max_size; /* backup; 0 unless given */
    const char *retire;          /* backup */
    const char *config, *data_dir, *node_id, *cluster_nodes; /* settings of the server */
    const char *can_stop; /* status */
    bool until_done, timeout_given; /* cluster */
    const char *source_cacert, *source_cert, *source_cert_key, *source_server_name; /* for the URL of import or export */
    uint64_t source_database;
    bool delete_extra, check, partial;
    uint64_t keys, reads;
    const char *type; /* cache keys */
    const char *role, *new_password_file; /* user */
    bool replace, keep_old, force;
    bool json, help, version, watch, dot, kill, warn, quiet, once, wait_given, ttl_given, kill_from_stdin, no_ack, follow, nx, xx, preload, rotate, yes, tls, verify;
};

/* How an option appeared on the command line. */
struct given_option {
    const char *text;    /* The last value. It is empty for a flag, and NULL if the option is absent. */
    bool dropped_value;  /* A value has replaced a different one. */
};

struct cli {
    FILE *out, *err;
    struct cli_options opt;
    const struct cli_command *command;
    char **argv; /* operands, argc of them, NULL behind the last */
    int argc;
    const struct cli_offline *offline;
    char only_group[LIMIT_NAME_BYTES + 1]; /* See queue_find_group. */
    bool has_read_nodes; /* See cli_endpoints. */
    bool color; /* out is a terminal and NO_COLOR is not set */
    struct given_option given[CLI_OPTIONS_MAX]; /* one for each row of CLI_OPTIONS */
};

struct cli_command {
    const char *path; /* one or two words */
    int (*run)(struct cli *c);
    const char *operands;    /* as help shows them */
    int operands_min, operands_max;
    bool rest;               /* everything from the second operand on belongs to another program */
    const char *options;     /* names, separated by spaces */
    const char *summary;
    const char *examples;    /* lines */
};

struct cli_option {
    const char *name;
    char letter; /* 0: none */
    enum { OPT_FLAG, OPT_NUMBER, OPT_DURATION, OPT_BYTES, OPT_TEXT, OPT_LIST } kind; /* a list's option may be given up to `max` times */
    size_t offset; /* into struct cli_options */
    uint64_t min, max;
    const char *argument;
    const char *help;
};

extern const struct cli_option CLI_OPTIONS[];
extern const uint32_t CLI_OPTION_COUNT;

/* True when the command takes the option (every command takes --nodes, --user, --password, --timeout, --json, --help and those of TLS). */
bool cli_takes(const struct cli_command *command, const struct cli_option *option);

/* Defaults, before any word is read. */
void cli_options_init(struct cli_options *o);

/* Reads options and operands of c->command from words (reordered in place: operands end up in front). False: a line about it
 * was written to c->err. */
bool cli_parse(struct cli *c, int n, char **words);

/* Returns how many words the option at the front of `words` occupies: 2 if its value is the next word, else 1. Returns 0 if no command has
 * such an option. Where commands differ, the meaning for `command` counts. */
int cli_option_words(const struct cli_command *command, char *const *words);

/* Of count words, the one nearest to `word` by edit distance when it is near enough to be meant, else NULL. */
const char *cli_nearest(const char *word, const char *const *words, uint32_t count);

#endif
