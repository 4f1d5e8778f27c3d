/* Implements library_calls.h. */
#include "library_calls.h"

#include "client/synaxis.h"
#include "utils/assert.h"

#include <stdlib.h>

static const char *const WORDS[] = {"INCR", "k"};

/* What the calls allocate for their caller. */
struct results {
    struct synaxis_reply *reply;
    struct synaxis_leader *leader;
    char *id;
};

static enum synaxis_outcome commit(struct synaxis_message *message, void *arg)
{
    struct synaxis_reply *replies = NULL;
    (void)arg;
    syn_assert(message->payload[message->len] == '\0');
    synaxis_message_commit(message, 1, &(struct synaxis_statement){.argc = 2, .argv = WORDS}, &replies);
    free(replies);
    return SYNAXIS_DONE;
}

static enum synaxis_status call(struct synaxis *client, uint8_t letter, const volatile sig_atomic_t *stop,
                                struct results *r)
{
    uint64_t count;
    switch (letter) {
    case 'o':
        return synaxis_election_observe(client, "l", 1, stop, &r->leader);
    case 'p':
        return synaxis_queue_publish_id(client, "t", "m", 1, NULL, &r->id);
    case 'b':
        return synaxis_queue_publish_batch(client, "t", 2, WORDS, NULL, NULL, &r->reply);
    case 'c':
        return synaxis_queue_cancel(client, "t", 2, WORDS, &count);
    case 'd':
        return synaxis_queue_dead_letters(client, "t", "g", 2, &r->reply);
    case 'r':
        return synaxis_queue_redrive(client, "t", "g", 0, NULL, &count);
    case 's':
        return synaxis_queue_schedules(client, "t", &r->reply);
    case 'w':
        return synaxis_queue_work(client, "t", commit, NULL, &(struct synaxis_work_options){.stop = stop});
    default:
        return synaxis_command(client, 2, WORDS, NULL, NULL, &r->reply);
    }
}

void library_call(uint8_t letter, const volatile sig_atomic_t *stop)
{
    struct synaxis *client = NULL;
    struct results results = {0};
    enum synaxis_status status = synaxis_connect("127.0.0.1:1", &(struct synaxis_options){.timeout_ms = 1000}, &client);
    status = status == SYNAXIS_OK ? call(client, letter, stop, &results) : status;
    syn_assert(status == SYNAXIS_OK || synaxis_error()[0] != '\0');
    synaxis_close(client);
    free(results.reply);
    free(results.leader);
    free(results.id);
}
