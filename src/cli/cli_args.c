/* The option table, reading options, and finding what a misspelt word was meant to be.
 *
 * Not here: which commands exist (cli.c). Options may stand before, between and behind operands and end at "--"; for a command
 * that runs another program they end at the second operand, so that the program's own options stay its own. */
#include "cli/cli_args.h"

#include "cli/terminal/option_warnings.h"
#include "utils/database.h"
#include "utils/limits.h"
#include "utils/settings/units.h"
#include "utils/text/text.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#define AT(field) offsetof(struct cli_options, field)
const struct cli_option CLI_OPTIONS[] = {
    {"nodes", 'n', OPT_TEXT, AT(nodes), 0, 0, "HOST[:PORT],...", "RESP addresses to try in turn (SYNAXIS_NODES; default port 7379)"},
    {"nodes", 0, OPT_TEXT, AT(new_nodes), 0, 0, "[NAME@]HOST,...", "add these machines as nodes"},
    {"user", 0, OPT_TEXT, AT(user), 0, 0, "NAME", "the user to log in as (SYNAXIS_USER; default: user default)"},
    {"password", 'a', OPT_TEXT, AT(password), 0, 0, "PASSWORD", "the password (prefer SYNAXIS_PASSWORD, which ps does not show)"},
    {"db", 0, OPT_NUMBER, AT(database), 0, DATABASES - 1, "N", "the database to use (default 0, or that of redis://HOST:PORT/N)"},
    {"timeout", 't', OPT_DURATION, AT(timeout_ms), 1, 3600000, "TIME", "how long to wait for a reply (default 5s)"},
    {"json", 0, OPT_FLAG, AT(json), 0, 0, NULL, "print JSON"},
    {"help", 'h', OPT_FLAG, AT(help), 0, 0, NULL, "print this help"},
    {"watch", 'w', OPT_FLAG, AT(watch), 0, 0, NULL, "print repeatedly until interrupted"},
    {"can-stop", 0, OPT_TEXT, AT(can_stop), 0, 0, "NODE", "only say whether that node may be stopped now: exit code 0 for yes, 1 for no, with the reason"},
    {"interval", 0, OPT_DURATION, AT(interval_ms), 50, 3600000, "TIME", "the interval for --watch, or between polls (default 1s)"},
    {"ttl", 0, OPT_DURATION, AT(ttl_ms), LIMIT_TTL_MS_MIN, LIMIT_EXPIRY_MS, "TIME", "time to live of the lock or session (for a new one, default 30s), or of the key"},
    {"wait", 0, OPT_DURATION, AT(wait_ms), 0, LIMIT_TTL_MS, "TIME", "wait this long for the lock, a new holder or a result (default: no limit; lock acquire and queue publish do not wait)"},
    {"wait", 0, OPT_FLAG, AT(until_done), 0, 0, NULL, "show progress until the change is done; --timeout then limits the whole wait (default 10m)"},
    {"mode", 0, OPT_TEXT, AT(mode), 0, 0, "MODE", "exclusive (default) or shared"},
    {"permits", 0, OPT_NUMBER, AT(permits), 1, LIMIT_HOLDERS_PER_RESOURCE, "N", "share the lock among at most N holders, as a semaphore"},
    {"changed", 0, OPT_NUMBER, AT(changed), 0, INT64_MAX, "TOKEN", "wait until the holder's token differs from this one; 0 stands for no holder"},
    {"owner", 0, OPT_TEXT, AT(owner), 0, 0, "ID", "owner of the lock (default: this process)"},
    {"lock-key", 0, OPT_TEXT, AT(lock_key), 0, 0, "SECRET", "the lock's KEY (prefer SYNAXIS_LOCK_KEY, which ps does not show)"},
    {"once", 0, OPT_FLAG, AT(once), 0, 0, NULL, "fail at once if this --owner already holds the lock or waits for it"},
    {"verify", 0, OPT_FLAG, AT(verify), 0, 0, NULL, "under PBFT: require f+1 matching replies; --nodes must list all nodes"},
    {"meta", 0, OPT_TEXT, AT(meta), 0, 0, "TEXT", "text kept with the lock for others to read"},
    {"kill", 0, OPT_FLAG, AT(kill), 0, 0, NULL, "if the lock is lost, send SIGTERM and then SIGKILL (default)"},
    {"warn", 0, OPT_FLAG, AT(warn), 0, 0, NULL, "if the lock is lost, print a warning and let the command continue"},
    {"signal-group", 0, OPT_FLAG, AT(signal_group), 0, 0, NULL, "forward signals to the command's whole process group, and SIGTERM to all its descendants"},
    {"release-with-command", 0, OPT_FLAG, AT(release_with_command), 0, 0, NULL, "give up the lock or message when the command exits, and leave its descendants running"},
    {"grace", 0, OPT_DURATION, AT(grace_ms), 0, 3600000, "TIME", "the time between SIGTERM and SIGKILL (default 5s)"},
    {"quiet", 'q', OPT_FLAG, AT(quiet), 0, 0, NULL, "print only errors on standard error"},
    {"match", 0, OPT_LIST, AT(match), 0, CLI_LIST_MAX, "PATTERN", "only names that match, as in 'orders*'; repeat it to select more"},
    {"dot", 0, OPT_FLAG, AT(dot), 0, 0, NULL, "print the graph for Graphviz"},
    {"name", 0, OPT_TEXT, AT(name), 0, 0, "TEXT", "session: its name; bench queue: an existing topic to use; bench cache: the prefix of all keys"},
    {"reason", 0, OPT_TEXT, AT(reason), 0, 0, "TEXT", "the reason, which is written to the log"},
    {"http", 0, OPT_TEXT, AT(http), 0, 0, "HOST:PORT", "HTTP address of the node (default 127.0.0.1:NODE_PORT); restore: where a standby serves its metrics"},
    {"target", 0, OPT_TEXT, AT(target), 0, 0, "KIND", "synaxis (default) or redis: SET NX PX and DEL"},
    {"seconds", 's', OPT_NUMBER, AT(seconds), 1, 86400, "N", "seconds to measure (default 10)"},
    {"warmup", 0, OPT_NUMBER, AT(warmup_s), 0, 3600, "N", "seconds before measuring (default 2, at most --seconds)"},
    {"connections", 'c', OPT_NUMBER, AT(connections), 1, 10000, "N", "connections, spread over all nodes (default 64)"},
    {"resources", 0, OPT_NUMBER, AT(resources), 1, 1000000, "N", "distinct locks that each pipeline slot cycles through (default 1)"},
    {"pipeline", 'P', OPT_NUMBER, AT(pipeline), 1, 1000, "N", "requests in flight per connection (default 1)"},
    {"rate", 'r', OPT_NUMBER, AT(rate), 1, 10000000, "N", "open loop: N pairs, messages or operations a second, latency from the scheduled time"},
    {"server-pids", 0, OPT_TEXT, AT(server_pids), 0, 0, "PID,...", "report these processes' CPU time per operation or message"},
    {"gaps", 0, OPT_DURATION, AT(gaps_ms), 1, 60000, "TIME", "list every period without a grant that is longer than this"},
    {"kill-from-stdin", 0, OPT_FLAG, AT(kill_from_stdin), 0, 0, NULL, "kill -9 the process id read from stdin; report the time to the next success"},
    {"hold", 0, OPT_NUMBER, AT(hold), 1, 100000000, "N", "acquire N distinct locks once, release none, and exit"},
    {"partitions", 0, OPT_NUMBER, AT(partitions), 1, 65536, "N", "partitions of the topic, which cannot change later"},
    {"replicas", 0, OPT_NUMBER, AT(replicas), 1, 15, "N", "fail if the cluster keeps fewer replicas of each message (see REPLICATION_FACTOR)"},
    {"max-deliver", 0, OPT_NUMBER, AT(max_deliver), 0, UINT32_MAX, "N", "deliveries after which a message becomes a dead letter (0: no limit)"},
    {"visibility", 0, OPT_DURATION, AT(visibility_ms), 1, 86400000, "TIME", "an unacknowledged message is delivered again after this long"},
    {"retention", 0, OPT_BYTES, AT(retention), 0, INT64_MAX, "BYTES", "keep this much of each partition, consumed or not (0: until consumed)"},
    {"max-age", 0, OPT_DURATION, AT(max_age_ms), 0, INT64_MAX, "TIME", "keep messages this long, consumed or not (0: until consumed)"},
    {"backoff", 0, OPT_DURATION, AT(backoff_ms), 0, 86400000, "TIME", "pause before the second delivery; doubles with each"},
    {"backoff-max", 0, OPT_DURATION, AT(backoff_max_ms), 0, 86400000, "TIME", "longest pause between deliveries; by default 8 times --backoff, and at least 1m"},
    {"ordered", 0, OPT_TEXT, AT(ordered), 0, 0, "key|none", "key: a message waits for earlier ones of its key to be acknowledged"},
    {"spread", 0, OPT_FLAG, AT(spread), 0, 0, NULL, "distribute the topic's partitions over the Raft groups"},
    {"colocate", 0, OPT_FLAG, AT(colocate), 0, 0, NULL, "keep the topic's partitions in one Raft group"},
    {"group", 'g', OPT_TEXT, AT(group), 0, 0, "NAME", "the consumer group (default: workers for queue work; the topic's only one for commands that inspect or repair it)"},
    {"consumer", 0, OPT_TEXT, AT(consumer), 0, 0, "NAME", "name of this consumer in its group (default: this process)"},
    {"shared", 0, OPT_FLAG, AT(shared), 0, 0, NULL, "use a shared consumer group, in which any idle consumer gets the next message"},
    {"count", 0, OPT_NUMBER, AT(count), 1, UINT32_MAX, "N", "at most this many messages, keys or events; queue publish: the number of members of the batch"},
    {"after", 0, OPT_TEXT, AT(after), 0, 0, "CURSOR", "continue after the dead letter with this cursor, or the session with this ID"},
    {"block", 0, OPT_DURATION, AT(block_ms), 0, 86400000, "TIME", "exit if no message arrives for this long (default: run until interrupted)"},
    {"concurrency", 'c', OPT_NUMBER, AT(concurrency), 1, 256, "N", "commands that run at the same time (default 1)"},
    {"time-limit", 0, OPT_DURATION, AT(time_limit_ms), 1, INT64_MAX, "TIME", "terminate a command after this long, as a failed delivery (default: no limit)"},
    {"no-isolate", 0, OPT_FLAG, AT(no_isolate), 0, 0, NULL, "do not run a message's last deliveries alone after one has timed out"},
    {"postpone", 0, OPT_DURATION, AT(postpone_ms), 1, UINT64_C(31) * 86400000, "TIME", "exit code 75 postpones the message by this long, and uses up no delivery"},
    {"concurrency", 0, OPT_NUMBER, AT(concurrency_limit), 0, 1000000000, "N", "messages in flight over all workers; 0 removes the limit"},
    {"rate", 0, OPT_NUMBER, AT(rate_limit), 0, 1000000000, "N", "deliveries in each period over all workers; 0 removes the limit"},
    {"for", 0, OPT_DURATION, AT(for_ms), 1, UINT64_C(1) * LIMIT_DELAY_DAYS * 86400000, "TIME", "resume after this time, unless the group is already paused for longer"},
    {"per", 0, OPT_DURATION, AT(per_ms), 1, UINT64_C(31) * 86400000, "TIME", "the period of --rate, which requires it"},
    {"burst", 0, OPT_NUMBER, AT(burst), 1, 1000000000, "N", "deliveries that may start at once (default: those of 100ms)"},
    {"split", 0, OPT_FLAG, AT(split), 0, 0, NULL, "divide the limits among the Raft groups of the topic"},
    {"every", 0, OPT_DURATION, AT(every_ms), 100, UINT64_C(366) * 86400000, "TIME", "publish whenever the Unix time is a multiple of this interval"},
    {"cron", 0, OPT_TEXT, AT(cron), 0, 0, "RULE", "publish at these times: 'MINUTE HOUR DAY MONTH WEEKDAY' as in crontab, or @daily and the like"},
    {"tz", 0, OPT_TEXT, AT(tz), 0, 0, "ZONE", "the time zone of --cron, such as Europe/Berlin (default UTC)"},
    {"skip-overlap", 0, OPT_FLAG, AT(skip_overlap), 0, 0, NULL, "skip an occurrence while the previous message is unfinished"},
    {"no-ack", 0, OPT_FLAG, AT(no_ack), 0, 0, NULL, "do not acknowledge: the messages are delivered again"},
    {"key", 'k', OPT_TEXT, AT(key), 0, 0, "KEY", "key of every message; messages of one key go to one partition"},
    {"key-sep", 0, OPT_TEXT, AT(key_sep), 0, 0, "TEXT", "each line is KEY, this text, PAYLOAD"},
    {"id", 0, OPT_TEXT, AT(id), 0, 0, "ID", "the message's deduplication ID: a repeat with the same ID is stored once"},
    {"id-prefix", 0, OPT_TEXT, AT(id_prefix), 0, 0, "TEXT", "give line n the ID TEXTn, so that a rerun within 2 minutes creates no duplicates"},
    {"delay", 0, OPT_DURATION, AT(delay_ms), 0, INT64_MAX, "TIME", "delay the delivery by this long, at most 366d"},
    {"outcome", 0, OPT_DURATION, AT(outcome_ms), 1, UINT64_C(1) * LIMIT_OUTCOME_DAYS * 86400000, "TIME", "keep the message's outcome and result for this long after its end (default with --wait: 1h)"},
    {"unique", 0, OPT_TEXT, AT(unique), 0, 0, "KEY", "store nothing while a message with this unique key waits for its first delivery"},
    {"batch", 0, OPT_TEXT, AT(batch_name), 0, 0, "NAME", "make each message a member of this open batch"},
    {"after", 0, OPT_TEXT, AT(after_batch), 0, 0, "NAME", "open this batch, and deliver the message when --count members have ended"},
    {"priority", 0, OPT_NUMBER, AT(priority), 0, 3, "N", "from 0 (default) to 3; messages of a higher priority are delivered first"},
    {"header", 'H', OPT_LIST, AT(headers), 0, 16, "NAME=VALUE", "header of every message; may be repeated"},
    {"file", 'f', OPT_TEXT, AT(file), 0, 0, "FILE", "read lines from FILE instead of standard input"},
    {"follow", 'f', OPT_FLAG, AT(follow), 0, 0, NULL, "continue until interrupted: print new messages, replicate the source, write or replay an archive"},
    {"batch", 'B', OPT_NUMBER, AT(batch), 1, 10000, "N", "messages in one QUEUE.PUBLISHBATCH (default: one in a QUEUE.PUBLISH)"},
    {"bytes", 0, OPT_NUMBER, AT(bytes), 16, 65536, "N", "bytes of each payload or value (default 128)"},
    {"fill", 0, OPT_NUMBER, AT(fill), 1, 100000000, "N", "consume: messages published before the clock starts (default 100000)"},
    {"nx", 0, OPT_FLAG, AT(nx), 0, 0, NULL, "only if the key does not exist, or the message's ID is new; otherwise exit with 1"},
    {"xx", 0, OPT_FLAG, AT(xx), 0, 0, NULL, "only if the key exists; otherwise exit with 1"},
    {"keys", 0, OPT_NUMBER, AT(keys), 1, 10000000, "N", "keys that are read and written (default 10000)"},
    {"reads", 0, OPT_NUMBER, AT(reads), 0, 100, "N", "mixed: the percentage of reads (default 90)"},
    {"zipf", 0, OPT_TEXT, AT(zipf), 0, 0, "EXPONENT", "choose keys by Zipf's law, as in 0.99 (default 0: uniformly)"},
    {"preload", 0, OPT_FLAG, AT(preload), 0, 0, NULL, "set every key once before the clock starts"},
    {"out", 'o', OPT_TEXT, AT(out), 0, 0, "DIR", "the output directory (keygen: keys, or tls with --tls; init: SYNAXIS_CLUSTER_DIR)"},
    {"gateways", 0, OPT_TEXT, AT(gateways), 0, 0, "[NAME@]HOST,...", "add these machines as gateways"},
    {"standby", 0, OPT_TEXT, AT(standby), 0, 0, "[NAME@]HOST,...", "add the nodes of a standby cluster; the first replays the archive"},
    {"remove", 0, OPT_TEXT, AT(remove), 0, 0, "NAME,...", "forget these machines, and delete their folders"},
    {"promoted", 0, OPT_TEXT, AT(promoted), 0, 0, "NAME", "this standby was promoted: its cluster replaces the nodes"},
    {"renew", 0, OPT_FLAG, AT(rotate), 0, 0, NULL, "give every machine a new key and certificate from the same CA"},
    {"rotate", 0, OPT_FLAG, AT(rotate), 0, 0, NULL, "generate a new key; the previous one stays valid"},
    {"days", 0, OPT_NUMBER, AT(days), 1, 3650, "N", "days for which the certificates are valid (default 825)"},
    {"dir", 0, OPT_TEXT, AT(dir), 0, 0, "DIR", "write a file with the date in its name into this directory"},
    {"keep", 0, OPT_NUMBER, AT(keep), 1, 1000000, "N", "after a successful backup, delete all but this cluster's newest N backups in --dir"},
    {"cluster-time", 0, OPT_NUMBER, AT(cluster_time), 1, UINT64_C(99999999999), "SECONDS", "to restore on every node, as PBFT requires: the current Unix time, the same on all"},
    {"min-free", 0, OPT_BYTES, AT(min_free), 1, INT64_MAX, "BYTES", "with --follow: pause rather than leave less free space (default: what a node needs, plus up to 1gb)"},
    {"max-size", 0, OPT_BYTES, AT(max_size), 1000000, INT64_MAX, "BYTES", "with --follow: delete the oldest history beyond this size"},
    {"retire", 0, OPT_TEXT, AT(retire), 0, 0, "ID", "remove a stopped archive from status, metrics and alerts; its files stay"},
    {"retain", 0, OPT_DURATION, AT(retain_ms), 1000, UINT64_C(3660) * 86400000, "TIME", "with --follow: how far back the archive must reach (default 7d)"},
    {"until", 0, OPT_TEXT, AT(until), 0, 0, "WHEN", "restore an archive to this time, as in '2026-11-23 14:05:30' or '10m ago' (default: its end)"},
    {"shards", 0, OPT_NUMBER, AT(shards), 1, 1024, "N", "divide the keys of database 0 among N Raft groups"},
    {"old-cluster-stopped", 0, OPT_FLAG, AT(old_cluster_stopped), 0, 0, NULL, "confirm that every node of the old cluster is stopped, and will stay so"},
    {"lock-pause", 0, OPT_DURATION, AT(lock_pause_ms), 0, LIMIT_TTL_MS, "TIME", "grant no new lock for this long at first (default LOCK_TTL)"},
    {"force", 0, OPT_FLAG, AT(force), 0, 0, NULL, "go on even if a check fails; queue cancel: also cancel messages in flight"},
    {"abandon", 0, OPT_FLAG, AT(abandon), 0, 0, NULL, "cancel a switch that is not committed, so that the cluster serves clients again"},
    {"commit", 0, OPT_FLAG, AT(commit), 0, 0, NULL, "make the switch final, for a standby that cannot reach this cluster"},
    {"config", 0, OPT_TEXT, AT(config), 0, 0, "FILE", "the node's settings, as for synaxis server"},
    {"data-dir", 0, OPT_TEXT, AT(data_dir), 0, 0, "DIR", "DATA_DIR: the directory to create"},
    {"node-id", 0, OPT_TEXT, AT(node_id), 0, 0, "NAME", "NODE_ID: the node to create it for"},
    {"cluster-nodes", 0, OPT_TEXT, AT(cluster_nodes), 0, 0, "ID@HOST:PORT,...", "CLUSTER_NODES: the members of the new cluster"},
    {"yes", 0, OPT_FLAG, AT(yes), 0, 0, NULL, "do not ask for confirmation"},
    {"consumers", 0, OPT_NUMBER, AT(consumers), 1, 1000, "N", "consumers of one group (default 1)"},
    {"delete", 0, OPT_FLAG, AT(delete_extra), 0, 0, NULL, "overwrite keys, and delete those that exist only in the target; emptying a database that has no keys in the source needs --yes"},
    {"partial", 0, OPT_FLAG, AT(partial), 0, 0, NULL, "go on without the data that cannot be copied, such as functions, locks and topics"},
    {"check", 0, OPT_FLAG, AT(check), 0, 0, NULL, "status: one line and an exit code for Nagios; switch, promote, cluster upgrade: only run the checks; otherwise: only verify or compare, and change nothing"},
    {"target-cacert", 0, OPT_TEXT, AT(source_cacert), 0, 0, "FILE", "the CA of a rediss:// target (default: the system's)"},
    {"target-tls-name", 0, OPT_TEXT, AT(source_server_name), 0, 0, "NAME", "the name in the target's certificate (default: its host)"},
    {"target-cert", 0, OPT_TEXT, AT(source_cert), 0, 0, "FILE", "client certificate for a rediss:// target"},
    {"target-cert-key", 0, OPT_TEXT, AT(source_cert_key), 0, 0, "FILE", "its key (default: in the same file)"},
    {"source-db", 0, OPT_NUMBER, AT(source_database), 0, INT32_MAX, "N", "import only this database of the source"},
    {"source-cacert", 0, OPT_TEXT, AT(source_cacert), 0, 0, "FILE", "the CA of a rediss:// source (default: the system's)"},
    {"source-tls-name", 0, OPT_TEXT, AT(source_server_name), 0, 0, "NAME", "the name in the source's certificate (default: its host)"},
    {"source-cert", 0, OPT_TEXT, AT(source_cert), 0, 0, "FILE", "client certificate for a rediss:// source"},
    {"source-cert-key", 0, OPT_TEXT, AT(source_cert_key), 0, 0, "FILE", "its key (default: in the same file)"},
    {"type", 0, OPT_TEXT, AT(type), 0, 0, "TYPE", "only keys of this type: string, list, set, zset, hash or stream"},
    {"role", 0, OPT_TEXT, AT(role), 0, 0, "ROLE", "what the user may do: app, readonly, locks, producer, caller, consumer or admin"},
    {"rules", 0, OPT_LIST, AT(rules), 0, CLI_LIST_MAX, "RULES", "ACL rules that follow those of the role, as in '-lock.list &news'; may be repeated"},
    {"new-password-file", 0, OPT_TEXT, AT(new_password_file), 0, 0, "FILE", "read the user's password from FILE (default: a prompt, or standard input)"},
    {"replace", 0, OPT_FLAG, AT(replace), 0, 0, NULL, "if the user exists, replace its rights and passwords; import, export: overwrite keys of the same name"},
    {"keep-old", 0, OPT_FLAG, AT(keep_old), 0, 0, NULL, "the user's other passwords stay valid, so that clients can change over"},
    {"tls", 0, OPT_FLAG, AT(tls), 0, 0, NULL, "connect with TLS; keygen: generate certificates, and a CA if there is none"},
    {"cacert", 0, OPT_TEXT, AT(cacert), 0, 0, "FILE", "the CA of the nodes' certificates (SYNAXIS_TLS_CA; default: the system's)"},
    {"tls-server-name", 0, OPT_TEXT, AT(tls_server_name), 0, 0, "NAME", "the name in the nodes' certificates (SYNAXIS_TLS_SERVER_NAME; default: the host)"},
    {"cert", 0, OPT_TEXT, AT(cert), 0, 0, "FILE", "client certificate, for nodes with TLS_AUTH_CLIENTS"},
    {"cert-key", 0, OPT_TEXT, AT(cert_key), 0, 0, "FILE", "its key (default: in the same file)"},
};
const uint32_t CLI_OPTION_COUNT = sizeof CLI_OPTIONS / sizeof CLI_OPTIONS[0];
_Static_assert(sizeof CLI_OPTIONS / sizeof CLI_OPTIONS[0] <= CLI_OPTIONS_MAX, "raise CLI_OPTIONS_MAX");

