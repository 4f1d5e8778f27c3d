/* Parses the arguments of lock and queue commands, for both a client's node and a script. A function that returns
 * false has replaced the reply with an error. `what` describes the argument in that error. */
#ifndef SYN_NODES_REPLICATED_PARSER_H
#define SYN_NODES_REPLICATED_PARSER_H

#include "nodes/replicated/command_row.h"

struct parser {
    const slice_t *argv;
    uint32_t argc;
    struct buf *reply;
    uint32_t version; /* the cluster version */
    /* A script has called the command. It can store an error, which must be that of its cluster version's release. */
    bool in_script;
    bool hides_prefix; /* The sizes in errors leave out the prefix of a name's database. */
};

/* Always returns false. */
bool parser_error(const struct parser *p, const char *word, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
bool parser_refuse_option(const struct parser *p, slice_t word);

/* Parses a number from min to max, inclusive. */
bool parser_u64(const struct parser *p, slice_t s, const char *what, uint64_t min, uint64_t max, uint64_t *out);

/* Checks that a name has 1 to max bytes, including its database prefix. */
bool parser_name(const struct parser *p, slice_t s, const char *what, size_t max);

/* Checks that the cluster has at least this version. The error is LOADING. */
bool parser_needs_version(const struct parser *p, const char *what, uint32_t version);

/* Returns true if an option of this cluster version must be refused like an unknown one. */
static inline bool parser_is_too_old(const struct parser *p, uint32_t version)
{
    return p->in_script && p->version < version;
}

#endif
