/* A user's permissions, compiled so that each command can be checked quickly: one bit for every command and subcommand,
 * and the patterns for keys and channels. */
#ifndef SYN_NODES_REPLICATED_ACCESS_RIGHTS_H
#define SYN_NODES_REPLICATED_ACCESS_RIGHTS_H

#include "nodes/replicated/access/command_catalogue.h"

/* The number of 64-bit words in a bitmap of commands. */
enum { RIGHTS_WORDS = ACCESS_COMMANDS_MAX / 64 };

/* The compiled selectors (sets of permissions) of one user. A command is allowed if a single selector allows it with
 * all of its arguments. */
struct access_rights {
    bool all;         /* true if everything is allowed, so that no check is needed */
    bool is_confined; /* true if some selector lacks a database */
    uint32_t n;
    struct rights_selector *selectors;
    struct buf text; /* holds the strings to which the selectors point */
};

/* Initializes `r` from a parsed user, of which it keeps no pointers. Rules about unknown commands are ignored. */
void access_rights_compile(struct access_rights *r, const struct access_user *u, const struct access_catalogue *c);
/* Frees the compiled rights. A zeroed struct is allowed. */
void access_rights_fini(struct access_rights *r);

/* The result of a check. If several selectors deny a command, the highest value is reported, as in Redis. */
enum access_verdict { ACCESS_ALLOWED, ACCESS_NO_COMMAND, ACCESS_NO_DATABASE, ACCESS_NO_KEY, ACCESS_NO_CHANNEL };
/* The reason why a command was denied. `object` is the key or channel, borrowed from argv, or else is stored in `name`:
 * the command's name, or the number of a database that the command needs and the user lacks. */
struct access_refusal {
    enum access_verdict verdict;
    bool needs_every_database;
    slice_t object;
    char name[ENTRY_NAME_MAX];
};
/* Returns true if the rights allow the command with these arguments, which a client sends in `database`. Otherwise
 * it describes the denial in *out. `cmd` need not be in a command table itself, but its name must be in the catalogue.
 */
bool access_rights_allow(const struct access_rights *r, const struct access_catalogue *c, const struct command *cmd,
                         const slice_t *argv, uint32_t argc, uint32_t database, struct access_refusal *out);
/* Reconsiders a command that access_rights_allow() has denied with *refusal. Returns true if it is DELEX with SINCE,
 * which is a DEL with a guard, and the rights allow that DEL without having a rule -delex. Otherwise it may replace
 * *refusal by a more precise one. */
bool access_rights_allow_as_del(const struct access_rights *r, const struct access_catalogue *c, const slice_t *argv,
                                uint32_t argc, uint32_t database, struct access_refusal *refusal);
/* Returns the enum access_need bits that a call needs on its first key, or on its other keys. */
uint8_t access_key_need(const struct access_entry *e, const slice_t *argv, uint32_t argc, bool is_first);
/* Returns true if the rights include a command that administers the cluster or destroys data wholesale. */
bool access_rights_are_dangerous(const struct access_rights *r, const struct access_catalogue *c);
/* Returns true if some selector allows this channel, or this pattern of PSUBSCRIBE. If `source` is a channel of
 * keyspace notifications, that selector must also have their database. */
bool access_rights_allow_channel(const struct access_rights *r, slice_t name, bool pattern, slice_t source);
/* Returns the set with the database whose keyspace notifications a channel carries. It is empty for other channels. */
uint32_t access_channel_database(slice_t channel);
/* Returns the set of databases whose data the command with this ID may show, provided that it is allowed at all. */
uint32_t access_rights_databases(const struct access_rights *r, uint32_t command);
/* Returns true if some selector may read every key, whatever its name and database. */
bool access_rights_read_all(const struct access_rights *r);

#endif
