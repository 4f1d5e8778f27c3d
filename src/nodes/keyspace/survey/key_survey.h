/* Scans the keys of the groups that this node reports on, a slice at a time and only while a console is open. A pass
 * measures the memory of each database, and finds the keys of job queues (docs/internals/console.md, "Keys and job
 * queues"). The survey only reads, and is not part of the replicated state. */
#ifndef SYN_NODES_KEYSPACE_SURVEY_KEY_SURVEY_H
#define SYN_NODES_KEYSPACE_SURVEY_KEY_SURVEY_H

#include "nodes/keyspace/survey/job_keys.h"

struct node;

/* Starts the survey, or keeps it running for a few more seconds. Call it before the functions that return results. */
void key_survey_request(struct node *n);

/* Scans the next keys if that is due, and ends a survey that is no longer requested. */
void key_survey_cron(struct node *n);

/* Ends the survey and frees its memory. */
void key_survey_free(struct node *n);

/* Returns true if this node surveys the group. */
bool key_survey_covers(const struct node *n, uint32_t group);

/* Returns true if a whole pass over a covered group has ended, so that its results are no longer lower bounds. */
bool key_survey_has_passed(const struct node *n, uint32_t group);

/* Returns the bytes of a database's keys and values in a covered group, as of the last whole pass. */
uint64_t key_survey_bytes(const struct node *n, uint32_t group, uint32_t database);

/* Returns how many keys of job queues the survey has found in a covered group. */
uint32_t key_survey_found(const struct node *n, uint32_t group);

/* Receives the counts of job queues. `count` returns false if it has no room, and is then not called again for the
 * group. */
struct job_receiver {
    bool (*count)(void *arg, const struct job_count *count);
    void *arg;
    int64_t work_left; /* see struct job_store */
};

/* Counts the jobs that are now in those keys of a covered group which the survey has found. Returns false if some were
 * left out because there are too many. */
bool key_survey_count_jobs(struct node *n, uint32_t group, struct job_receiver *to);

#endif
