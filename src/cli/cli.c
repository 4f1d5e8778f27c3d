/* The command table and the way from argv to a command; help (terminal/help.c) is printed from the table.
 *
 * Not here: `server` and `sim` (src/main.c), options (cli_args.c), commands. Data goes to stdout, talk to stderr; colour only on a terminal
 * and without NO_COLOR. */
#include "cli/cli.h"

#include "cli/commands.h"
#include "cli/terminal/help.h"
#include "utils/config.h"
#include "utils/settings/redis_conf.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MANY = 1 << 20, KEYS_MAX = 20, NAMES_MAX = 64 };

#define TOPIC_SETTINGS "replicas max-deliver visibility retention max-age backoff backoff-max"

const struct cli_command CLI_COMMANDS[] = {
    {"status", cmd_status, "", 0, 0, false, "watch interval can-stop check", "Shows the cluster's health, the leader of each Raft group, and replica lag.",
     "synaxis status\nsynaxis status --watch\nsynaxis status --can-stop n2 && ssh n2 systemctl restart synaxis\nsynaxis status --json | jq .verdict\n"
     "synaxis status --check   # for Nagios: one line; exit code 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN"},
    {"cluster status", cmd_status, "", 0, 0, false, "watch interval can-stop check", "Shows the cluster's health, like synaxis status.",
     "synaxis cluster status"},
    {"cluster add", cmd_cluster_add, "ID@HOST:PORT", 1, 1, false, "wait quiet", "Adds a member, by its peer address. The change is complete when the node is ready and has its replicas.",
     "synaxis cluster add n4@10.0.0.4:7380\nsynaxis cluster add n4@10.0.0.4:7380 --wait --timeout 30m"},
    {"cluster remove", cmd_cluster_remove, "ID", 1, 1, false, "wait quiet", "Removes a member. The node may be stopped once it has no replicas.",
     "synaxis cluster remove n1 --wait && ssh n1 systemctl disable --now synaxis"},
    {"cluster transfer", cmd_cluster_transfer, "GROUP ID", 2, 2, false, "wait quiet", "Transfers the leadership of a Raft group to a node.",
     "synaxis cluster transfer 0 n2 --wait"},
    {"cluster upgrade", cmd_cluster_upgrade, "", 0, 0, false, "wait check force quiet",
     "Raises the cluster version, which cannot be undone, and lists what that changes. It stops if a node or gateway runs an older release, or if a database would be full.",
     "synaxis cluster upgrade --check   # changes nothing, and exits with 1 if the upgrade would stop\nsynaxis cluster upgrade --wait"},
    {"lock run", cmd_lock_run, "NAME -- COMMAND [ARG...]", 2, MANY, true, "ttl wait mode permits owner lock-key once meta verify kill warn grace signal-group release-with-command quiet",
     "Holds a lock until a command and all its descendants have exited. It terminates them if the lock is lost.",
     "synaxis lock run nightly -- ./backup.sh\nsynaxis lock run nightly --wait 0 -- ./backup.sh   # exits with 4 if the lock is held\nsynaxis lock run encoders --permits 3 -- ./encode.sh   # at most three at a time"},
    {"lock acquire", cmd_lock_acquire, "NAME", 1, 1, false, "ttl wait mode permits owner lock-key once meta verify", "Acquires a lock and prints its lock_id and fencing token.",
     "synaxis lock acquire orders --ttl 1m --wait 10s\nsynaxis lock acquire orders --mode shared --json"},
    {"lock release", cmd_lock_release, "NAME LOCK_ID", 2, 2, false, "lock-key", "Releases a lock by its lock_id or token.", "synaxis lock release orders 4711"},
    {"lock renew", cmd_lock_renew, "NAME LOCK_ID", 2, 2, false, "ttl lock-key", "Gives a held lock a new time to live. Without --ttl, it gets its previous one again.",
     "synaxis lock renew orders 4711 --ttl 1m"},
    {"lock check", cmd_lock_check, "NAME TOKEN", 2, 2, false, "", "Exits with 0 if the token holds the lock or is its newest one, and otherwise with 1.",
     "synaxis lock check orders $SYNAXIS_TOKEN"},
    {"lock info", cmd_lock_info, "NAME", 1, 1, false, "", "Shows holders, waiters and the newest token of a lock.", "synaxis lock info orders"},
    {"lock list", cmd_lock_list, "", 0, 0, false, "match", "Lists locks that are held or waited for.", "synaxis lock list --match 'orders*'"},
    {"lock observe", cmd_lock_observe, "NAME", 1, 1, false, "changed wait",
     "Prints a lock's exclusive holder, such as an elected leader. It exits with 1 if --wait passes without a change.",
     "synaxis lock observe primary\nsynaxis lock observe primary --changed 4711 --json   # waits until that holder has gone"},
    {"lock watch", cmd_lock_watch, "NAME", 1, 1, false, "count interval",
     "Prints a lock's state, then each grant, release and expiry. It runs until interrupted, and says when events may be missing.",
     "synaxis lock watch orders\nsynaxis lock watch orders --count 1 --json   # the state and the next event"},
    {"lock graph", cmd_lock_graph, "", 0, 0, false, "dot", "Shows who waits for whom.", "synaxis lock graph --dot | dot -Tsvg >waits.svg"},
    {"lock force", cmd_lock_force, "NAME", 1, 1, false, "reason", "Releases a lock, whoever holds it, and logs the reason.",
     "synaxis lock force orders --reason 'holder is gone, ticket 12'"},
    {"session create", cmd_session_create, "", 0, 0, false, "ttl name", "Creates a session and prints its ID.", "synaxis session create --ttl 30s"},
    {"session keepalive", cmd_session_keepalive, "SESSION", 1, 1, false, "", "Renews a session.", "synaxis session keepalive 42"},
    {"session end", cmd_session_end, "SESSION", 1, 1, false, "", "Ends a session and releases all of its locks.", "synaxis session end 42"},
    {"session list", cmd_session_list, "", 0, 0, false, "after", "Lists the sessions, or with --after one page of those with a higher ID.", "synaxis session list"},
    {"queue create", cmd_queue_create, "TOPIC", 1, 1, false, "partitions ordered spread colocate " TOPIC_SETTINGS, "Creates a topic. It also succeeds if the topic exists with the same settings.",
     "synaxis queue create orders --partitions 6 --max-deliver 5 --visibility 30s\nsynaxis queue create audit --retention 1gb"},
    {"queue alter", cmd_queue_alter, "TOPIC", 1, 1, false, TOPIC_SETTINGS, "Changes the given settings of a topic.",
     "synaxis queue alter orders --visibility 1m"},
    {"queue delete", cmd_queue_delete, "TOPIC", 1, 1, false, "yes", "Deletes a topic and all its messages, after asking.",
     "synaxis queue delete orders\nsynaxis queue delete orders --yes   # in a script"},
    {"queue purge", cmd_queue_purge, "TOPIC", 1, 1, false, "yes",
     "Deletes all messages of a topic, after asking, and prints how many. Its settings and consumer groups remain.",
     "synaxis queue purge orders\nsynaxis queue purge orders --yes   # in a script"},
    {"queue list", cmd_queue_list, "", 0, 0, false, "", "Lists the topics, with their stored, ready and delayed messages.", "synaxis queue list"},
    {"queue publish", cmd_queue_publish, "TOPIC [PAYLOAD|-]", 1, 2, false, "key key-sep id id-prefix nx delay priority header outcome group wait unique batch after count file quiet",
     "Publishes one message, or each line of standard input (-) or a file. Retries after a lost reply create no duplicates.",
     "synaxis queue publish orders 'one message' --key alice\nsynaxis queue publish orders --key-sep , <orders.csv\n"
     "synaxis queue publish orders -f orders.txt --id-prefix import7-   # safe to run again for 2 minutes\n"
     "synaxis queue publish mail 'reset password' --priority 3\nsynaxis queue publish mail 'renewal reminder' --delay 330d\n"
     "synaxis queue publish render 'invoice 7' --wait 1m   # prints the job's result\n"
     "synaxis queue publish report 'all done' --after march --count 2   # opens the batch, whose two members follow with --batch march"},
    {"queue work", cmd_queue_work, "TOPIC -- COMMAND [ARG...]", 2, MANY, true, "group concurrency time-limit postpone no-isolate grace release-with-command count block visibility quiet",
     "Runs a command for each message, with the payload on standard input. Exit code 0 acknowledges the message, and any other has it retried.",
     "synaxis queue work orders -- ./bill   # in the shared consumer group 'workers'\n"
     "synaxis queue work mail --group senders --concurrency 8 --time-limit 5m -- ./send\n"
     "synaxis queue work orders --block 0 -- sh -c 'cat >$SYNAXIS_MESSAGE_ID'   # until none is waiting"},
    {"queue consume", cmd_queue_consume, "TOPIC", 1, 1, false, "group consumer shared count block visibility no-ack quiet",
     "Prints and acknowledges messages, one per line. They are lost if a pipe's reader fails, so use queue work to process them.",
     "synaxis queue consume orders --group archive >>orders.log\nsynaxis queue consume orders --group billing --shared --block 0 --json   # only what is waiting now\n"
     "synaxis queue consume mail --group senders --shared   # any idle consumer gets the next message"},
    {"queue schedule", cmd_queue_schedule, "TOPIC NAME [PAYLOAD]", 2, 3, false, "every cron tz skip-overlap priority header interval quiet",
     "Publishes a recurring message for as long as it runs. Any number of copies may run, and no occurrence is published twice.",
     "synaxis queue schedule reports daily --cron '0 6 * * mon-fri' --tz Europe/Berlin   # the payload is the name\n"
     "synaxis queue schedule jobs cleanup 'delete old carts' --every 5m"},
    {"queue schedules", cmd_queue_schedules, "[TOPIC]", 0, 1, false, "", "Lists the schedules, with their last and next occurrences.", "synaxis queue schedules"},
    {"queue unschedule", cmd_queue_unschedule, "TOPIC NAME", 2, 2, false, "", "Removes a schedule, and stops the processes that run it.",
     "synaxis queue unschedule reports daily"},
    {"queue tail", cmd_queue_tail, "TOPIC", 1, 1, false, "follow count interval",
     "Shows the last messages of each partition without consuming them. With --follow it polls for new ones every --interval.",
     "synaxis queue tail orders\nsynaxis queue tail orders -f --count 1 --json"},
    {"queue groups", cmd_queue_groups, "TOPIC", 1, 1, false, "", "Lists the consumer groups of a topic.", "synaxis queue groups orders"},
    {"queue lag", cmd_queue_lag, "TOPIC", 1, 1, false, "group", "Counts a consumer group's ready, delayed and dead messages.", "synaxis queue lag orders --group billing"},
    {"queue info", cmd_queue_info, "TOPIC", 1, 1, false, "", "Shows a topic's settings and partitions.", "synaxis queue info orders"},
    {"queue peek", cmd_queue_peek, "TOPIC PARTITION OFFSET", 3, 3, false, "count", "Shows the messages at an offset without consuming them.",
     "synaxis queue peek orders 0 4711 --count 3"},
    {"queue seek", cmd_queue_seek, "TOPIC OFFSET|UNIX_MS|BEGIN|END", 2, 2, false, "group yes", "Moves a consumer group to another offset or time. Except for BEGIN, it asks first.",
     "synaxis queue seek orders BEGIN --group billing"},
    {"queue dlq", cmd_queue_dlq, "TOPIC", 1, 1, false, "group count after", "Lists a consumer group's dead letters, with their reasons.",
     "synaxis queue dlq orders --group billing"},
    {"queue redrive", cmd_queue_redrive, "TOPIC [ID...]", 1, MANY, false, "group count", "Has dead letters delivered again, and prints how many.",
     "synaxis queue redrive orders --group billing --count 100\nsynaxis queue redrive orders orders:0:17 --group billing"},
    {"queue discard", cmd_queue_discard, "TOPIC [ID...]", 1, MANY, false, "group count yes", "Deletes a consumer group's dead letters, after asking, and prints how many.",
     "synaxis queue discard orders --group billing"},
    {"queue state", cmd_queue_state, "TOPIC ID...", 2, MANY, false, "group", "Shows what became of messages. If the topic has several consumer groups, it sees their deliveries only with --group.",
     "synaxis queue state orders orders:0:17 --group billing"},
    {"queue show", cmd_queue_show, "[TOPIC] ID", 1, 2, false, "group", "Shows one job or message: its task, state, arguments or payload, times, progress and result, and why it failed or waits.",
     "synaxis queue show orders:0:17"},
    {"queue wait", cmd_queue_wait, "TOPIC ID", 2, 2, false, "wait quiet", "Waits until a message that was published with --outcome has ended, and prints its result. Exits with 1 unless it has succeeded.",
     "synaxis queue wait orders orders:0:17 --wait 1m   # exits with 124 if it has not ended by then"},
    {"queue scan", cmd_queue_scan, "TOPIC STATE", 2, 2, false, "group count", "Lists the messages that are delayed, waiting, blocked, in_flight, retrying or dead, or that have ended with an outcome.",
     "synaxis queue scan orders retrying --group billing\nsynaxis queue scan orders ended --count 20   # the newest first"},
    {"queue cancel", cmd_queue_cancel, "TOPIC ID...", 2, MANY, false, "force", "Deletes single messages, and prints how many. Those in flight need --force, which also stops their handlers.",
     "synaxis queue cancel orders orders:0:17"},
    {"queue promote", cmd_queue_promote, "TOPIC ID...", 2, MANY, false, "group", "Makes delayed or retrying messages ready now, and prints how many.",
     "synaxis queue promote orders orders:0:17 --group billing"},
    {"queue limit", cmd_queue_limit, "TOPIC", 1, 1, false, "group concurrency rate per burst split", "Limits the concurrency and the rate of a consumer group.",
     "synaxis queue limit invoices --group billing --concurrency 4 --rate 100 --per 1m"},
    {"queue pause", cmd_queue_pause, "TOPIC", 1, 1, false, "group for", "Stops deliveries to a consumer group.", "synaxis queue pause orders --group billing --for 10m"},
    {"queue resume", cmd_queue_resume, "TOPIC", 1, 1, false, "group", "Resumes deliveries to a paused consumer group.", "synaxis queue resume orders --group billing"},
    {"queue forget", cmd_queue_forget, "TOPIC", 1, 1, false, "group yes",
     "Deletes a consumer group that has no members, after asking, with its position and the messages that were kept only for it.", "synaxis queue forget orders --group billing"},
    {"cache get", cmd_cache_get, "KEY", 1, 1, false, "verify", "Prints a key's value, or exits with 6 if it does not exist. --json adds its version and the cached copy's state.",
     "synaxis cache get price:7\nsynaxis cache get logo >logo.png"},
    {"cache set", cmd_cache_set, "KEY VALUE|-", 2, 2, false, "ttl nx xx", "Sets a key to a value, or to all of standard input (-).",
     "synaxis cache set price:7 12.50 --ttl 10m\nsynaxis cache set logo - <logo.png\nsynaxis cache set leader $HOSTNAME --nx --ttl 30s"},
    {"cache del", cmd_cache_del, "KEY...", 1, KEYS_MAX, false, "", "Deletes keys, and prints how many of them existed.", "synaxis cache del price:7 price:8"},
    {"cache keys", cmd_cache_keys, "[PATTERN]", 0, 1, false, "match type count", "Lists keys, one per line, without blocking the cluster.",
     "synaxis cache keys 'price:*'\nsynaxis cache keys --type hash --count 20 --db 2"},
    {"cache state", cmd_cache_state, "KEY", 1, 1, false, "", "Shows which node coordinates a key, and the state and version of its cached copy on every node.",
     "synaxis cache state price:7"},
    {"cache stats", cmd_cache_stats, "", 0, 0, false, "", "Shows one node's cache statistics.",
     "synaxis cache stats --nodes 127.0.0.1:7379\nsynaxis cache stats --json | jq '.hits / (.hits + .misses)'"},
    {"cache invalidate", cmd_cache_invalidate, "KEY", 1, 1, false, "",
     "Drops the cached copies of a key on all nodes, and prints how many. The key itself is not deleted.", "synaxis cache invalidate price:7"},
    {"user add", cmd_user_add, "USER [PATTERN...]", 1, NAMES_MAX, false, "role rules new-password-file replace",
     "Creates a user with a role. It applies to the keys, topics, locks and channels that match a pattern (default: all). --db confines the user to one database.",
     "synaxis user add root --role admin   # prompts for the password\nsynaxis user add shop 'shop:*' --role app --new-password-file shop.secret\n"
     "synaxis user add mailer mail --role consumer <mailer.secret"},
    {"user list", cmd_user_list, "", 0, 0, false, "", "Lists the users and their rules, without password hashes.", "synaxis user list"},
    {"user password", cmd_user_password, "USER", 1, 1, false, "new-password-file keep-old", "Changes a user's password. Open Redis connections stay logged in.",
     "synaxis user password shop\nsynaxis user password shop --keep-old --new-password-file next.secret"},
    {"user remove", cmd_user_remove, "USER", 1, 1, false, "yes", "Deletes a user and closes its connections. It asks before you delete yourself.",
     "synaxis user remove shop"},
    {"bench lock", cmd_bench_lock, "", 0, 0, false,
     "target connections seconds warmup resources pipeline rate server-pids gaps kill-from-stdin hold ttl quiet",
     "Measures acquire and release pairs, at full speed or at a given rate.",
     "synaxis bench lock -c 64 -s 10\nsynaxis bench lock -c 64 --rate 5000 --json\nsynaxis bench lock --target redis --nodes 127.0.0.1:6379"},
    {"bench queue", cmd_bench_queue, "[publish|consume|latency]", 0, 1, false,
     "connections seconds warmup pipeline batch bytes partitions spread rate fill count consumers name server-pids kill-from-stdin quiet",
     "Measures publishing, consuming, or the time from publish to delivery. It uses a new topic, or the one in --name.",
     "synaxis bench queue -c 64 -s 10\nsynaxis bench queue publish -c 4 -P 16 --batch 64 --partitions 6\n"
     "synaxis bench queue consume --fill 100000 --count 256\nsynaxis bench queue latency --rate 1000 --json"},
    {"bench cache", cmd_bench_cache, "[get|set|mixed]", 0, 1, false,
     "connections seconds warmup pipeline keys zipf reads bytes preload rate name server-pids kill-from-stdin quiet",
     "Measures GET and SET on the servers in --nodes, at full speed or at a given rate. It works with any Redis-compatible server.",
     "synaxis bench cache -c 50 -P 16 --preload\nsynaxis bench cache mixed --reads 95 --zipf 0.99 --keys 1000000 --preload\n"
     "synaxis bench cache set --rate 20000 --json"},
    {"healthcheck", cmd_healthcheck, "", 0, 0, false, "http", "Exits with 0 if the node on this machine is ready.",
     "synaxis healthcheck"},
    {"import", cmd_import, "FILE...|DIR|-|redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]", 1, MANY, false,
     "follow until replace partial match delete check yes source-db source-cacert source-tls-name source-cert source-cert-key quiet",
     "Copies keys into the cluster from a running server, RDB files, an append-only directory, a backup or an archive. "
     "It overwrites keys only with --replace or --delete. With --follow, it replicates a Redis.",
     "synaxis import redis://old-redis:6379 --nodes n1:7379,n2:7379,n3:7379\nsynaxis import redis://old-redis/2 --db 0 --match 'bull:*' --delete\n"
     "synaxis import dump.rdb\nsynaxis import master-*.rdb.gz\nsynaxis import /var/lib/redis/appendonlydir\n"
     "synaxis import /var/backups/synaxis/archive --until '10m ago' --source-db 2 --db 9\n"
     "synaxis import --follow redis://old-redis   # to cut over, stop the writers and press Ctrl-C\n"
     "SYNAXIS_SOURCE_PASSWORD=secret synaxis import rediss://reader:@old-redis:6380 --check"},
    {"export", cmd_export, "FILE.rdb[.gz]|-|redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]", 1, 1, false,
     "match replace partial delete check yes target-cacert target-tls-name target-cert target-cert-key quiet",
     "Copies the cluster's keys to an RDB file or a running Redis. It needs --partial to leave out locks and topics. Stop the writers first.",
     "synaxis export dump.rdb\nsynaxis export redis://new-redis:6379 --nodes n1:7379,n2:7379,n3:7379\n"
     "SYNAXIS_TARGET_PASSWORD=secret synaxis export rediss://new-redis:6380/0 --db 2 --replace"},
    {"backup", cmd_backup, "FILE|-|--dir DIR|--follow DIR", 0, 1, false, "dir keep follow retain min-free max-size retire verify quiet",
     "Writes all data of the running cluster to a file, which appears only when it is complete, or to standard output (-). With --follow, it archives all writes continuously.",
     "synaxis backup --dir /var/backups/synaxis --keep 7\nsynaxis backup --follow /var/backups/synaxis/archive --retain 3d\nsynaxis backup before-upgrade.backup\nsynaxis backup - | ssh vault 'cat >new.$$ && synaxis inspect new.$$ && mv new.$$ synaxis.backup'"},
    {"restore", cmd_restore, "FILE|DIR", 1, 1, false, "config data-dir node-id cluster-nodes cluster-time check lock-pause until follow http shards quiet",
     "Creates a node's data directory for a new cluster, from a backup or an archive. With --follow, it is a standby until it is promoted.",
     "synaxis restore synaxis-2026-11-23 --check --config /etc/synaxis/synaxis.conf\nsynaxis restore synaxis-2026-11-23 --config /etc/synaxis/synaxis.conf\nsynaxis restore archive --until '10m ago' --config /etc/synaxis/synaxis.conf"},
    {"switch", cmd_switch, "[STANDBY_ID]", 0, 1, false, "abandon commit check force quiet",
     "Seals the cluster for a planned switch to a standby, so that it refuses all clients.",
     "synaxis switch --nodes old1,old2,old3\nsynaxis switch --abandon\nsynaxis switch --commit 4711"},
    {"promote", cmd_promote, "", 0, 0, false, "config data-dir node-id cluster-nodes old-cluster-stopped lock-pause until cluster-time check force quiet",
     "Makes the standby on this machine complete its data directory, from which a node of the new cluster can start. In a planned switch, --nodes names the old cluster.",
     "synaxis promote --nodes old1,old2,old3 --config /etc/synaxis/synaxis.conf\nsynaxis promote --old-cluster-stopped --config /etc/synaxis/synaxis.conf"},
    {"rescue", cmd_rescue, "OLD_DATA_DIR", 1, 1, false, "config data-dir node-id cluster-nodes lock-pause yes",
     "Creates a new cluster from one node's data when the majority's disks are lost. It first reports what may be missing.",
     "mv -T /var/lib/synaxis /var/lib/synaxis.lost &&\nsynaxis rescue /var/lib/synaxis.lost --config /etc/synaxis/synaxis.conf"},
    {"inspect", cmd_inspect, "DATA_DIR|BACKUP|ARCHIVE", 1, 1, false, "",
     "Verifies and describes a stopped node's data directory, a backup or an archive, or shows a standby's lag. It changes nothing.",
     "synaxis inspect /var/lib/synaxis\nsynaxis inspect /var/lib/synaxis --json | jq .topics"},
    {"init", cmd_init, "", 0, 0, false, "nodes gateways standby remove promoted renew out days quiet",
     "Writes a folder for each machine of a cluster, with its settings, certificate, secrets and an install script. "
     "Run again, it adds the machines in --nodes, --gateways and --standby, and keeps the CA and the secrets.",
     "synaxis init --nodes n1,n2,n3 --gateways app1,app2 --out cluster\ncluster/push   # or for each machine: scp -r cluster/n1 root@n1: && ssh root@n1 n1/install\n"
     "synaxis init --nodes n4@10.0.0.4 --out cluster\nsynaxis init --renew --out cluster"},
    {"keygen", cmd_keygen, "NAME[@HOST]...", 1, NAMES_MAX, false, "out rotate days quiet",
     "Generates node keys (NAME.pub for all nodes, NAME.key for that node only), or with --tls certificates.",
     "synaxis keygen n1 n2 n3 n4 --out keys\nsynaxis keygen n2 --rotate   # a new key; the old one stays valid\n"
     "synaxis keygen --tls n1@10.0.0.1 n2@10.0.0.2 n3@db3.example.com --out tls\nsynaxis keygen --tls n2@10.0.0.2 --rotate   # a new certificate from the same CA"},
    {"completion", cmd_completion, "[bash|zsh|fish]", 0, 1, false, "", "Prints a completion script for the shell.",
     "synaxis completion bash >/etc/bash_completion.d/synaxis\nsynaxis completion zsh >~/.zfunc/_synaxis\n"
     "synaxis completion fish >~/.config/fish/completions/synaxis.fish"},
    {"version", cmd_version, "", 0, 0, false, "", "Prints the version.", "synaxis version"},
    {"help", cmd_help, "[COMMAND...]", 0, 2, false, "", "Prints help.", "synaxis help lock run"},
};
const uint32_t CLI_COMMAND_COUNT = sizeof CLI_COMMANDS / sizeof CLI_COMMANDS[0];

