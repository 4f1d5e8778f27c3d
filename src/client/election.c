/* Reads and observes the leader of an election (synaxis.h). A campaign is an acquire, and so is in lock.c. */
#include "client/client.h"

#include "communication/resp_fields.h"
#include "utils/alloc.h"

#include <poll.h>

enum { OBSERVE_MS = 20000, RETRY_PAUSE_MS = 50 };

static struct synaxis_leader *leader_new(uint64_t token, slice_t owner, slice_t value)
{
    struct synaxis_leader *leader = xcalloc(1, sizeof *leader + owner.len + value.len + 2);
    char *text = (char *)(leader + 1);
    leader->token = token;
    leader->owner = owner.len > 0 ? memcpy(text, owner.ptr, owner.len) : "";
    leader->value = value.len > 0 ? memcpy(text + owner.len + 1, value.ptr, value.len) : "";
    leader->len = value.len;
    return leader;
}

/* Reads the leader. If `seen` is not NULL, it first waits for another token than that. */
static enum synaxis_status await_leader(struct connection *c, const char *name, const uint64_t *seen,
                                        struct synaxis_leader **leader)
{
    struct words w = WORDS("LOCK.OBSERVE", name);
    if (seen != NULL) {
        words_add(&w, "CHANGED");
        words_number(&w, *seen);
        words_option(&w, "WAIT", OBSERVE_MS);
    }
    for (uint64_t limit_ms = c->client->timeout_ms + (seen != NULL ? OBSERVE_MS : 0);;) {
        slice_t reply;
        struct resp_value token;
        enum synaxis_status status = connection_request(c, REQUEST_READ, limit_ms, w.v, w.n, &reply);
        if (status != SYNAXIS_OK) {
            if (seen == NULL || (status != SYNAXIS_UNAVAILABLE && !client_failed_with("UNBLOCKED"))) {
                return status;
            }
            poll(NULL, 0, RETRY_PAUSE_MS);
        } else if (!resp_map_get(reply, "token", &token) || token.type != RT_INT) {
            return client_bad_reply("LOCK.OBSERVE");
        } else if (seen == NULL || (uint64_t)token.num != *seen) {
            if (token.num == 0) {
                return client_fail(SYNAXIS_NOT_FOUND, "the election has no leader");
            }
            *leader = leader_new((uint64_t)token.num, resp_field_text(reply, "owner"), resp_field_text(reply, "meta"));
            return SYNAXIS_OK;
        }
    }
}

static enum synaxis_status observe(struct synaxis *client, const char *name, const uint64_t *seen,
                                   const volatile sig_atomic_t *stop, struct synaxis_leader **leader)
{
    if (leader == NULL) {
        return client_fail(SYNAXIS_INVALID, "the pointer for the leader is NULL");
    }
    *leader = NULL;
    enum synaxis_status status = client_check(client, name, "name");
    if (status != SYNAXIS_OK) {
        return status;
    }
    struct connection *c = connection_take(client);
    if (c == NULL) {
        return client_out_of_memory();
    }
    c->resp.stop = stop;
    status = await_leader(c, name, seen, leader);
    connection_return(c);
    return status;
}

enum synaxis_status synaxis_election_leader(struct synaxis *client, const char *name, struct synaxis_leader **leader)
{
    return observe(client, name, NULL, NULL, leader);
}

enum synaxis_status synaxis_election_observe(struct synaxis *client, const char *name, uint64_t token,
                                             const volatile sig_atomic_t *stop, struct synaxis_leader **leader)
{
    return observe(client, name, &token, stop, leader);
}
