/* Implements queue_batches.h. */
#include "nodes/queue_node/machine/queue_batches.h"

#include "nodes/queue_node/machine/queue_retries.h"
#include "utils/hash.h"
#include "utils/mutant.h"

static struct name_digest scoped_name(const struct topic *t, const struct publish_item *it, struct name_digest name)
{
    uint64_t scope = hash_u64(hash_u64(it->user) ^ t->database);
    return (struct name_digest){name.key ^ scope, name.check ^ scope};
}

static const struct batch_row *find_open(const struct queue_sm *sm, struct name_digest name)
{
    const struct index_row *index = rows_find(&sm->open_batches, name.key);
    return index != NULL ? rows_find(&sm->batches, index->value) : NULL;
}

/* Returns true if the batch can take another member, which it then counts in `planned`. */
static bool admits_member(const struct queue_sm *sm, struct name_digest name, struct row_table *planned)
{
    const struct batch_row *batch = find_open(sm, name);
    uint64_t room = batch != NULL && batch->name.check == name.check ? batch->size - batch->published : 0;
    if (planned == NULL) {
        return room > 0;
    }
    if (rows_find(planned, name.key) == NULL) {
        rows_add(planned, &(struct index_row){name.key, room});
    }
    return ((struct index_row *)rows_change(planned, name.key))->value-- > 0;
}

enum publish_status batches_admit(const struct queue_sm *sm, const struct topic *t, const struct publish_item *it,
                                  struct row_table *planned)
{
    struct job_options o;
    job_options_get(it->job, &o);
    if (t->config.stream) {
        return PUBLISH_NO_JOBS;
    }
    const struct partition *p = topic_part(t, it->partition);
    if (o.group != 0 && p != NULL && p->n_positions > 0 && !topic_is_log(t) && position_by_digest(p, o.group) == NULL) {
        return PUBLISH_NO_GROUP;
    }
    if ((o.batch.key != 0 || o.after.key != 0) && t->n_parts < t->config.partitions) {
        return PUBLISH_IS_SPREAD;
    }
    if (o.after.key != 0 && it->key_hash != 0 && t->config.ordered) {
        return PUBLISH_HOLDS_KEY;
    }
    if (o.batch.key != 0 && !admits_member(sm, scoped_name(t, it, o.batch), planned)) {
        return PUBLISH_NO_BATCH;
    }
    if (o.after.key == 0) {
        return PUBLISH_OK;
    }
    struct name_digest name = scoped_name(t, it, o.after);
    if (find_open(sm, name) != NULL || (planned != NULL && rows_find(planned, name.key) != NULL)) {
        return PUBLISH_BATCH_EXISTS;
    }
    if (planned != NULL) {
        rows_add(planned, &(struct index_row){name.key, o.batch_size});
    }
    return PUBLISH_OK;
}

const char *job_refusal(enum publish_status status)
{
    switch (status) {
    case PUBLISH_NO_JOBS:
        return "-WRONGTYPE a stream has no outcomes, unique keys or batches: nothing was done, use a topic\r\n";
    case PUBLISH_IS_SPREAD:
        return "-CROSSGROUP the topics of a batch must be in one Raft group, and this one is spread: nothing was done, "
               "use topics with the same {tag}\r\n";
    case PUBLISH_HOLDS_KEY:
        return "-ERR in an ORDERED topic, the last message of a batch would block the members that have its KEY: "
               "nothing was done, leave out its KEY\r\n";
    case PUBLISH_NO_GROUP:
        return "-NOGROUP the topic has consumer groups, but not the one whose outcome you want: nothing was done, name "
               "the workers' group, or start a worker of this one first\r\n";
    case PUBLISH_BATCH_EXISTS:
        return "-DUPLICATE an open batch has this name: nothing was done, choose another name\r\n";
    default:
        return "-NOBATCH this user has no open batch of that name in the topic's Raft group, or it has all its "
               "members: nothing was done, publish its last message first, with AFTER\r\n";
    }
}

void batch_open(struct queue_sm *sm, struct partition *p, const struct publish_item *it, const struct job_options *o,
                uint64_t offset)
{
    struct batch_row batch = {.serial = sm->next_serial++,
                              .topic = p->topic->id,
                              .partition = p->number,
                              .offset = offset,
                              .name = scoped_name(p->topic, it, o->after),
                              .size = o->batch_size};
    rows_add(&sm->batches, &batch);
    rows_add(&sm->open_batches, &(struct index_row){batch.name.key, batch.serial});
    rows_add(job_table_for_change(sm, p, JOB_BATCH_BY_OFFSET), &(struct index_row){offset, batch.serial});
    if (MUTANT("Q22_EARLY") && batch.serial % 4 == 0) {
        *(uint64_t *)vec_push(&sm->ended_batches, sizeof batch.serial) = batch.serial;
    }
    batch_count(sm, batch.serial, 0, true); /* An empty batch ends at once. */
}