int cmd_version(struct cli *c)
{
    fprintf(c->out, c->opt.json ? "{\"version\":\"%s\"}\n" : "synaxis %s\n", SYNAXIS_VERSION);
    return CLI_OK;
}

/* The command that words begin with, *used of them its path. */
static const struct cli_command *find_command(int n, char **words, int *used)
{
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *path = CLI_COMMANDS[i].path, *space = strchr(path, ' ');
        size_t first = space != NULL ? (size_t)(space - path) : strlen(path);
        if (strlen(words[0]) != first || strncmp(words[0], path, first) != 0) {
            continue;
        }
        if (space == NULL || (n > 1 && strcmp(words[1], space + 1) == 0)) {
            *used = space == NULL ? 1 : 2;
            return &CLI_COMMANDS[i];
        }
    }
    return NULL;
}

static bool is_option(const char *word)
{
    return word[0] == '-' && word[1] != '\0';
}

/* Returns the index of the first word from `at` on that is neither an option, as `command` reads it, nor an option's value. It stops at an
 * unknown option, and returns n if there is no such word. */
static int skip_options(const struct cli_command *command, int n, char **words, int at)
{
    for (int step; at < n && is_option(words[at]) && (step = cli_option_words(command, words + at)) > 0;) {
        at += step;
    }
    return at < n ? at : n;
}

