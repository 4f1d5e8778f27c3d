/* Implements draining.h. */
#include "nodes/legacy/replay/allowances/draining.h"

#include "lua/script_calls.h"
#include "nodes/replicated/engine/space_need.h"
#include "utils/glob.h"

enum context { ALONE, IN_TRANSACTION, IN_SCRIPT };
enum { LIBRARY_KEY_BYTES = 1024 };

/* Only their names distinguish these writes of job libraries from those of producers. */
static const struct library_write {
    const char *command, *key_pattern;
    enum context context;
    enum drain_class class;
    uint32_t at; /* If this is not 0, that argument must contain `text`. */
    const char *text;
} LIBRARY_WRITES[] = {
    /* Celery records a popped task, or puts one back. Its worker exits without the mutex or its bindings. */
    {"HSET", "*", IN_TRANSACTION, DRAIN_ESSENTIAL, 3, "\"delivery_tag\""},
    {"LPUSH", "*", IN_TRANSACTION, DRAIN_ESSENTIAL, 2, "\"redelivered\""},
    {"RPUSH", "*", IN_TRANSACTION, DRAIN_ESSENTIAL, 2, "\"redelivered\""},
    {"SET", "*unacked_mutex*", ALONE, DRAIN_ESSENTIAL, 0, NULL},
    {"DEL", "*unacked_mutex*", IN_SCRIPT, DRAIN_ESSENTIAL, 0, NULL},
    {"SADD", "*_kombu.binding.*", ALONE, DRAIN_ESSENTIAL, 0, NULL},
    {"LPUSH", "*.reply.*.pidbox*", ALONE, DRAIN_UPKEEP, 0, NULL},
    {"SET", "*celery-task-meta-*", IN_TRANSACTION, DRAIN_WORK, 0, NULL},
    {"SETEX", "*celery-task-meta-*", IN_TRANSACTION, DRAIN_WORK, 0, NULL},
    /* BullMQ looks for stalled jobs, cleans or pauses a queue, or updates a running job. */
    {"SET", "*:stalled-check", IN_SCRIPT, DRAIN_UPKEEP, 0, NULL},
    {"XADD", "*:events", IN_SCRIPT, DRAIN_UPKEEP, 4, "cleaned"},
    {"HSET", "*:meta", IN_SCRIPT, DRAIN_UPKEEP, 2, "paused"},
    {"HSET", "*:*:*", IN_SCRIPT, DRAIN_WORK, 2, "progress"},
    {"HSET", "*bull*:*:*", IN_SCRIPT, DRAIN_WORK, 2, "data"},
    {"RPUSH", "*bull*:logs", IN_SCRIPT, DRAIN_WORK, 0, NULL},
    /* Laravel only moves jobs between its keys, and stores no results. */
    {"LPOP", "*queues:*", IN_SCRIPT, DRAIN_UPKEEP, 0, NULL},
    {"ZREMRANGEBYRANK", "*queues:*", IN_SCRIPT, DRAIN_UPKEEP, 0, NULL},
};

bool command_moves_element(const struct command *cmd)
{
    static const char *const MOVES[] = {"LMOVE", "BLMOVE", "RPOPLPUSH", "BRPOPLPUSH", NULL};
    return command_is_among(cmd, MOVES);
}

/* Returns true if the command adds a short note to an existing key, as job queues do to take or mark a job. */
static bool command_is_bookkeeping(const struct command_context *c)
{
    static const char *const BOOKKEEPING[] = {"LSET", "HSET", "XADD", "ZADD", "RENAME", "RPOPLPUSH", "LMOVE", NULL};
    return command_is_among(c->cmd, BOOKKEEPING) && command_value_bytes(c) <= SHORT_VALUE_BYTES &&
           stored_item(c->run, c->argv[1]).exists;
}

/* Returns true if the unit is ZADD and HSET. That is how Celery records a job that it has popped, and would lose. */
static bool unit_records_popped_job(const struct unit *unit)
{
    struct reader steps = reader_of(unit->steps);
    struct step index, job;
    return step_next(&steps, &index) && index.kind == STEP_COMMAND && slice_ieq(index.few[0], "ZADD") &&
           step_next(&steps, &job) && job.kind == STEP_COMMAND && slice_ieq(job.few[0], "HSET") && reader_done(&steps);
}

static bool contains(slice_t text, const char *word)
{
    return text.len > 0 && memmem(text.ptr, text.len, word, strlen(word)) != NULL;
}

static enum drain_class classify(const struct command *cmd, const slice_t *argv, uint32_t argc, enum context context)
{
    for (size_t i = 0; i < sizeof LIBRARY_WRITES / sizeof *LIBRARY_WRITES; i++) {
        const struct library_write *w = &LIBRARY_WRITES[i];
        if (w->context == context && strcmp(w->command, cmd->name) == 0 && argv[1].len <= LIBRARY_KEY_BYTES &&
            glob_match(slice_str(w->key_pattern), argv[1]) &&
            (w->at == 0 || (w->at < argc && contains(argv[w->at], w->text)))) {
            return w->class;
        }
    }
    return command_moves_element(cmd) && database_of(argv[1]) == database_of(argv[2]) ? DRAIN_WORK : DRAIN_NONE;
}

enum drain_class drain_class_of_command(const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    return classify(cmd, argv, argc, ALONE);
}

static struct cache_item first_key(const struct command_context *c)
{
    return stored_item(c->run, c->argv[1]);
}

/* Returns true if a script's first write deletes or marks a job, or pauses a queue. A worker instead deletes its lock,
 * which is a string, or goes on to take a job. */