uint64_t batch_join(struct queue_sm *sm, const struct partition *p, const struct publish_item *it,
                    const struct job_options *o)
{
    if (o->batch.key == 0) {
        return 0;
    }
    struct batch_row *batch = rows_change(&sm->batches, find_open(sm, scoped_name(p->topic, it, o->batch))->serial);
    batch->published++;
    return batch->serial;
}

void batch_count(struct queue_sm *sm, uint64_t serial, uint64_t members, bool have_succeeded)
{
    if (serial == 0 || rows_find(&sm->batches, serial) == NULL) {
        return;
    }
    struct batch_row *batch = rows_change(&sm->batches, serial);
    batch->ended += members;
    batch->failed += have_succeeded ? 0 : members;
    syn_assert(batch->ended <= batch->published);
    if (batch->ended == batch->size) {
        rows_remove(&sm->open_batches, batch->name.key);
        *(uint64_t *)vec_push(&sm->ended_batches, sizeof serial) = serial;
    }
}

void batches_release(struct queue_sm *sm)
{
    for (size_t i = 0; i < sm->ended_batches.len; i++) {
        const uint64_t *serial = vec_at(&sm->ended_batches, i, sizeof *serial);
        const struct batch_row *batch = rows_find(&sm->batches, *serial);
        if (batch != NULL && !(MUTANT("Q22_NEVER") && batch->failed > 1)) {
            struct partition *p = topic_part(topic_find(sm, batch->topic), (uint32_t)batch->partition);
            queue_snap_touch(sm, p);
            part_promote(sm, p, SLICE_NONE, batch->offset);
        }
    }
    vec_fini(&sm->ended_batches);
}

const struct batch_row *batch_at(const struct queue_sm *sm, const struct partition *p, uint64_t offset)
{
    const struct index_row *index = rows_find(job_table(p, JOB_BATCH_BY_OFFSET), offset);
    return index != NULL ? rows_find(&sm->batches, index->value) : NULL;
}

bool batch_holds(const struct queue_sm *sm, const struct partition *p, uint64_t offset)
{
    const struct batch_row *batch = batch_at(sm, p, offset);
    return batch != NULL && batch->ended < batch->size;
}

static void remove_batch(struct queue_sm *sm, struct partition *p, struct index_row index)
{
    const struct batch_row *batch = rows_find(&sm->batches, index.value);
    if (batch->ended < batch->size) {
        rows_remove(&sm->open_batches, batch->name.key);
    }
    rows_remove(&sm->batches, index.value);
    rows_remove(&p->jobs->tables[JOB_BATCH_BY_OFFSET], index.key);
}

bool batch_message_exists(const struct queue_sm *sm, const struct partition *p, uint64_t offset)
{
    list_each (it, &p->positions_all) {
        if (pend_find(CONTAINER_OF(it, struct position, all), offset) != NULL) {
            return true;
        }
    }
    return !queue_sm_deleted(sm, p->topic->id, p->number, offset);
}

void batches_settle(struct queue_sm *sm, struct partition *p, uint64_t from, uint64_t to)
{
    for (const struct index_row *at; (at = rows_from(job_table(p, JOB_BATCH_BY_OFFSET), from)) && at->key < to;) {
        from = at->key + 1;
        if (!batch_message_exists(sm, p, at->key)) {
            remove_batch(sm, p, *at);
        }
    }
}

void batches_remove_all(struct queue_sm *sm, struct partition *p)
{
    for (const struct index_row *at; (at = rows_from(job_table(p, JOB_BATCH_BY_OFFSET), 0)) != NULL;) {
        remove_batch(sm, p, *at);
    }
}

bool batches_would_split(const struct queue_sm *sm, uint32_t (*place)(void *arg, slice_t topic), void *arg)
{
    list_each (it, &sm->jobs) {
        const struct partition *p = CONTAINER_OF(it, struct part_jobs, link)->part;
        rows_each (struct request_run, run, job_table(p, JOB_REQUESTS)) {
            const struct batch_row *batch = rows_find(&sm->batches, run->batch);
            if (batch != NULL &&
                place(arg, topic_name(p->topic)) != place(arg, topic_name(topic_find(sm, batch->topic)))) {
                return true;
            }
        }
    }
    return false;
}
