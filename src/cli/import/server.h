/* A pipelined connection to the source or the target of an import. Callers queue commands, each with a handler for its
 * reply, and then send them together. */
#ifndef SYN_CLI_IMPORT_SERVER_H
#define SYN_CLI_IMPORT_SERVER_H

#include "cli/import/report.h"
#include "cli/resp_client.h"

/* Receives the RESP bytes of one reply, which are valid during the call. It must not use the same server. */
typedef void (*import_handler)(void *owner, slice_t reply);

struct import_request {
    import_handler handler;
    void *owner;
};

struct import_server {
    const char *role; /* "source" or "target" */
    struct import_report *report;
    struct resp_client client;
    struct buf commands;
    struct import_request *requests;
    uint32_t n_requests, cap_requests;
    /* When the latest pipeline was sent. */
    uint64_t sent_ms;
    /* When the current series of temporary failures began, or 0, and how many of them were timeouts. */
    uint64_t failing_since_ms;
    uint32_t timeouts;
    /* What the server has turned out not to have. */
    bool lacks_field_expiry, lacks_memory_usage, lacks_database;
    bool has_xpending_all;
    /* This is true if short strings are expected, as when most of the keys that were read last were such. */
    bool has_short_strings;
    /* Synaxis makes no cached copies for the reads of a transaction. This becomes false if the server refuses one. */
    bool reads_in_transactions;
};

enum { IMPORT_WORD_BYTES = 48, IMPORT_REASON_BYTES = 320 };
slice_t import_number(char text[IMPORT_WORD_BYTES], uint64_t number);

/* These build a command's arguments, which are valid until the end of the enclosing block. */
#define ARGS(...) (const slice_t[]){__VA_ARGS__}, (uint32_t)(sizeof((const slice_t[]){__VA_ARGS__}) / sizeof(slice_t))
#define WORD(literal) SLICE_LIT(literal)
#define NUMBER(number) import_number((char[IMPORT_WORD_BYTES]){0}, number)

void import_server_fini(struct import_server *s);
/* Makes all later commands run in another database. */
void import_select(struct import_server *s, uint32_t database);

static inline void import_ignore_reply(void *owner, slice_t reply)
{
    (void)owner;
    (void)reply;
}

/* Queues a command. */
void import_queue(struct import_server *s, import_handler handler, void *owner, const slice_t *argv, uint32_t argc);
/* Registers the handler of a command that the caller appends to s->commands itself. */
void import_expect(struct import_server *s, import_handler handler, void *owner);

/* Sends the queued commands once, and calls every handler. A command whose reply is lost gets the error UNCERTAIN.
 * `reply_bytes` estimates the size of the replies, and extends the timeout. Returns false, after a pause, if any
 * command failed temporarily. If such failures last for import_patience_ms(), it stops the import. */
bool import_send(struct import_server *s, uint64_t reply_bytes);
/* Sends the queued commands, which must be idempotent, until none fails temporarily. Handlers may be called several
 * times. Returns false if the import has stopped. */
bool import_send_until_answered(struct import_server *s, uint64_t reply_bytes);
/* Runs one idempotent command in the same way, and copies its reply, which may be an error, to `reply`. */
bool import_call(struct import_server *s, struct buf *reply, const slice_t *argv, uint32_t argc);

/* Returns how long a server may keep failing before the import gives up. */
uint64_t import_patience_ms(const struct import_server *s);

/* Writes "the source answered: ..." for an error reply, and returns `reason`. Arguments that the error repeats are left
 * out, because they may include a password. */
const char *import_describe_error(const struct import_server *s, slice_t reply, char reason[IMPORT_REASON_BYTES]);
/* Returns true if the reply is an error that contains `text`. */
bool import_error_has(slice_t reply, const char *text);

#endif
