/* Implements upgrade_check.h. Each member computes its own figures, and reports them in INFO upgrade. */
#include "cli/cluster/upgrade_check.h"

#include "communication/resp_fields.h"
#include "utils/database.h"
#include "utils/settings/units.h"

#include <inttypes.h>
#include <stdio.h>

/* What each cluster version refuses or changes. CHANGELOG.md has the details. */
static const struct {
    uint32_t version;
    const char *text;
} CHANGES[] = {
    {13, "QUEUE_MEMORY and LOCK_MEMORY have lower defaults, so that all memory limits fit into the machine."},
    {13, "SCRIPT_MEMORY also bounds the popped elements that blocked clients have yet to take."},
    {13, "A PBFT cluster gets an ID for its backups, which synaxis backup --keep needs to delete old ones."},
    {13, "A command that would store more than its share of the remaining disk, such as a large COPY, gets FULL."},
    {13, "SET with FENCE fails as soon as the lock has a new holder, if the lock is in the key's Raft group."},
    {13, "A library's write of unknown outcome cannot overwrite that client's later writes, even on a busy key."},
    {13, "A transaction that reaches a limit runs its remaining commands, as after any other error."},
    {13, "A node that starts with an edited ACL_FILE refuses clients until it gets ACL LOAD or ACL SAVE."},
    {13, "A client that reads a blocking pop's reply slowly keeps its element, instead of being disconnected."},
    {13, "PUBLISH and PUBSUB NUMSUB in scripts count the subscribers of any number of channels."},
    {13, "QUEUE.SEEK to an offset or a time keeps earlier messages that are delayed, in flight or retrying."},
    {13, "A receipt whose visibility timeout has passed acknowledges its message until that is delivered again."},
    {13, "If a command fails in a transaction or script with QUEUE.ACK, the message becomes a dead letter."},
    {13, "A topic that is deleted and created again continues its offsets, so that no message ID is used twice."},
    {13, "A publisher's ID counts against QUEUE_MEMORY, is freed with its message, and is refused with another KEY."},
    {13, "A deleted topic that a publish or consume creates again has its former options, instead of the defaults."},
};

static void add_change(struct upgrade_check *k, uint64_t version, const char *text)
{
    buf_printf(&k->lines, "version %" PRIu64 ": %s\n", version, text);
    resp_map(&k->changes, 2);
    resp_field_u64(&k->changes, "version", version);
    resp_field_str(&k->changes, "text", text);
    k->n_changes++;
}

static void add_changes(struct upgrade_check *k, uint64_t current, uint64_t target)
{
    size_t count = sizeof CHANGES / sizeof *CHANGES;
    for (size_t i = 0; i < count; i++) {
        if (CHANGES[i].version > current && CHANGES[i].version <= target) {
            add_change(k, CHANGES[i].version, CHANGES[i].text);
        }
    }
    if (target > CHANGES[count - 1].version) {
        add_change(k, target, "This program is too old to list its changes. Use the newer release's command.");
    }
}

static uint64_t number_in(slice_t text)
{
    uint64_t value;
    return units_number(text, &value) ? value : 0;
}

/* Returns a figure from the line `name` of a member's INFO, or 0 if it has none. */
static uint64_t figure(const struct member *m, const char *name, const char *prefix)
{
    return m->report != NULL ? number_in(info_field(node_report_info(m->report, name), prefix)) : 0;
}

/* Returns true if some group has no quorum without the members that would be full. Only then does a disk refuse. */
static bool fills_quorum(const struct view *view, const char *name)
{
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        uint32_t with_room = 0;
        for (const struct replica *r = g->replicas; r < g->replicas + g->n_replicas; r++) {
            with_room += r->voter && figure(r->node, name, "full=") == 0;
        }
        if (g->n_replicas == 0 || with_room < view_quorum(view, g)) {
            return true;
        }
    }
    return false;
}

