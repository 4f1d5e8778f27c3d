/* Implements `synaxis queue groups`. QUEUE.GROUPS lists the consumer groups that have had a consumer. One that was only
 * created by QUEUE.SEEK exists in the partitions alone, so it is taken from the reply to QUEUE.INFO. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/array.h"
#include "utils/slice_order.h"

#include <stdlib.h>

/* The name of a consumer group, borrowed from a reply. */
struct mention {
    slice_t name;
    bool listed; /* It comes from the reply to QUEUE.GROUPS. */
};

struct mentions {
    struct mention *all;
    uint32_t count, cap;
};

static void add_mentions(struct mentions *m, slice_t groups, bool listed)
{
    struct reader r = reader_of(groups);
    for (uint32_t left = resp_take_array(&r); left > 0 && r.ok; left--) {
        slice_t name = resp_field_text(resp_take_value(&r), "group");
        *array_push(m->all, m->count, m->cap) = (struct mention){name, listed};
    }
}

/* Orders by name. Among equal names, the listed one comes first. */
static int compare_mentions(const void *left, const void *right)
{
    const struct mention *a = left, *b = right;
    int order = slice_compare(a->name, b->name);
    return order != 0 ? order : (int)b->listed - (int)a->listed;
}

/* Appends a row for each consumer group that has a position in `partitions` but is not in `groups`. Returns the number
 * of rows. */
static uint32_t put_unlisted(struct buf *out, slice_t groups, slice_t partitions)
{
    struct mentions m = {0};
    struct reader r = reader_of(partitions);
    uint32_t rows = 0;
    add_mentions(&m, groups, true);
    for (uint32_t left = resp_take_array(&r); left > 0 && r.ok; left--) {
        add_mentions(&m, resp_map_bytes(resp_take_value(&r), "groups"), false);
    }
    if (m.count > 0) {
        qsort(m.all, m.count, sizeof *m.all, compare_mentions);
    }
    for (uint32_t i = 0; i < m.count; i++) {
        if (!m.all[i].listed && (i == 0 || !slice_eq(m.all[i].name, m.all[i - 1].name))) {
            resp_map(out, 5);
            resp_field_bulk(out, "group", m.all[i].name);
            resp_field_u64(out, "generation", 0);
            resp_field_u64(out, "members", 0);
            resp_field_u64(out, "rebalances", 0);
            resp_field_bulk(out, "mode", SLICE_LIT("none")); /* Its first member chooses one. */
            rows++;
        }
    }
    free(m.all);
    return rows;
}

/* Shows `groups`, the reply to QUEUE.GROUPS, followed by the consumer groups that it lacks. */
static void show_groups(struct cli *c, struct resp_client *client, slice_t groups)
{
    const slice_t info[] = {SLICE_LIT("QUEUE.INFO"), slice_str(c->argv[0])};
    slice_t reply, partitions;
    struct buf unlisted = {0}, all = {0};
    uint32_t added = 0;
    if (resp_call(client, now_ms() + c->opt.timeout_ms, info, 2, &reply) == CALL_OK &&
        resp_map_value(reply, "partition_list", &partitions)) {
        added = put_unlisted(&unlisted, groups, partitions);
    } else {
        fputs("synaxis: queue groups: QUEUE.INFO failed, so consumer groups that never had a consumer are not shown; "
              "synaxis queue info gives the reason\n",
              c->err);
    }
    struct reader r = reader_of(groups);
    resp_array(&all, resp_take_array(&r) + added);
    buf_append(&all, r.p, reader_left(&r));
    buf_append_slice(&all, buf_slice(&unlisted));
    cli_show(c, added > 0 ? buf_slice(&all) : groups);
    buf_fini(&unlisted);
    buf_fini(&all);
}

int cmd_queue_groups(struct cli *c)
{
    struct resp_client client;
    slice_t reply;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    struct words w = WORDS("QUEUE.GROUPS", c->argv[0]);
    code = cli_ask(c, &client, &w, 0, &reply);
    if (code == CLI_OK) {
        struct buf groups = {0};
        buf_append_slice(&groups, reply); /* The next call overwrites the reply. */
        show_groups(c, &client, buf_slice(&groups));
        buf_fini(&groups);
    }
    resp_client_fini(&client);
    return code;
}
