/* Works out what ACL SETUSER, ACL DELUSER and an ACL file make of the users there are. Pure, but slow where a password
 * is named: on a thread of its own then. */
#ifndef SYN_NODES_ACCESS_ACCESS_CHANGE_H
#define SYN_NODES_ACCESS_ACCESS_CHANGE_H

#include "nodes/access/command_catalogue.h"
#include "nodes/access/access_table.h"

enum change_kind { CHANGE_SET /* name, rules */, CHANGE_DELETE /* names */, CHANGE_ALL /* the text of a file */ };

struct access_change {
    enum change_kind kind;
    struct buf args;     /* each with its length (buf_put_bytes) */
    struct buf file;     /* its name, for errors */
    bool initial;        /* likewise: it counts only while nobody has changed anything, and then in any case */
    bool dry_run;        /* nothing is to come of it: passwords are not hashed */
    uint8_t entropy[32]; /* salts are made of it */
    uint32_t salts;
    const struct access_catalogue *catalogue; /* the node's, which outlives all threads */
    struct access_table table;                /* as it is now */
    /* What comes of it: */
    struct access_table puts, drops; /* users with their new lines, and those that go; neither: nothing changes */
    uint32_t dropped;
    struct buf error; /* behind -ERR; empty: none */
};

/* Nobody has to wait long for it. */
bool access_change_is_fast(const struct access_change *x);
void access_change_compute(struct access_change *x);
/* For another attempt, with a newer table. */
void access_change_reset(struct access_change *x);
void access_change_fini(struct access_change *x);

/* Would this be taken as an ACL file? False: why says what is wrong with it. */
bool access_text_check(slice_t text, const char *path, struct buf *why);

/* Returns true if a valid ACL file leaves dangerous commands to clients without a password. A file that does not
 * mention user default does. */
bool access_text_leaves_default_open(slice_t text);

/* What user default is before anybody has changed it. */
extern const char access_default_line[];

#endif
