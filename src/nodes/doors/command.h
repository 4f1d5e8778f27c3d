/* Declares how the handler of a command runs (struct call). replicated/command_row.h declares its row.
 *
 * To add a command, write a handler and add a row to the command table at the end of the handler's file. A new file's
 * table must also be listed in its service's struct service_api (service_api.h).
 *
 * Handlers produce RESP3. A reply is converted to RESP2 or HTTP only when it is written to its connection. In this
 * file, a "name" among the arguments is a key, topic, stream or lock resource. */
#ifndef SYN_NODES_DOORS_COMMAND_H
#define SYN_NODES_DOORS_COMMAND_H

#include "nodes/base_node/requests.h"
#include "nodes/replicated/command_row.h"
#include "nodes/replicated/parser.h"
#include "utils/slice.h"

struct conn;
struct door_slot;
struct deferred_call;
struct transaction;

/* The consensus group that stores a name, and the hash under which its service looks the name up. */
struct name_place {
    uint32_t group, hash;
};

/* One execution of a command. argv[0] is the command's name. The arguments are valid only until the handler returns. */
struct call {
    struct node *n;
    struct conn *conn;
    const struct command *cmd;
    /* The number of this command's reply slot, which is its position in the connection's sequence of replies
     * (conn.h). */
    uint64_t slot;
    uint32_t argc;
    const slice_t *argv;
    /* If true, `place` already holds the group and hash of argv[1]. They were computed when the pipeline was parsed
     * ahead to prefetch keys (service_api.read_ahead). */
    bool placed;
    struct name_place place;
    /* A scratch buffer for the RESP3 reply. Its content is sent when the handler returns, unless `later` or `again` is
     * set. */
    struct buf *reply;
    /* The transaction to which the command's requests are added if EXEC runs it, and NULL otherwise. */
    struct transaction *transaction;
    /* True if the command was queued in a transaction that has now committed (after_commit.h). */
    bool after_commit;
    /* The engine's result if it has handed the command back (keyspace/routing/hand_back.c), and NULL otherwise. */
    const struct buf *handed_back;
    /* Set by a handler whose request uses no key or other name, so that any group can run it. In a transaction, it goes
     * to the same group as the other commands. */
    bool any_group;
    /* If true, something else fills the reply slot, such as a submitted request, and `reply` is ignored. */
    bool later;
    /* If not 0, argv[long_at] is a placeholder for an argument above LIMIT_VALUE_BYTES, which was streamed to the
     * service while it arrived (long_args.c). */
    uint32_t long_at;
    /* True if the command exceeds LIMIT_COMMAND_ARGS or LIMIT_COMMAND_BYTES. */
    bool large;
    /* True if the connection's input continues after this command. */
    bool more_input;
    /* True if the handler of a TRAIT_TAKES_TURN command has chosen the engine (call_take_turn). */
    bool joins_engine;
    /* True if the command's request is to travel with the engine's commands of its connection (command.may_join). */
    bool is_joined;
    /* Set before call_take_turn() if the command need not wait for earlier ones with CMD_SKIPS_BLOCKED. */
    bool overlaps_settlements;
    /* If true, the command is not consumed. It is parsed and run again when the connection is resumed. */
    bool again;
    /* Set by the handler of a CMD_AUDITED command if this call changes nothing and need not be logged. It must be set
     * before call_request(). */
    bool skip_audit;
    /* True if the topic that the handler looked up does not exist, and that is not an error for this command. */
    bool missing;
    /* If the queue service deferred this command and is running it again, its record of the command. Otherwise NULL. */
    struct deferred_call *deferred;
    /* When the command first began, if it is being run again. 0 means now. */
    uint64_t began_ms;
};

/* --- Lookup and execution (commands.c) */

/* The default `done` callback of a client's request. It records the request's metrics and, if the client is still
 * connected, fills the reply slot with `a`, which must be RESP3. */
void door_done(struct node *n, struct request *r, struct reply a);

/* Sets c->cmd from argv[0]. Returns false, with an error in c->reply, if the command is unknown or has the wrong number
 * of arguments. */
bool command_resolve(struct call *c);

