/* Warns of a topic or a consumer group that does not exist and may be misspelled, and of messages left unread. The
 * checks are advice only: if the cluster refuses them or is slow, the command proceeds without a warning. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"

#include <inttypes.h>

enum { NAME_BYTES = 32 }; /* cli_nearest ignores longer names. */

/* Looks for `name` in the field `key` of an array of maps. Returns true if it is there. Otherwise `similar`, which is
 * empty or holds an earlier candidate, receives the name that was probably meant, if there is one. */
static bool find_name(slice_t rows, const char *key, const char *name, char similar[NAME_BYTES])
{
    struct reader r = reader_of(rows);
    uint32_t count = resp_take_array(&r);
    for (uint32_t i = 0; i < count; i++) {
        slice_t other = resp_field_text(resp_take_value(&r), key);
        if (slice_eq(other, slice_str(name))) {
            return true;
        }
        if (other.len > 0 && other.len < NAME_BYTES) {
            char text[NAME_BYTES] = "";
            memcpy(text, other.ptr, other.len);
            const char *pair[] = {text, similar};
            if (cli_nearest(name, pair, similar[0] != '\0' ? 2 : 1) == text) {
                memcpy(similar, text, NAME_BYTES);
            }
        }
    }
    return false;
}

static void warn(struct cli *c, bool creates, const char *what, const char *name, const char *similar)
{
    fprintf(c->err,
            creates ? "synaxis: %s: creating %s '%s', which does not exist yet" : "synaxis: %s: %s '%s' does not exist",
            c->command->path, what, name);
    if (similar[0] != '\0') {
        fputs(" (did you mean '", c->err);
        output_text(c->err, slice_str(similar));
        fputs("'?)", c->err);
    }
    fputc('\n', c->err);
    fflush(c->err);
}

int queue_warn_if_new(struct cli *c, struct resp_client *client, const char *topic, enum queue_use use)
{
    const slice_t groups[] = {SLICE_LIT("QUEUE.GROUPS"), slice_str(topic)};
    const slice_t list[] = {SLICE_LIT("QUEUE.LIST"), SLICE_LIT("NOSTREAMS")};
    uint64_t deadline_ms = now_ms() + c->opt.timeout_ms / 2;
    char similar[NAME_BYTES] = "";
    slice_t reply;
    if (c->opt.quiet || resp_call(client, deadline_ms, groups, 2, &reply) != CALL_OK) {
        return CLI_OK;
    }
    if (!client->was_asked && !resp_worth_retrying(reply)) {
        return cli_refused(c, reply); /* A second failed login would only be delayed and logged. */
    }
    if (use == QUEUE_CREATES_TOPIC && slice_eq(resp_error_word(reply), SLICE_LIT("NOTOPIC"))) {
        bool appeared =
            resp_call(client, deadline_ms, list, 2, &reply) == CALL_OK && find_name(reply, "topic", topic, similar);
        if (!appeared) {
            warn(c, true, "topic", topic, similar);
        }
    } else if (c->opt.group != NULL && !resp_is_error(reply) && !find_name(reply, "group", c->opt.group, similar) &&
               (use != QUEUE_CREATES_TOPIC || similar[0] != '\0')) {
        warn(c, use != QUEUE_CREATES_NOTHING, "consumer group", c->opt.group, similar);
    }
    return CLI_OK;
}

void queue_warn_if_unread(struct cli *c, struct resp_client *client, const char *topic)
{
    struct words w = WORDS("QUEUE.LAG", topic, "GROUP", c->opt.group);
    struct resp_value ready;
    slice_t reply;
    if (!c->opt.quiet && resp_call(client, now_ms() + c->opt.timeout_ms / 2, w.v, w.n, &reply) == CALL_OK &&
        resp_map_get(reply, "ready", &ready) && ready.type == RT_INT && ready.num > 0) {
        fprintf(c->err, "synaxis: %s: %" PRId64 " of the messages are still unread%s\n", c->command->path, ready.num,
                c->opt.shared ? "" : "; without --shared, other members keep their partitions until they time out");
    }
}
