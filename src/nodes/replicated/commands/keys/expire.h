/* Expiry arguments, as SET, GETEX and the EXPIRE family take them (expire.c). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_KEYS_EXPIRE_H
#define SYN_NODES_REPLICATED_COMMANDS_KEYS_EXPIRE_H

#include "nodes/replicated/engine/engine.h"

/* The bits that say how a command gives or returns a time. */
enum time_form { IN_MILLISECONDS = 0, IN_SECONDS = 1, AS_UNIX_TIME = 2 };

/* Converts a time to live, or a Unix time if `form` says so, into a deadline on the clock of the context. */
int64_t expiry_deadline(const struct command_context *c, unsigned form, int64_t ms);

/* Replies that the command's expiry time is invalid. Always returns false. */
bool expiry_invalid_time(struct command_context *c);

/* The expiry option of SET or GETEX. */
struct expiry_option {
    enum { EXPIRY_OMITTED, EXPIRY_EX, EXPIRY_PX, EXPIRY_EXAT, EXPIRY_PXAT, EXPIRY_KEEPTTL, EXPIRY_PERSIST } kind;
    slice_t amount;
    int64_t deadline_ms; /* set by expiry_option_resolve(), on the clock of the context; 0 if there is no amount */
};

#define EXPIRY_TIME_SYNTAX "EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds"

/* Returns true if the option is EX, PX, EXAT or PXAT. */
static inline bool expiry_option_has_time(const struct expiry_option *e)
{
    return e->kind != EXPIRY_OMITTED && e->kind < EXPIRY_KEEPTTL;
}

/* Returns the enum time_form bits of an option that has a time. */
static inline unsigned expiry_option_form(const struct expiry_option *e)
{
    return (e->kind == EXPIRY_EX || e->kind == EXPIRY_EXAT ? IN_SECONDS : 0) |
           (e->kind >= EXPIRY_EXAT ? AS_UNIX_TIME : 0);
}

/* Consumes the option at argv[*i] and its amount. Returns false if it is no expiry option, lacks its amount, or
 * contradicts an earlier one. */
bool expiry_option_parse(const struct command_context *c, uint32_t *i, struct expiry_option *e);

/* Checks the amount and computes the deadline. Returns false with an error in the reply. */
bool expiry_option_resolve(struct command_context *c, struct expiry_option *e);

/* Gives the key this deadline, or makes it absent if the deadline has passed. The caller calls key_modified(). */
void key_set_deadline(const struct command_context *c, struct key *key, int64_t deadline_ms);

/* Records the keyspace notification for a key that was stored after key_set_deadline(). */
void key_deadline_event(struct command_context *c, const struct key *key);

/* Removes the expiry of an opened key, if it has one, and stores the key. */
void key_persist(struct command_context *c, struct key *key);

#endif
