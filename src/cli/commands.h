/* The commands of the table in cli.c. Each returns an exit code of cli.h. */
#ifndef SYN_CLI_COMMANDS_H
#define SYN_CLI_COMMANDS_H

#include "cli/cli_args.h"
#include "utils/slice.h"

struct resp_client;

int cmd_status(struct cli *c);
int cmd_cluster_add(struct cli *c);
int cmd_cluster_remove(struct cli *c);
int cmd_cluster_transfer(struct cli *c);
int cmd_cluster_upgrade(struct cli *c);
int cmd_switch(struct cli *c);
int cmd_healthcheck(struct cli *c);
int cmd_backup(struct cli *c);
int cmd_import(struct cli *c);
int cmd_export(struct cli *c);
int cmd_inspect(struct cli *c);
int cmd_rescue(struct cli *c);
int cmd_restore(struct cli *c);
int cmd_promote(struct cli *c);
int cmd_keygen(struct cli *c);
int cmd_init(struct cli *c);
int cmd_lock_acquire(struct cli *c);
int cmd_lock_release(struct cli *c);
int cmd_lock_renew(struct cli *c);
int cmd_lock_force(struct cli *c);
int cmd_lock_check(struct cli *c);
int cmd_lock_info(struct cli *c);
int cmd_lock_list(struct cli *c);
int cmd_lock_observe(struct cli *c);
int cmd_lock_watch(struct cli *c);
int cmd_lock_graph(struct cli *c);
int cmd_lock_run(struct cli *c);
int cmd_session_create(struct cli *c);
int cmd_session_keepalive(struct cli *c);
int cmd_session_end(struct cli *c);
int cmd_session_list(struct cli *c);
int cmd_queue_create(struct cli *c);
int cmd_queue_alter(struct cli *c);
int cmd_queue_delete(struct cli *c);
int cmd_queue_purge(struct cli *c);
int cmd_queue_list(struct cli *c);
int cmd_queue_publish(struct cli *c);
int cmd_queue_consume(struct cli *c);
int cmd_queue_work(struct cli *c);
int cmd_queue_schedule(struct cli *c);
int cmd_queue_schedules(struct cli *c);
int cmd_queue_unschedule(struct cli *c);
int cmd_queue_tail(struct cli *c);
int cmd_queue_groups(struct cli *c);
int cmd_queue_lag(struct cli *c);
int cmd_queue_info(struct cli *c);
int cmd_queue_peek(struct cli *c);
int cmd_queue_seek(struct cli *c);
int cmd_queue_dlq(struct cli *c);
int cmd_queue_redrive(struct cli *c);
int cmd_queue_state(struct cli *c);
int cmd_queue_show(struct cli *c);
int cmd_queue_wait(struct cli *c);
/* Waits for a message of the topic c->argv[0], for --wait or for ever, and prints its result. Returns an exit code. */
int queue_await_outcome(struct cli *c, struct resp_client *client, const char *id);
int cmd_queue_scan(struct cli *c);
int cmd_queue_cancel(struct cli *c);
int cmd_queue_promote(struct cli *c);
int cmd_queue_discard(struct cli *c);
int cmd_queue_limit(struct cli *c);
/* Tells the user how to continue if more dead letters follow `page`, a reply to QUEUE.DLQ. */
void queue_hint_at_more_letters(struct cli *c, struct resp_client *client, slice_t page);
int cmd_queue_pause(struct cli *c);
int cmd_queue_resume(struct cli *c);
int cmd_queue_forget(struct cli *c);
int cmd_cache_get(struct cli *c);
int cmd_cache_set(struct cli *c);
int cmd_cache_del(struct cli *c);
int cmd_cache_keys(struct cli *c);
int cmd_cache_state(struct cli *c);
int cmd_cache_stats(struct cli *c);
int cmd_cache_invalidate(struct cli *c);
int cmd_user_add(struct cli *c);
int cmd_user_list(struct cli *c);
int cmd_user_password(struct cli *c);
int cmd_user_remove(struct cli *c);
int cmd_bench_lock(struct cli *c);
int cmd_bench_queue(struct cli *c);
int cmd_bench_cache(struct cli *c);
int cmd_completion(struct cli *c);
int cmd_version(struct cli *c);
int cmd_help(struct cli *c);

/* The table, for help, completion and tests. */
extern const struct cli_command CLI_COMMANDS[];
extern const uint32_t CLI_COMMAND_COUNT;

/* Finds the command that words (behind the program's name, reordered in place) name, reads its options and runs it. c->out,
 * c->err, c->color and default options are set by the caller. Returns an exit code. */
int cli_dispatch(struct cli *c, int n, char **words);

/* The flags of `synaxis server` that were given, for those who make a data directory; others of its settings stand in its file or the environment. How many words. */
int server_flags(const struct cli *c, char *words[8]);
/* Sets *until_ms to the Unix time of --until, or to 0. Returns an exit code, with a message in `error`. */
struct buf;
int parse_until(const struct cli *c, uint64_t *until_ms, struct buf *error);

/* Runs `synaxis status --check`, and returns the exit code of a Nagios plugin. */
int status_check(struct cli *c);
/* Returns true if the arguments, which need not be valid, include both `status` and --check. */
bool status_wants_check(int n, char *const *words);
/* Prints the plugin's UNKNOWN line with the reason, and returns its exit code. */
int status_check_failed(struct cli *c, const char *why);

/* Without --group, selects the topic's consumer group if it has exactly one. Returns an exit code, which is CLI_USAGE if a group `is_needed` and none is selected. */
int queue_find_group(struct cli *c, const char *topic, bool is_needed);

/* Finds the consumer group, and has the user confirm `action`, which the question continues with that group's name. Returns an exit code. */
int queue_confirm_for_group(struct cli *c, const char *action);

/* Formats a time in UTC, or returns "-" if it is not known. */
enum { TIME_TEXT_BYTES = 32 };
const char *queue_time_text(int64_t unix_ms, char out[TIME_TEXT_BYTES]);

/* Sends `command` with the topic, --group and any --count, and shows the reply. Returns an exit code. */
int queue_ask_group(struct cli *c, const char *command);

/* What a command creates by using it. One that creates its topic creates its consumer group too. */
enum queue_use { QUEUE_CREATES_NOTHING, QUEUE_CREATES_GROUP, QUEUE_CREATES_TOPIC };

/* Warns on c->err if the command is about to create its topic, or if --group does not exist. A consumer's new group is ordinary, so with
 * QUEUE_CREATES_TOPIC it is reported only if it looks like a misspelling of an existing one. It says nothing with --quiet, or if the cluster
 * does not tell. Returns an exit code, which is CLI_OK unless the login failed. */
int queue_warn_if_new(struct cli *c, struct resp_client *client, const char *topic, enum queue_use use);
/* Warns if --group still has messages that are ready for delivery. */
void queue_warn_if_unread(struct cli *c, struct resp_client *client, const char *topic);

/* --mode as the word of the protocol; NULL with a line on c->err when it is neither. */
const char *lock_mode_word(struct cli *c);
/* --lock-key or its variable; NULL: the lock has none. */
const char *lock_key(const struct cli *c);
struct words;
/* Sets `w` to LOCK.ACQUIRE of c->argv[0] with the options of the command line and a new IDEM id. */
void words_lock_acquire(struct words *w, const struct cli *c, const char *mode, const char *owner, uint64_t wait_ms);

#endif
