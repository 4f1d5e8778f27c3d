/* A user as text: what ACL SETUSER may say of one, and the line that ACL LIST shows of it. Redis 7's rules and their
 * order. Pure.
 *
 * A line is what stands behind "user NAME" in an ACL file: words with a blank between them, a selector's in
 * parentheses. It is also how a user is kept (access_table.h): whoever reads it needs no command of the program that
 * wrote it.
 */
#ifndef SYN_NODES_ACCESS_ACCESS_USER_H
#define SYN_NODES_ACCESS_ACCESS_USER_H

#include "utils/buf.h"

/* Lists of words have a blank behind each. */
struct access_selector {
    bool all_keys, all_channels, all_commands;
    struct buf keys;     /* ~pattern %R~pattern %W~pattern */
    struct buf channels; /* &pattern */
    struct buf rules;    /* +get -@dangerous, in the order in which they count */
};

struct access_user {
    bool on, nopass;
    struct buf passwords; /* #hash: password.h */
    uint32_t n, cap;      /* selectors; the first is the user's own */
    struct access_selector *selectors;
};

/* What a program knows of commands: is there such a command (get, config|get, get|first-argument) or category (@read)?
 * `adds`: the rule has a plus. */
typedef bool (*access_name_check_fn)(const void *arg, slice_t name, bool adds);
struct access_name_checker {
    access_name_check_fn fn;
    const void *arg;
};

void access_user_init(struct access_user *u); /* off, without passwords and rights */
void access_user_fini(struct access_user *u);
/* One word of SETUSER but > and <, which need a slow hash (access_change.c). NULL, or why not in Redis' words. known
 * NULL: all names are. */
const char *access_user_apply(struct access_user *u, slice_t word, const struct access_name_checker *checker);
/* The line, without the name. */
void access_user_describe(const struct access_user *u, struct buf *out);
/* Each field as ACL GETUSER shows it. */
void access_put_commands(const struct access_selector *s, struct buf *out);
void access_put_keys(const struct access_selector *s, struct buf *out);
void access_put_channels(const struct access_selector *s, struct buf *out);
/* u is new. NULL, or what is wrong with the line. */
const char *access_user_parse(struct access_user *u, slice_t line, const struct access_name_checker *checker);

/* The next word of a line, or of a list; a selector with its parentheses is one word. Empty: there are no more. */
slice_t access_next_token(slice_t *rest);
bool access_has_blanks(slice_t s); /* or a zero: no name and no pattern has any */
/* Redis' words for them are the same everywhere. */
extern const char access_syntax_error[], access_no_password[], access_unknown_command[], access_bad_hash[];

#endif
