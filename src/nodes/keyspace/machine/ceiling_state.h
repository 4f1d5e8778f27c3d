/* What a group stores about its ceiling, and about the scripts that have reached it (ceiling.h). All of it is zero
 * until a node asks for another ceiling than the default, or a script runs away. */
#ifndef SYN_NODES_KEYSPACE_MACHINE_CEILING_STATE_H
#define SYN_NODES_KEYSPACE_MACHINE_CEILING_STATE_H

#include "utils/buf.h"

enum { CEILING_VOTERS = 16, RUNAWAY_RECORDS = 64 };

/* The values of WORK_CEILING and SCRIPT_MEMORY. Zero stands for the default. */
struct ceiling_setting {
    uint32_t work_ms, memory_bytes;
};

/* Counts how often calls with one signature have reached the ceiling. It expires at the log time `until_ms`. */
struct runaway_record {
    uint64_t signature, until_ms;
    uint32_t count;
};

struct ceiling_state {
    struct ceiling_setting chosen;
    struct ceiling_setting votes[CEILING_VOTERS]; /* by member under PBFT; Raft uses only the first */
    struct runaway_record runaways[RUNAWAY_RECORDS];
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
