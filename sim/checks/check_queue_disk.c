/* Implements check_queue_disk.h. It reads the chunks, and relies on none of the store's estimates. */
#include "checks/check_queue_disk.h"

#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/log/queue_log_internal.h"

#include <inttypes.h>
#include <stdio.h>

struct usage {
    uint64_t retained_bytes, stored_chunks, wasteful_chunks;
    bool is_unreadable;
};

/* Returns the bytes of the chunk's needed messages. */
static uint64_t check_chunk(struct sim *s, const struct queue_machine *m, const struct part *p, const struct chunk *c,
                            const struct chunk_data *d)
{
    uint32_t partition = p->partition % FRAGMENT_PARTITION_STEP;
    uint64_t bytes = 0, count = 0, next = c->base, work = 0;
    for (uint32_t i = 0; i < d->n && !s->failed; i++) {
        uint64_t offset = chunk_data_message(d, c->base, i).offset;
        if (offset > next && queue_sm_needs(m->sm, p->topic, partition, next, offset - 1)) {
            sim_fail(s, "Q17: a chunk of topic %" PRIu64 " lacks a needed message before %u:%" PRIu64, p->topic,
                     partition, offset);
        }
        if (queue_sm_needs(m->sm, p->topic, partition, offset, offset)) {
            bytes += record_bytes(d, i);
            count++;
        }
        next = offset + 1;
    }
    if (!s->failed && log_compacts(m->log) && chunk_count_needed(m->log, p, c, &work) != count) {
        sim_fail(s, "Q17: the needed messages of topic %" PRIu64 " from %u:%" PRIu64 " on are miscounted", p->topic,
                 partition, c->base);
    }
    return bytes;
}

static struct usage check_chunks(struct sim *s, const struct queue_machine *m)
{
    struct usage u = {0};
    list_each (it, &m->log->parts) {
        const struct part *p = CONTAINER_OF(it, struct part, all);
        for (uint32_t i = 0; i < p->n; i++) {
            const struct chunk *c = part_chunk(p, i);
            struct chunk_data space = {0};
            const struct chunk_data *d = chunk_read_now(m->log, p, c, &space);
            uint64_t bytes = d != NULL ? check_chunk(s, m, p, c, d) : c->bytes;
            u.is_unreadable |= d == NULL;
            if (c->state == CHUNK_STORED) {
                u.retained_bytes += bytes;
                u.stored_chunks++;
                u.wasteful_chunks += c->bytes > SECTOR_BYTES && c->bytes > 2 * bytes + CHUNK_HEAD_BYTES;
            }
            chunk_data_fini(&space);
        }
    }
    return u;
}

void queue_check_chunks(struct sim *s, const struct sim_node *n, uint32_t group)
{
    check_chunks(s, queue_machine(&n->node->groups[group]));
}

/* Files without a living chunk only wait for a snapshot. A simulated chunk may be much smaller than a sector, so each
 * gets an allowance for its padding. A file with a flipped bit cannot be emptied. */
static bool is_within_bound(struct sim *s, const struct queue_machine *m, char *why, size_t size)
{
    struct usage u = check_chunks(s, m);
    uint64_t bytes = 0, bound = 3 * (u.retained_bytes + u.stored_chunks * SECTOR_BYTES / 2) + m->log->o.slack_bytes;
    list_each (it, &m->log->files) {
        const struct log_file *f = CONTAINER_OF(it, struct log_file, all);
        bytes += f->live > 0 ? f->extent : 0;
    }
    if (!log_compacts(m->log) || u.is_unreadable || (bytes <= bound && u.wasteful_chunks == 0)) {
        return true;
    }
    snprintf(why, size,
             "a replica of group %u has %" PRIu64 " bytes of files for %" PRIu64 " of messages, and %" PRIu64
             " chunks that are mostly finished",
             m->group, bytes, u.retained_bytes, u.wasteful_chunks);
    return false;
}

bool queue_disk_settled(struct sim *s, char *why, size_t size)
{
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        for (uint32_t g = 0; g < s->n_groups && n->up; g++) {
            const struct queue_machine *m = queue_machine(&n->node->groups[g]);
            if (m != NULL && !is_within_bound(s, m, why, size)) {
                return false;
            }
        }
    }
    return true;
}

uint64_t queue_files_on_full_disks(const struct sim *s)
{
    uint64_t files = 0;
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        for (uint32_t g = 0; g < s->n_groups && n->up; g++) {
            const struct queue_machine *m = queue_machine(&n->node->groups[g]);
            if (m == NULL || !m->log->sweep.conditions.is_space_low) {
                continue;
            }
            list_each (it, &m->log->files) {
                files += CONTAINER_OF(it, struct log_file, all)->live > 0;
            }
        }
    }
    return files;
}