/* Moves words[from] to the earlier place `to`, and keeps the order of the others. */
static void move_word(char **words, int from, int to)
{
    char *word = words[from];
    memmove(words + to + 1, words + to, (size_t)(from - to) * sizeof *words);
    words[to] = word;
}

/* Moves the words that name a command in front of the options that precede them. Returns false if no command is named. Each command is tried
 * in turn, because an option can have a value for one command and none for another. */
static bool move_command_to_front(int n, char **words)
{
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const struct cli_command *command = &CLI_COMMANDS[i];
        int used = 0, first = skip_options(command, n, words, 0), second = skip_options(command, n, words, first + 1);
        char *named[] = {first < n ? words[first] : NULL, second < n ? words[second] : NULL};
        if (first < n && find_command(second < n ? 2 : 1, named, &used) == command) {
            move_word(words, first, 0);
            if (used == 2) {
                move_word(words, second, 1);
            }
            return true;
        }
    }
    return false;
}

void cli_reorder(int argc, char **argv)
{
    if (argc < 3 || !is_option(argv[1]) || move_command_to_front(argc - 1, argv + 1)) {
        return;
    }
    /* The options of `server` and `sim` are not in the table. If the name occurs several times, those that follow an option are its values. */
    int found = 0;
    for (int i = 2; i < argc; i++) {
        bool may_be_value = is_option(argv[i - 1]) && strchr(argv[i - 1], '=') == NULL;
        if ((strcmp(argv[i], "server") == 0 || strcmp(argv[i], "gateway") == 0 || strcmp(argv[i], "sim") == 0) && (found == 0 || !may_be_value)) {
            found = i;
        }
    }
    if (found > 0) {
        move_word(argv, found, 1);
    }
}