static bool word_in(const char *list, const char *word)
{
    size_t n = strlen(word);
    for (const char *p = list; (p = strstr(p, word)) != NULL; p += n) {
        if ((p == list || p[-1] == ' ') && (p[n] == ' ' || p[n] == '\0')) {
            return true;
        }
    }
    return false;
}

bool cli_takes(const struct cli_command *command, const struct cli_option *option)
{
    /* --wait is a flag for the cluster commands, and takes a time for the others. */
    if (strcmp(option->name, "wait") == 0 && word_in(command->options, "wait")) {
        return (option->kind == OPT_FLAG) == word_in(command->path, "cluster");
    }
    /* `init` has its own row for --nodes, which names machines instead of addresses. */
    if (strcmp(option->name, "nodes") == 0) {
        return (option->offset == AT(new_nodes)) == word_in(command->options, "nodes");
    }
    /* `queue publish` has its own rows for these two, which name a batch of jobs. */
    if (word_in("batch after", option->name) && word_in(command->options, option->name)) {
        return (option->offset == AT(batch_name) || option->offset == AT(after_batch)) == (strcmp(command->path, "queue publish") == 0);
    }
    /* `queue limit` has its own rows for these two, which accept 0. */
    if (word_in("concurrency rate", option->name) && word_in(command->options, option->name)) {
        return (option->min == 0) == (strcmp(command->path, "queue limit") == 0);
    }
    return word_in("nodes user password db tls cacert tls-server-name cert cert-key timeout json help", option->name) || word_in(command->options, option->name);
}

