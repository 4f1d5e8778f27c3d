/* Tracks whether the names of a request share a hash slot (slot_span.h). */
#include "nodes/doors/stats/slot_span.h"

#include "nodes/doors/command.h"
#include "utils/database.h"
#include "utils/hash.h"
#include "utils/hash_ring.h"

/* Resharding moves neither untagged locks nor the names of databases 1 to 15, so they all count as this one slot. */
enum { UNMOVED = RING_SLOTS };

static void add_slot(struct slot_span *span, uint16_t slot)
{
    span->first = span->first != 0 ? span->first : slot + 1;
    span->several |= span->first != slot + 1;
}

void slot_span_add(struct slot_span *span, slice_t name, bool is_lock)
{
    if (!span->several) {
        bool stays = database_of(name) != 0 || (is_lock && hash_tag(name).ptr == NULL);
        add_slot(span, stays ? UNMOVED : hash_slot(name));
    }
}

void slot_span_add_command(struct slot_span *span, const struct command *cmd, const slice_t *argv, uint32_t argc,
                           uint32_t database)
{
    struct name_range range = {0};
    bool has_names = false;
    span->several |= cmd->traits & TRAIT_ALL_DATABASES || (cmd->traits & TRAIT_WHOLE_DATABASE && database == 0);
    while (!span->several && command_next_names(cmd, argv, argc, &range)) {
        /* The resource of a FENCE option may be in any group. */
        bool is_lock = range.kind == NAME_RESOURCE, routes = !is_lock || cmd->names[0].kind == NAME_RESOURCE;
        for (uint32_t i = 0; i < range.n && routes; i++) {
            database != 0 ? add_slot(span, UNMOVED) : slot_span_add(span, argv[range.at + i * range.step], is_lock);
        }
        has_names = true;
    }
    /* A script without keys runs in the first group of its database. */
    if (!has_names && cmd->traits & TRAIT_RUNS_SCRIPT && cmd->names[0].kind != 0) {
        add_slot(span, UNMOVED);
    }
}