static int unknown_option(struct cli *c, const char *word)
{
    const char *near = NULL;
    for (uint32_t i = 0; i < CLI_OPTION_COUNT && word[1] == '-'; i++) {
        const char *pair[] = {CLI_OPTIONS[i].name, near};
        near = cli_nearest(word + 2, pair, near != NULL ? 2 : 1);
    }
    fprintf(c->err, "synaxis: no option '%.*s'%s%s%s; synaxis help lists the commands, and synaxis server --help a node's settings\n",
            (int)strcspn(word, "="), word, near ? " (did you mean --" : "", near ? near : "", near ? "?)" : "");
    return CLI_USAGE;
}

static int unknown_command(struct cli *c, int n, char **words)
{
    const char *paths[sizeof CLI_COMMANDS / sizeof CLI_COMMANDS[0]], *near;
    char typed[64];
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        paths[i] = CLI_COMMANDS[i].path;
    }
    snprintf(typed, sizeof typed, "%s%s%s", words[0], n > 1 && words[1][0] != '-' ? " " : "", n > 1 && words[1][0] != '-' ? words[1] : "");
    near = cli_nearest(typed, paths, CLI_COMMAND_COUNT);
    if (near == NULL) {
        near = cli_nearest(words[0], paths, CLI_COMMAND_COUNT);
    }
    fprintf(c->err, "synaxis: no command '%s'%s%s%s; synaxis help lists them\n",
            config_may_hold_secret(slice_str(typed)) ? "***" : typed, near ? " (did you mean '" : "", near ? near : "",
            near ? "'?)" : "");
    return CLI_USAGE;
}