/* Adds a finding with the figures of the fullest member, if the new version would refuse the database anything. */
static void add_database(struct upgrade_check *k, const struct view *view, uint32_t database, const char *resource)
{
    char name[32];
    snprintf(name, sizeof name, "upgrade%u_%s", database, resource);
    const struct member *worst = NULL;
    uint64_t worst_rank = 0, full_now = 0;
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        uint64_t rank = 2 * figure(m, name, "full=") + figure(m, name, "scarce=");
        full_now |= figure(m, name, "full_now=");
        if (rank > worst_rank ||
            (rank == worst_rank && worst != NULL && figure(m, name, "used=") > figure(worst, name, "used="))) {
            worst = m;
            worst_rank = rank;
        }
    }
    if (worst == NULL || (strcmp(resource, "disk") == 0 && !fills_quorum(view, name))) {
        return;
    }
    static const struct outcome {
        const char *state, *text;
    } SCARCE = {"scarce", "would be nearly full, and refuse delayed messages and further consumer groups"},
      STAYS = {"already_full", "is full already and would stay so"}, FILLS = {"full", "would be full"};
    const struct outcome *outcome = figure(worst, name, "full=") == 0 ? &SCARCE : full_now ? &STAYS : &FILLS;
    uint64_t used = figure(worst, name, "used="), used_now = figure(worst, name, "used_now=");
    uint64_t limit = figure(worst, name, "limit=");
    buf_printf(&k->lines,
               "database %u (%s) %s: on %s it would use %" PRIu64 " bytes (now %" PRIu64 "), and may use %" PRIu64 "\n",
               database, resource, outcome->text, worst->id, used, used_now, limit);
    if (outcome != &SCARCE) {
        buf_printf(&k->filled, "%sdatabase %u (%s)", k->filled.len > 0 ? ", " : "", database, resource);
    }
    resp_map(&k->databases, 7);
    resp_field_u64(&k->databases, "database", database);
    resp_field_str(&k->databases, "resource", resource);
    resp_field_str(&k->databases, "state", outcome->state);
    resp_field_str(&k->databases, "node", worst->id);
    resp_field_u64(&k->databases, "used", used);
    resp_field_u64(&k->databases, "used_now", used_now);
    resp_field_u64(&k->databases, "limit", limit);
    k->n_databases++;
}

void upgrade_check_run(struct upgrade_check *k, const struct view *view, uint64_t current, uint64_t target)
{
    static const char *const RESOURCES[] = {"keys", "queues", "locks", "disk"};
    upgrade_check_clear(k);
    add_changes(k, current, target);
    for (uint32_t database = 0; database < DATABASES; database++) {
        for (size_t i = 0; i < sizeof RESOURCES / sizeof *RESOURCES; i++) {
            add_database(k, view, database, RESOURCES[i]);
        }
    }
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        /* A node that is not ready may still be loading its data. */
        const char *why = m->report == NULL ? "does not answer this command: list it in --nodes"
                          : number_in(node_report_info(m->report, "upgrade_version")) != target
                              ? "gives no forecast, which needs a user that may run INFO in all databases"
                          : m->not_ready[0] != '\0' ? "is not ready"
                                                    : NULL;
        if (why != NULL) {
            buf_printf(&k->silent, "%s%s %s", k->silent.len > 0 ? "; " : "", m->id, why);
        }
    }
}

bool upgrade_check_gateways(const struct view *view, uint64_t target, struct buf *text)
{
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        slice_t line = SLICE_NONE;
        for (uint32_t i = 0; m->report != NULL && (i == 0 || line.len > 0); i++) {
            char field[32];
            snprintf(field, sizeof field, "gateway%u", i);
            line = node_report_info(m->report, field);
            if (line.len > 0 && number_in(info_field(line, "newest_version=")) < target) {
                slice_t name = info_field(line, "name=");
                buf_printf(text, "gateway %.*s does not yet support cluster version %" PRIu64 ": upgrade it first",
                           (int)name.len, (const char *)name.ptr, target);
                return true;
            }
        }
    }
    return false;
}

void upgrade_check_put_fields(const struct upgrade_check *k, struct buf *out)
{
    resp_bulk_str(out, "changes");
    resp_array(out, k->n_changes);
    buf_append_slice(out, buf_slice(&k->changes));
    resp_bulk_str(out, "databases");
    resp_array(out, k->n_databases);
    buf_append_slice(out, buf_slice(&k->databases));
}

void upgrade_check_clear(struct upgrade_check *k)
{
    buf_fini(&k->lines);
    buf_fini(&k->changes);
    buf_fini(&k->databases);
    buf_fini(&k->filled);
    buf_fini(&k->silent);
    *k = (struct upgrade_check){0};
}
