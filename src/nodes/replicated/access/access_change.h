/* Computes how ACL SETUSER, ACL DELUSER or an ACL file changes the user table. The computation accesses nothing but its
 * own struct. It is slow if it has to hash a password, and then runs on a worker thread. */
#ifndef SYN_NODES_REPLICATED_ACCESS_ACCESS_CHANGE_H
#define SYN_NODES_REPLICATED_ACCESS_ACCESS_CHANGE_H

#include "nodes/replicated/access/command_catalogue.h"
#include "nodes/replicated/access/access_table.h"

/* The kind of a change, which determines its arguments. */
enum change_kind {
    CHANGE_SET,    /* ACL SETUSER: a user name, followed by rules */
    CHANGE_DELETE, /* ACL DELUSER: user names */
    CHANGE_ALL,    /* the text of an ACL file, which replaces all users */
    CHANGE_SAVED   /* the text of an ACL file that a node has saved, followed by the name of that node's row */
};

/* From FEATURE_REVOKED_PASSWORDS on, the table also has rows with the fingerprints of ACL files: of the one that was
 * last loaded, of the one that was last saved, and of the one that each node has saved since the load. Their names
 * contain a space, which those of users cannot. A node is named with its cluster's ID, because a restored cluster keeps
 * the rows, and its nodes may have the old names but not the files that those nodes saved. */
#define ACCESS_ROW_LOADED "last loaded"
#define ACCESS_ROW_SAVED "last saved"
#define ACCESS_ROW_SAVED_BY "saved by "

/* The input and the result of one computation. It owns its buffers and tables. */
struct access_change {
    enum change_kind kind;
    struct buf args; /* the arguments, each with a length prefix (buf_put_bytes) */
    struct buf file; /* for CHANGE_ALL: the file's name, for error messages */
    /* For CHANGE_ALL: true if the file provides the first users of a new cluster. The file is then ignored if the table
     * has ever been changed. Otherwise it always produces a change, even if it lists no user, because nodes wait until
     * the table's version is above 0 (access_is_loaded). */
    bool initial;
    bool dry_run;         /* only validates the rules, and computes no slow hash */
    bool records_files;   /* The cluster has FEATURE_REVOKED_PASSWORDS. */
    bool has_requirepass; /* For CHANGE_ALL: the node has REQUIREPASS, which the file must not seem to revoke. */
    bool must_match;      /* For CHANGE_SAVED: it is an error if the file does not have exactly the table's users. */
    uint8_t entropy[32];  /* random bytes from which salts are derived */
    /* The number of salts that have been derived. */
    uint32_t salts;
    const struct access_catalogue *catalogue; /* borrowed from the node, which outlives all worker threads */
    struct access_table table;                /* the current users, to which the change applies */
    /* The remaining fields are the result. */
    /* The users to create or update, with their new rules, and the users to delete. If both are empty, nothing
     * changes. */
    struct access_table puts, drops;
    /* The number of users that ACL DELUSER deletes. */
    uint32_t dropped;
    struct buf error; /* the text that follows "-ERR "; empty on success */
};

/* Returns true if the change hashes no password, so that it can be computed on the event loop. */
bool access_change_is_fast(const struct access_change *x);
/* Fills in the result fields. If x->error is not empty afterwards, the others must be ignored. */
void access_change_compute(struct access_change *x);
/* Clears the table and the result but keeps the arguments, so that the change can be retried with a newer table. */
void access_change_reset(struct access_change *x);
/* Frees the change's memory, and wipes the arguments, which may contain passwords. */
void access_change_fini(struct access_change *x);

/* Returns true if `text` is a valid ACL file. Otherwise it writes the errors, which mention `path`, to the empty buffer
 * `why`. */
bool access_text_check(slice_t text, const char *path, bool has_requirepass, struct buf *why);

/* Returns true if loading the ACL file would change no user of `t`. It is slow, because it checks the passwords. */
bool access_text_matches(slice_t text, const struct access_table *t);

/* Returns true if any row of `t` records a file with this fingerprint. */
bool access_table_records(const struct access_table *t, slice_t fingerprint);

/* Returns true if a valid ACL file lets clients run dangerous commands without a password. That includes a file that
 * does not mention user default, who then has all rights and no password. */
bool access_text_leaves_default_open(slice_t text);

/* Appends a hash of an ACL file without its comments and spacing. The hash is slow, because the file has passwords. */
void access_text_fingerprint(slice_t file, struct buf *out);

/* The rules of the default user until an administrator changes them. */
extern const char access_default_line[];

#endif