static bool begins_cleanup(const struct command_context *c, slice_t script)
{
    static const char *const FIRST_WRITES[] = {"DEL", "UNLINK", "ZREM", "LREM", NULL};
    static const char *const MARKS[] = {"LSET", "RENAME", NULL};
    struct cache_item item = {0};
    if (command_is_among(c->cmd, FIRST_WRITES) || (command_is_among(c->cmd, MARKS) && command_is_bookkeeping(c))) {
        item = first_key(c);
    }
    return item.exists && item.type != 0 && !contains(script, "RPOPLPUSH");
}

struct call_survey {
    const struct execution *run;
    const struct command *first; /* the command of the script's first write, if that renews or consumes */
    bool (*may_grow)(const struct command *);
    bool has_first, repeats_first, stores, has_other_writes;
};

static void survey_call(void *arg, slice_t name, bool may_repeat)
{
    struct call_survey *survey = arg;
    const struct command *cmd = execution_find_command(survey->run, name);
    if (cmd == NULL) {
        return;
    }
    if (!survey->may_grow(cmd)) {
        survey->has_other_writes |= (cmd->flags & CMD_WRITE) != 0;
    } else if (cmd == survey->first) {
        survey->repeats_first |= may_repeat || survey->has_first;
        survey->has_first = true;
    } else {
        survey->stores = true;
    }
}

/* Returns true if a script first deletes a key with a TTL, and could store data only in calls that cannot be listed. */
static bool seems_to_release(const struct command_context *c, slice_t script)
{
    static const char *const DELETIONS[] = {"DEL", "UNLINK", NULL};
    struct call_survey survey = {.run = c->run, .may_grow = command_may_grow_keys};
    struct cache_item lock = command_is_among(c->cmd, DELETIONS) ? first_key(c) : (struct cache_item){0};
    return lock.exists && lock.expire_ms != 0 && !script_list_calls(script, survey_call, &survey) && !survey.stores;
}

static bool looks_up_member(slice_t script)
{
    return contains(script, "ZSCORE") || contains(script, "zscore");
}

/* A semaphore removes its expired holders before it looks up the one to renew. */
static bool renews_semaphore(const struct command_context *c, slice_t script)
{
    return strcmp(c->cmd->name, "ZREMRANGEBYSCORE") == 0 && first_key(c).exists && looks_up_member(script);
}

enum drain_class drain_class_of_script(const struct command_context *c, slice_t script)
{
    if (c->run->env.version < FEATURE_TENANTS) {
        return DRAIN_NONE;
    }
    enum drain_class class = classify(c->cmd, c->argv, c->argc, IN_SCRIPT);
    if (class != DRAIN_NONE) {
        return class;
    }
    if (command_space_need(c->run, c->cmd, c->argv, c->argc) == SPACE_RENEWS || begins_cleanup(c, script) ||
        seems_to_release(c, script) || renews_semaphore(c, script)) {
        return DRAIN_UPKEEP;
    }
    /* Semaphores and job schedulers look up their member, and then give it a later score. */
    bool renews_member = strcmp(c->cmd->name, "ZADD") == 0 && command_is_bookkeeping(c) && looks_up_member(script);
    return renews_member ? DRAIN_WORK : DRAIN_NONE;
}

/* BullMQ renews many locks in one loop. It compares each token first, so that every SET is a renewal. */
static bool renews_bullmq_locks(const struct command_context *c, slice_t script)
{
    return contains(c->argv[1], ":lock") && contains(script, "rcall(\"SREM\", stalledKey, jobId)");
}

bool script_may_store(const struct command_context *c, slice_t script, bool (*may_grow)(const struct command *))
{
    bool drains = command_space_need(c->run, c->cmd, c->argv, c->argc) >= SPACE_RENEWS;
    struct call_survey survey = {.run = c->run, .first = drains ? c->cmd : NULL, .may_grow = may_grow};
    /* A later SET may turn out to store data. Refusing it is harmless only if all earlier writes were renewals. */
    return !script_list_calls(script, survey_call, &survey) || survey.stores ||
           (survey.repeats_first && survey.has_other_writes && !renews_bullmq_locks(c, script));
}

enum drain_class drain_class_of_transaction(const struct execution *x)
{
    enum drain_class lowest = DRAIN_ESSENTIAL;
    bool stores = false;
    struct reader steps = reader_of(x->current.unit->steps);
    struct step s;
    if (unit_records_popped_job(x->current.unit)) {
        step_next(&steps, &s); /* Its HSET decides. */
    }
    while (lowest != DRAIN_NONE && step_next(&steps, &s)) {
        const struct command *cmd = s.kind == STEP_COMMAND ? execution_find_command(x, s.few[0]) : NULL;
        if (cmd != NULL && cmd->flags & CMD_WRITE && !(cmd->traits & (TRAIT_FREES | TRAIT_EXPIRY_ONLY)) &&
            strcmp(cmd->group, "pubsub") != 0) {
            enum drain_class class = classify(cmd, s.few, s.argc, IN_TRANSACTION);
            lowest = class < lowest ? class : lowest;
            stores = true;
        }
    }
    return stores ? lowest : DRAIN_NONE;
}

bool drain_admits(struct execution *x, enum tenant_resource resource, uint32_t database, enum drain_class class,
                  uint64_t bytes)
{
    if (class == DRAIN_NONE || x->env.version < FEATURE_TENANTS) {
        return false;
    }
    /* The disk's first allowance includes messages, which only the nodes can measure. */
    if (resource == RESOURCE_DISK && x->env.levels->disk[database] < LEVEL_EXHAUSTED) {
        return true;
    }
    x->current.needs_log = true;
    return in_entry(x) && cache_sm_use_allowance(writer_of(x)->keys, resource, database, class, bytes);
}