void cli_options_init(struct cli_options *o)
{
    *o = (struct cli_options){
        .database = CLI_UNSET,
        .source_database = CLI_UNSET,
        .timeout_ms = 5000,
        .ttl_ms = 30000,
        .grace_ms = 5000,
        .interval_ms = 1000,
        .changed = CLI_UNSET,
        .days = 825,
        .target = "synaxis",
        .seconds = 10,
        .warmup_s = UINT64_MAX,
        .connections = 64,
        .resources = 1,
        .pipeline = 1,
        .partitions = CLI_UNSET,
        .replicas = CLI_UNSET,
        .max_deliver = CLI_UNSET,
        .visibility_ms = CLI_UNSET,
        .retention = CLI_UNSET,
        .max_age_ms = CLI_UNSET,
        .backoff_ms = CLI_UNSET,
        .backoff_max_ms = CLI_UNSET,
        .delay_ms = CLI_UNSET,
        .block_ms = CLI_UNSET,
        .count = CLI_UNSET,
        .concurrency_limit = CLI_UNSET,
        .rate_limit = CLI_UNSET,
        .batch = 1,
        .bytes = 128,
        .fill = 100000,
        .consumers = 1,
        .keys = 10000,
        .reads = CLI_UNSET,
        .lock_pause_ms = CLI_UNSET,
    };
}

