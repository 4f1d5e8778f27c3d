/* What a group stores about its ceiling, and about the scripts that have reached it (ceiling.h). All of it is zero
 * until a node asks for another ceiling than the default, a script runs away, or one is denied. */
#ifndef SYN_NODES_REPLICATED_MACHINE_CEILING_STATE_H
#define SYN_NODES_REPLICATED_MACHINE_CEILING_STATE_H

#include "lua/scripts.h"
#include "utils/buf.h"

enum { CEILING_VOTERS = 16, RUNAWAY_RECORDS = 64, DENIED_SCRIPTS_MAX = 100 };

/* The values of WORK_CEILING and SCRIPT_MEMORY. Zero stands for the default. */
struct ceiling_setting {
    uint32_t work_ms, memory_bytes;
};

/* Counts how often calls with one signature have reached the ceiling. It expires at the log time `until_ms`. */
struct runaway_record {
    uint64_t signature, until_ms;
    uint32_t count;
};

/* What administrators have set at run time. Group 0 decides it, and the other groups have copies. */
struct script_rules {
    uint64_t version;                 /* grows with every change; 0 if there has been none */
    uint32_t work_ms[CEILING_VOTERS]; /* Each replaces the work of a vote, unless it is 0. */
    uint32_t n_denied;
    char denied[DENIED_SCRIPTS_MAX][SCRIPT_SHA_BYTES];
};

/* Returns the position of a lower-case SHA among the denied ones, or -1. */
int script_rules_find(const struct script_rules *rules, const char *sha);

/* These write and read the rules. The second returns false if they are malformed, or followed by other bytes. */
void script_rules_encode(const struct script_rules *rules, struct buf *out);
bool script_rules_read(struct reader *r, struct script_rules *rules);

struct ceiling_state {
    struct ceiling_setting chosen;
    struct ceiling_setting votes[CEILING_VOTERS]; /* by member under PBFT; Raft uses only the first */
    struct runaway_record runaways[RUNAWAY_RECORDS];
    struct script_rules rules;
    uint64_t restrains_until_ms; /* when the last record expires */
    uint64_t digest;             /* of the fields above; 0 if they have never changed */
};

/* Returns true if both values are zero or within the range of their setting. */
bool ceiling_setting_is_valid(struct ceiling_setting setting);

/* Updates the digest. Call it after every change. */
void ceiling_state_changed(struct ceiling_state *s);

/* These write and read the body of a snapshot record. The second returns false if the record is damaged. */
void ceiling_state_encode(const struct ceiling_state *s, struct buf *out);
bool ceiling_state_decode(slice_t body, struct ceiling_state *s);

#endif
