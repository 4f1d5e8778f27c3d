/* Runs the read-modify-write cycle of a change to the user table (acl_update.h). The three steps appear below in
 * reverse order. Requests and worker jobs refer to an update by its ID, so they never hold a pointer to a freed one. */
#include "nodes/access/acl_update.h"

#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { TRIES_MAX = 32 };

struct acl_update *acl_update_new(struct node *n, acl_update_done_fn done)
{
    struct access_node *state = access_node(n);
    struct acl_update *update = xcalloc(1, sizeof *update);
    update->id = ++state->last_update_id;
    update->done = done;
    update->change.catalogue = state->catalogue;
    node_entropy(n, update->change.entropy, sizeof update->change.entropy);
    list_push_back(&state->updates, &update->link);
    return update;
}

struct acl_update *acl_update_for_saved_file(struct node *n, slice_t text, acl_update_done_fn done)
{
    struct acl_update *update = acl_update_new(n, done);
    update->change.kind = CHANGE_SAVED;
    buf_put_bytes(&update->change.args, text);
    struct buf row = {0};
    access_put_own_row_name(n, &row);
    buf_put_bytes(&update->change.args, buf_slice(&row));
    buf_fini(&row);
    return update;
}

static struct acl_update *find_update(const struct node *n, uint64_t id)
{
    list_each (it, &access_node(n)->updates) {
        struct acl_update *update = CONTAINER_OF(it, struct acl_update, link);
        if (update->id == id) {
            return update;
        }
    }
    return NULL;
}

bool acl_update_pending_for(const struct node *n, conn_id_t conn)
{
    list_each (it, &access_node(n)->updates) {
        if (CONTAINER_OF(it, struct acl_update, link)->conn == conn) {
            return true;
        }
    }
    return false;
}

static void free_update(struct acl_update *update)
{
    list_remove(&update->link);
    access_change_fini(&update->change);
    buf_fini(&update->audit_user);
    buf_fini(&update->audit_text);
    free(update);
}

/* Reports the result to the update's caller, and frees the update. */
static void finish(struct node *n, struct acl_update *update, slice_t error)
{
    update->done(n, update, error);
    free_update(update);
}

static void fail(struct node *n, struct acl_update *update, const char *error_word, slice_t text)
{
    struct buf b = {0};
    buf_printf(&b, "-%s ", error_word);
    buf_append_slice(&b, text);
    buf_append_str(&b, "\r\n");
    finish(n, update, buf_slice(&b));
    buf_fini(&b);
}

/* --- Step 3: propose the change */

static void on_written(struct node *n, struct request *r, struct reply a)
{
    struct acl_update *update = find_update(n, r->arg);
    if (update == NULL) {
        return;
    }
    if (a.kind != REPLY_RESULT || a.bytes.ptr[0] == '-') { /* The state machine's result may be a LIMIT error. */
        finish(n, update, a.bytes);
    } else if (slice_eq(a.bytes, SLICE_LIT(":1\r\n"))) {
        update->until_ms = n->now_ms + n->opt.request_timeout_ms;
    } else if (update->tries == TRIES_MAX) {
        fail(n, update, "BUSY",
             SLICE_LIT("concurrent ACL changes kept conflicting with this one; nothing was changed, retry"));
    } else {
        access_change_reset(&update->change);
        acl_update_start(n, update);
    }
}

static void write_change(struct node *n, struct acl_update *update)
{
    struct request *r = request_new(n, 0, REQUEST_WRITE, false, on_written);
    r->arg = update->id;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    access_op_encode(request_id_of(n, r), update->change.table.version, &update->change.puts, &update->change.drops,
                     &r->payload);
    request_submit(n, r);
}

/* --- Step 2: compute the change */

static void on_computed(struct node *n, struct acl_update *update)
{
    const struct access_change *x = &update->change;
    if (x->error.len > 0) {
        fail(n, update, "ERR", buf_slice(&x->error));
    } else if (x->puts.n + x->drops.n == 0) {
        finish(n, update, SLICE_NONE);
    } else {
        write_change(n, update);
    }
}

/* The job of a worker thread. It owns the change, because the update may be freed before the job finishes. */
struct compute_job {
    uint64_t update_id;
    struct access_change change;
};

static void work(void *what)
{
    access_change_compute(&((struct compute_job *)what)->change);
}

static void on_worked(struct node *n, void *what)
{
    struct compute_job *w = what;
    struct acl_update *update = find_update(n, w->update_id);
    if (update != NULL) {
        update->change = w->change;
        w->change = (struct access_change){0};
        on_computed(n, update);
    }
}

static void discard(void *what)
{
    access_change_fini(&((struct compute_job *)what)->change);
    free(what);
}

static void compute_change(struct node *n, struct acl_update *update)
{
    update->change.records_files = n->cluster_version >= FEATURE_REVOKED_PASSWORDS;
    update->change.has_requirepass = n->opt.requirepass[0] != '\0';
    if (access_change_is_fast(&update->change)) {
        access_change_compute(&update->change);
        on_computed(n, update);
        return;
    }
    struct compute_job *w = xmalloc(sizeof *w);
    *w = (struct compute_job){update->id, update->change};
    update->change = (struct access_change){0};
    node_work(n, &(struct node_work){work, on_worked, discard}, w);
}

/* --- Step 1: read the table */

static void on_read(struct node *n, struct request *r, struct reply a)
{
    struct acl_update *update = find_update(n, r->arg);
    if (update == NULL) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    if (a.kind != REPLY_RESULT) {
        finish(n, update, a.bytes);
    } else if (!access_table_decode(&update->change.table, &in)) {
        fail(
            n, update, "ERR",
            SLICE_LIT(
                "cannot decode the leader's user table; check with CLUSTER.NODES that all nodes run the same version"));
    } else if (update->read_only) {
        struct access_table *t = &update->change.table;
        for (uint32_t i = t->n; i-- > 0;) {
            if (access_has_blanks(buf_slice(&t->rows[i].name))) { /* The row records a file, and is no user. */
                access_table_put(t, buf_slice(&t->rows[i].name), SLICE_NONE);
            }
        }
        finish(n, update, SLICE_NONE);
    } else {
        compute_change(n, update);
    }
}

void acl_update_start(struct node *n, struct acl_update *update)
{
    update->tries++;
    struct request *r = request_new(n, 0, REQUEST_READ, false, on_read);
    r->arg = update->id;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    buf_put_u8(&r->payload, ACCESS_READ);
    request_submit(n, r);
}

void acl_updates_poll(struct node *n)
{
    list_each_safe (it, &access_node(n)->updates) {
        struct acl_update *update = CONTAINER_OF(it, struct acl_update, link);
        if (update->until_ms != 0 && (access_node(n)->version > update->change.table.version ||
                                      n->now_ms >= busy_extended_ms(n, update->until_ms, n->opt.request_timeout_ms))) {
            finish(n, update, SLICE_NONE);
        }
    }
}

void acl_updates_free(struct node *n)
{
    list_each_safe (it, &access_node(n)->updates) {
        free_update(CONTAINER_OF(it, struct acl_update, link));
    }
}