const char *cli_nearest(const char *word, const char *const *words, uint32_t count)
{
    const char *best = NULL;
    uint32_t best_distance = (uint32_t)(strlen(word) / 3 + 2);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t d = text_distance(slice_str(word), slice_str(words[i]));
        if (d < best_distance) {
            best = words[i];
            best_distance = d;
        }
    }
    return best;
}

static const struct cli_option *find_option(const struct cli_command *command, const char *name, size_t len, char letter)
{
    for (uint32_t i = 0; i < CLI_OPTION_COUNT; i++) {
        const struct cli_option *o = &CLI_OPTIONS[i];
        bool same = name != NULL ? strlen(o->name) == len && memcmp(o->name, name, len) == 0 : o->letter == letter && letter != 0;
        if (same && (command == NULL || cli_takes(command, o))) {
            return o;
        }
    }
    return NULL;
}

int cli_option_words(const struct cli_command *command, char *const *words)
{
    const char *word = words[0], *name = word[1] == '-' ? word + 2 : NULL;
    size_t len = name != NULL ? strcspn(name, "=") : 0;
    const struct cli_option *o = find_option(command, name, len, word[1]);
    o = o != NULL ? o : find_option(NULL, name, len, word[1]);
    bool has_value = (name != NULL ? name[len] : word[2]) != '\0';
    return o == NULL ? 0 : o->kind == OPT_FLAG || has_value ? 1 : 2;
}