/* "cache" alone: which of its commands? False: no command begins with that word. */
static bool half_command(struct cli *c, const char *word)
{
    bool found = false;
    size_t len = strlen(word);
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *path = CLI_COMMANDS[i].path;
        if (strncmp(path, word, len) == 0 && path[len] == ' ') {
            found ? fprintf(c->err, ", %s", path + len + 1) : fprintf(c->err, "synaxis: %s: which of its commands? %s", word, path + len + 1);
            found = true;
        }
    }
    if (found) {
        fprintf(c->err, "; see synaxis %s --help\n", word);
    }
    return found;
}

static bool is_help(const char *word)
{
    return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0;
}

/* Returns true if `word` is the first of a command's two words. */
static bool is_family(const char *word)
{
    size_t len = strlen(word);
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        if (strncmp(CLI_COMMANDS[i].path, word, len) == 0 && CLI_COMMANDS[i].path[len] == ' ') {
            return true;
        }
    }
    return false;
}

static bool is_version(const char *word)
{
    return strcmp(word, "--version") == 0 || strcmp(word, "-V") == 0;
}

/* Prints help or the version if `words`, which name no command, ask for it, and otherwise what is wrong with them. */
static int without_command(struct cli *c, int n, char **words)
{
    int first = skip_options(NULL, n, words, 0), second = skip_options(NULL, n, words, first + 1);
    bool help = false;
    for (int i = 0; i < second; i++) {
        help = help || is_help(words[i]);
        c->opt.json = c->opt.json || (i < first && strcmp(words[i], "--json") == 0);
    }
    if (first == n || is_help(words[0])) {
        help_print_overview(help ? c->out : c->err);
        return help ? CLI_OK : CLI_USAGE;
    }
    if (is_option(words[first])) {
        return is_version(words[first]) ? cmd_version(c) : unknown_option(c, words[first]);
    }
    if (second < n && is_option(words[second]) && is_family(words[first])) {
        return unknown_option(c, words[second]);
    }
    if (second == n && help) {
        return help_print(c, words + first, 1);
    }
    if (second == n && half_command(c, words[first])) {
        return CLI_USAGE;
    }
    return unknown_command(c, second < n ? 2 : 1, (char *[]){words[first], second < n ? words[second] : NULL});
}

