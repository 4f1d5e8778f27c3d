/* What a user may do, in the form in which each command asks for it: a bit for every command and subcommand, and the
 * patterns of names. Pure. */
#ifndef SYN_NODES_ACCESS_RIGHTS_H
#define SYN_NODES_ACCESS_RIGHTS_H

#include "nodes/access/command_catalogue.h"

enum { RIGHTS_WORDS = ACCESS_COMMANDS_MAX / 64 };

/* Selectors; one of them must allow all of a command. */
struct access_rights {
    bool all; /* whatever it is: nobody has to look */
    uint32_t n;
    struct rights_selector *selectors;
    struct buf text; /* patterns and first arguments, which the selectors point into */
};

void access_rights_compile(struct access_rights *r, const struct access_user *u, const struct access_catalogue *c);
void access_rights_fini(struct access_rights *r);

/* In the order in which Redis prefers one error to another, when several selectors refuse. */
enum access_verdict { ACCESS_ALLOWED, ACCESS_NO_COMMAND, ACCESS_NO_KEY, ACCESS_NO_CHANNEL };
/* object: what is missing, borrowed from argv or from the catalogue's command (ENTRY_NAME_MAX bytes in name). cmd: also
 * one that is in no table, of a table's name. */
struct access_refusal {
    enum access_verdict verdict;
    slice_t object;
    char name[ENTRY_NAME_MAX];
};
bool access_rights_allow(const struct access_rights *r, const struct access_catalogue *c, const struct command *cmd,
                         const slice_t *argv, uint32_t argc, struct access_refusal *out);
/* Returns true if the rights include a command that administers the cluster or destroys data wholesale. */
bool access_rights_are_dangerous(const struct access_rights *r, const struct access_catalogue *c);
bool access_rights_read_all(const struct access_rights *r); /* whatever its name */

#endif
