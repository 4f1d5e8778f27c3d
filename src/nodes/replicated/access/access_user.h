/* Parses the rules of ACL SETUSER, and prints a user as ACL LIST does. The rules and their order are those of Redis 7,
 * with the database rules of Valkey 9.1, and the rule `worker`.
 *
 * A user's "line" is the text after "user NAME" in an ACL file: rules separated by spaces, with additional selectors in
 * parentheses. Users are also stored in this form (access_table.h), so a release can read them without knowing all
 * commands of the release that wrote them. */
#ifndef SYN_NODES_REPLICATED_ACCESS_ACCESS_USER_H
#define SYN_NODES_REPLICATED_ACCESS_ACCESS_USER_H

#include "utils/buf.h"
#include "utils/database.h"

/* A set of databases has one bit for each. This is the set of all. */
enum { EVERY_DATABASE = (1 << DATABASES) - 1 };

/* A selector, which is Redis' term for one set of permissions on commands, keys and channels. Each buffer is a list of
 * tokens, and every token is followed by a space. */
struct access_selector {
    bool all_keys, all_channels, all_commands;
    uint32_t databases;  /* the set of databases in which the selector applies */
    struct buf keys;     /* ~pattern %R~pattern %W~pattern */
    struct buf channels; /* &pattern */
    struct buf rules;    /* such as +get -@dangerous, in the order in which they apply */
};

/* A parsed user. It owns its buffers and selectors. */
struct access_user {
    bool on, nopass;
    bool is_worker;         /* The user may write to the overdraft of a full database. */
    bool saw_database_rule; /* true even if a later rule has undone it */
    struct buf passwords;   /* a list of #hash tokens (password.h) */
    /* The number of selectors, and the array's capacity. The first selector holds the rules outside parentheses. */
    uint32_t n, cap;
    struct access_selector *selectors;
};

/* Returns true if `name` is a known command (get, config|get, select|0) or category (@read). `adds` is true if the rule
 * begins with a plus. */
typedef bool (*access_name_check_fn)(const void *arg, slice_t name, bool adds);
/* A name check with its argument. access_name_checker_of in command_catalogue.h provides the real one. */
struct access_name_checker {
    access_name_check_fn fn;
    const void *arg;
};

/* Initializes a user that is disabled and has no passwords and no rights. */
void access_user_init(struct access_user *u);
/* Frees the user's memory. */
void access_user_fini(struct access_user *u);
/* Applies one rule of ACL SETUSER, except >password and <password, which need a slow hash (access_change.c). Returns
 * NULL on success, and otherwise Redis' error text. If `checker` is NULL, every command name is accepted. */
const char *access_user_apply(struct access_user *u, slice_t token, const struct access_name_checker *checker);
/* Appends the user's line, which does not include its name. */
void access_user_describe(const struct access_user *u, struct buf *out);
/* These functions append one field of a selector, as ACL GETUSER shows it. */
void access_put_commands(const struct access_selector *s, struct buf *out);
void access_put_keys(const struct access_selector *s, struct buf *out);
void access_put_channels(const struct access_selector *s, struct buf *out);
void access_put_databases(const struct access_selector *s, struct buf *out);
/* Returns true if one of the user's selectors lacks a database. */
bool access_user_is_confined(const struct access_user *u);
/* Applies all rules of `line` to the newly initialized user `u`. Returns NULL, or the error of the first invalid
 * rule. */
const char *access_user_parse(struct access_user *u, slice_t line, const struct access_name_checker *checker);

/* Removes the next token from a line or a list, and returns it. A selector in parentheses is one token. Returns an
 * empty slice at the end. */
slice_t access_next_token(slice_t *rest);
/* Returns true if `s` contains white space or a NUL byte, which user names and patterns must not. */
bool access_has_blanks(slice_t s);
/* Error texts that are copied from Redis. Callers may compare a returned error with these pointers. */
extern const char access_syntax_error[], access_no_password[], access_unknown_command[], access_bad_hash[];

#endif
