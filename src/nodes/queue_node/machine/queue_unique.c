/* Implements queue_unique.h. */
#include "nodes/queue_node/machine/queue_unique.h"

static bool still_waits(const struct queue_sm *sm, const struct partition *p, uint64_t offset)
{
    list_each (it, &p->positions_all) {
        if (!position_has_unfinished(CONTAINER_OF(it, struct position, all), offset)) {
            return false;
        }
    }
    return !queue_sm_deleted(sm, p->topic->id, p->number, offset);
}

bool unique_find(const struct queue_sm *sm, const struct partition *p, struct name_digest name, uint64_t *offset)
{
    const struct index_row *index = rows_find(job_table(p, JOB_UNIQUE_BY_KEY), name.key);
    const struct unique_row *row = index != NULL ? rows_find(job_table(p, JOB_UNIQUES), index->value) : NULL;
    if (row == NULL || row->name.check != name.check || !still_waits(sm, p, row->offset)) {
        return false;
    }
    *offset = row->offset;
    return true;
}

void unique_add(struct queue_sm *sm, struct partition *p, struct name_digest name, uint64_t offset)
{
    struct row_table *by_key = job_table_for_change(sm, p, JOB_UNIQUE_BY_KEY);
    const struct index_row *former = rows_find(by_key, name.key);
    if (former != NULL) {
        unique_remove(p, former->value);
    }
    rows_add(by_key, &(struct index_row){name.key, offset});
    rows_add(&p->jobs->tables[JOB_UNIQUES], &(struct unique_row){offset, name});
}

void unique_remove(struct partition *p, uint64_t offset)
{
    const struct unique_row *row = rows_find(job_table(p, JOB_UNIQUES), offset);
    if (row != NULL) {
        rows_remove(&p->jobs->tables[JOB_UNIQUE_BY_KEY], row->name.key);
        rows_remove(&p->jobs->tables[JOB_UNIQUES], offset);
    }
}

void uniques_settle(const struct queue_sm *sm, struct partition *p, uint64_t from, uint64_t to)
{
    for (const struct unique_row *row; (row = rows_from(job_table(p, JOB_UNIQUES), from)) && row->offset < to;) {
        from = row->offset + 1;
        if (!still_waits(sm, p, row->offset)) {
            unique_remove(p, row->offset);
        }
    }
}