static void say_unknown(struct cli *c, const char *word)
{
    const char *names[CLI_OPTIONS_MAX];
    uint32_t n = 0;
    if (strcmp(word, "--wait-for-replicas") == 0) {
        fprintf(c->err, "synaxis: %s is no longer an option, because a restored cluster always waits for its replicas: delete it\n", word);
        return;
    }
    for (uint32_t i = 0; i < CLI_OPTION_COUNT; i++) {
        if (cli_takes(c->command, &CLI_OPTIONS[i])) {
            names[n++] = CLI_OPTIONS[i].name;
        }
    }
    const char *near = word[1] == '-' ? cli_nearest(word + 2, names, n) : NULL;
    fprintf(c->err, "synaxis: %s takes no option %.*s%s%s%s; see synaxis %s --help\n", c->command->path, (int)strcspn(word, "="), word, near ? " (did you mean --" : "",
            near ? near : "", near ? "?)" : "", c->command->path);
}

static bool add_to_list(struct cli *c, const struct cli_option *o, struct cli_list *list, const char *value)
{
    if (list->n == o->max) {
        fprintf(c->err, "synaxis: --%s: at most %u of them\n", o->name, list->n);
        return false;
    }
    list->v[list->n++] = value;
    return true;
}

static bool set_option(struct cli *c, const struct cli_option *o, const char *value)
{
    char *field = (char *)&c->opt + o->offset;
    uint64_t v = 0;
    struct given_option *given = &c->given[o - CLI_OPTIONS];
    given->dropped_value |= o->kind != OPT_LIST && given->text != NULL && strcmp(given->text, value) != 0;
    given->text = value;
    if (o->kind == OPT_FLAG) {
        *(bool *)(void *)field = true;
        return true;
    }
    if (o->kind == OPT_TEXT) {
        *(const char **)(void *)field = value;
        return true;
    }
    if (o->kind == OPT_LIST) {
        return add_to_list(c, o, (struct cli_list *)(void *)field, value);
    }
    slice_t text = slice_str(value), unit = SLICE_NONE;
    bool ok = o->kind == OPT_DURATION ? units_ms(text, &v) : o->kind == OPT_BYTES ? units_bytes(text, &v) : units_digits(text, &v, &unit);
    if (!ok || unit.len > 0 || v < o->min || v > o->max) {
        static const char *const wants[] = {[OPT_NUMBER] = "a number from %llu to %llu\n", [OPT_BYTES] = "bytes from %llu to %llu, as in 1000000, 64mb, 8gb\n",
                                            [OPT_DURATION] = "a time from %llu to %llu ms, as in 500ms, 10s, 5m, 2h, 1d, 2w; a number alone is milliseconds\n"};
        fprintf(c->err, "synaxis: --%s %s: it takes ", o->name, value);
        fprintf(c->err, wants[o->kind], (unsigned long long)o->min, (unsigned long long)o->max);
        return false;
    }
    *(uint64_t *)(void *)field = v;
    c->opt.wait_given |= o->offset == AT(wait_ms);
    c->opt.timeout_given |= o->offset == AT(timeout_ms);
    c->opt.ttl_given |= o->offset == AT(ttl_ms);
    return true;
}