/* Reserves a reply slot, then checks and runs a command. The caller sets only n, conn, argc and argv, and what the
 * parser knows about the arguments (placed, place, large, long_at). Returns true if the command could not begin yet.
 * The caller must then leave it in the input, and run it again when the connection is resumed. */
bool command_execute(struct call *c);

/* --- Databases (databases.c) */

/* Calls the command's handler. In a database other than 0, the handler sees names with the database prefix added. */
void call_run(struct call *c);

/* Calls command.may_join, with the names that the handler would see. */
bool call_may_join(struct call *c);

/* Sets door_slot.write_bytes, as call_run() does for a write. */
void call_note_write_bytes(const struct call *c);

/* Returns the reply with the prefix of the slot's database removed from its names. The result is either `reply` itself
 * or is valid until the next call. */
slice_t reply_strip_db_prefix(struct node *n, const struct door_slot *slot, slice_t reply);

/* Removes the database prefix from a stored name, for use in a push message to this client. The result points into
 * `stored`. */
slice_t name_strip_db_prefix(const struct conn *c, slice_t stored);

/* Returns the length of the database prefix that call_run() added to a name, which is 0 in database 0. */
size_t name_db_prefix_len(const struct conn *c, slice_t stored);

/* Returns the groups in which a service stores the names of a database. Pass DATABASES for the groups of all
 * databases. */
struct group_span database_groups(const struct node *n, uint8_t service, uint32_t database);

/* Switches the connection to a database. */
void conn_select(struct conn *c, uint32_t database);

/* --- Helpers for handlers (cmd_args.c, commands.c) */

/* Returns a parser for the call's arguments. The arg_ functions below are shortcuts for those of the parser. */
struct parser call_parser(const struct call *c);

/* Parses a number from min to max, inclusive. On failure it returns false, with an error in c->reply. `what` describes
 * the argument in that error. */
bool arg_u64(struct call *c, slice_t s, const char *what, uint64_t min, uint64_t max, uint64_t *out);
bool arg_u32(struct call *c, slice_t s, const char *what, uint32_t min, uint32_t max, uint32_t *out);
/* Refuses an unknown option, and returns false. */
bool arg_unknown(struct call *c, slice_t word);

/* Checks that a name has 1 to max bytes, including its database prefix. Otherwise it returns false, with an error in
 * c->reply. `what` describes the argument in that error. */
bool arg_name(struct call *c, slice_t s, const char *what, size_t max);

/* Checks that the cluster version is at least `version`. Otherwise it returns false, with a LOADING error in c->reply.
 * `what` describes the feature in that error. */
bool arg_needs_version(struct call *c, const char *what, uint32_t version);

/* Creates a request to a group's leader on behalf of this call. `waits` is true if the request may wait for other
 * clients. The caller writes the payload, starting with the service's one-byte ID, and then calls call_submit(). */
struct request *call_request(struct call *c, uint32_t group, enum request_kind kind, bool waits);

/* Takes ownership of the request, submits it and sets c->later. Its reply fills the call's reply slot, possibly before
 * this function returns. If the client disconnects first, the request is cancelled. Inside EXEC, the request is added
 * to the transaction instead, and that of a joined call to its connection's queue. */
void call_submit(struct call *c, struct request *r);

/* Makes the command run alone: no later command of the connection begins until this one is answered. Returns false, and
 * sets c->again, if earlier commands are still unanswered. The handler must then return without doing anything. */
bool call_alone(struct call *c);

/* Orders a TRAIT_TAKES_TURN command among the others of its pipeline. `joins_engine` says whether the handler is
 * going to pass it to the engine. Returns false as call_alone() does. A command that has begun already may go on. */
bool call_take_turn(struct call *c, bool joins_engine);

/* Returns the connection's output buffer if the reply may be written there directly, which saves a copy. Otherwise it
 * returns NULL, and the handler uses c->reply. Use it only for a reply that is no error and is identical in RESP2 and
 * RESP3. */
struct buf *call_output(const struct call *c);

/* Completes a reply that was written to call_output(). `from` is the length that the buffer had before the reply. */
void call_written(struct call *c, size_t from);

/* Replaces the content of c->reply with an error. `word` is the error's first word, such as "ERR" (utils/errors.h). The
 * formatted text is truncated to 511 bytes. */
void call_error(struct call *c, const char *word, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

#endif