/* Adds a hint if `words`, which name no command, look like the command line of redis-server. */
static void hint_at_migration(struct cli *c, int n, char **words)
{
    bool found = false;
    for (int i = 0; i < n && !found; i++) {
        bool foreign_flag = strncmp(words[i], "--", 2) == 0 && cli_option_words(NULL, words + i) == 0;
        found = strcmp(words[i], "redis-server") == 0 || redis_conf_is_argument(words[i]) ||
                (foreign_flag && redis_conf_is_directive(slice_str(words[i] + 2)));
    }
    if (found) {
        fprintf(c->err, "synaxis: start a node with synaxis server --config FILE. It does not read Redis' configuration: " REDIS_CONF_ADVICE "\n");
    }
}

int cli_dispatch(struct cli *c, int n, char **words)
{
    static const char INVALID_CHECK[] = "invalid arguments; see synaxis status --help";
    int used = 0;
    if (!move_command_to_front(n, words)) {
        int code = without_command(c, n, words);
        if (code == CLI_USAGE) {
            hint_at_migration(c, n, words);
        }
        return code == CLI_USAGE && status_wants_check(n, words) ? status_check_failed(c, INVALID_CHECK) : code;
    }
    c->command = find_command(n, words, &used);
    bool is_plugin = c->command->run == cmd_status && status_wants_check(n, words); /* For Nagios, exit code 2 means CRITICAL. */
    if (!cli_parse(c, n - used, words + used)) {
        return is_plugin ? status_check_failed(c, INVALID_CHECK) : CLI_USAGE;
    }
    if (c->opt.help) {
        help_print_command(c->out, c->command);
        return CLI_OK;
    }
    return c->command->run(c);
}

int cli_main(int argc, char **argv, const struct cli_offline *offline)
{
    const char *no_color = getenv("NO_COLOR");
    struct cli c = {.out = stdout, .err = stderr, .offline = offline};
    c.color = isatty(STDOUT_FILENO) && (no_color == NULL || no_color[0] == '\0');
    cli_options_init(&c.opt);
    int code = cli_dispatch(&c, argc - 1, argv + 1);
    if ((fflush(stdout) != 0 || ferror(stdout)) && code == CLI_OK) {
        fputs("synaxis: the command ran, but its output could not be written\n", stderr);
        return CLI_FAILED;
    }
    return code;
}