/* Reads the option at words[*i], and its value from the same or the next word. */
static bool read_option(struct cli *c, int n, char **words, int *i)
{
    const char *word = words[*i], *value = NULL;
    const struct cli_option *o;
    if (word[1] == '-') {
        const char *equals = strchr(word, '=');
        o = find_option(c->command, word + 2, equals ? (size_t)(equals - word - 2) : strlen(word + 2), 0);
        value = equals ? equals + 1 : NULL;
    } else {
        o = find_option(c->command, NULL, 0, word[1]);
        value = word[2] != '\0' ? word + 2 : NULL;
    }
    if (o == NULL) {
        say_unknown(c, word);
        return false;
    }
    if (o->kind == OPT_FLAG ? value != NULL : value == NULL && *i + 1 >= n) {
        fprintf(c->err, "synaxis: --%s %s\n", o->name, o->kind == OPT_FLAG ? "takes no value" : "needs a value");
        return false;
    }
    return set_option(c, o, o->kind == OPT_FLAG ? "" : value != NULL ? value : words[++*i]);
}

static bool count_operands(struct cli *c)
{
    if (c->opt.help || (c->argc >= c->command->operands_min && c->argc <= c->command->operands_max)) {
        return true;
    }
    fprintf(c->err, "synaxis: %s: %s operands\n  usage: synaxis %s [options] %s\n", c->command->path,
            c->argc < c->command->operands_min ? "too few" : "too many", c->command->path, c->command->operands);
    return false;
}

bool cli_parse(struct cli *c, int n, char **words)
{
    c->argv = words;
    c->argc = 0;
    bool only_operands = false;
    for (int i = 0; i < n; i++) {
        if (c->command->rest && c->argc == 1 && (words[i][0] != '-' || strcmp(words[i], "--") == 0)) {
            only_operands = true;
            i += strcmp(words[i], "--") == 0;
            if (i == n) {
                break;
            }
        }
        if (only_operands || words[i][0] != '-' || words[i][1] == '\0') {
            words[c->argc++] = words[i];
        } else if (strcmp(words[i], "--") == 0) {
            only_operands = true;
        } else if (!read_option(c, n, words, &i)) {
            return false;
        }
    }
    if (c->argc < n) {
        words[c->argc] = NULL; /* operands moved forward; what stood here is read */
    }
    return cli_review_options(c) && count_operands(c);
}
