/* Restrains the calls that resemble those which have recently reached the ceiling (ceiling.h).
 *
 * A call has four signatures, from the exact call to the script alone. A narrower one is refused sooner, so a client
 * that repeats one oversized call is stopped before the script's other callers are. A restraint never stops a script
 * that has written. */
#include "nodes/replicated/engine/ceiling.h"

#include "nodes/replicated/engine/engine_caches.h"
#include "nodes/replicated/engine/scripting.h"
#include "utils/hash.h"

enum { SAME_CALL, SAME_KEYS, SAME_ARGUMENTS, SAME_SCRIPT, SIGNATURES };

/* A record lasts for this many times WORK_CEILING, and at least for RESTRAINT_MS_MIN. That time doubles if calls
 * that were refused run away again soon after the record has expired. */
enum { RESTRAINT_CEILINGS = 6, RESTRAINT_MS_MIN = 2000, DOUBLINGS_MAX = 3 };

/* A runaway is assumed to block its replicas for this many times WORK_CEILING. */
enum { PAUSE_CEILINGS = 3 };

/* The number of runaways with a signature from which each restraint applies. */
static const struct {
    uint32_t trial, refuse;
} THRESHOLDS[SIGNATURES] = {
    [SAME_CALL] = {1, 2}, [SAME_KEYS] = {2, 3}, [SAME_ARGUMENTS] = {2, 3}, [SAME_SCRIPT] = {2, 4}};

static uint64_t restraint_ms(const struct ceiling_state *s)
{
    uint64_t ms = (uint64_t)ceiling_setting_or_default(s->chosen).work_ms * RESTRAINT_CEILINGS;
    return ms > RESTRAINT_MS_MIN ? ms : RESTRAINT_MS_MIN;
}

static uint64_t hash_all(uint64_t hash, const slice_t *items, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        hash = hash_bytes(hash, items[i]);
    }
    return hash;
}

static void sign(const struct script_call *call, uint64_t signatures[SIGNATURES])
{
    uint64_t script = signatures[SAME_SCRIPT] = hash_bytes(0, slice_str(call->sha));
    signatures[SAME_KEYS] = hash_all(script + SAME_KEYS, call->argv, call->n_keys);
    signatures[SAME_ARGUMENTS] =
        hash_all(script + SAME_ARGUMENTS, call->argv + call->n_keys, call->argc - call->n_keys);
    signatures[SAME_CALL] = hash_u64(signatures[SAME_KEYS]) ^ signatures[SAME_ARGUMENTS];
}

/* Returns the index of the signature's record, or else that of the record which expires first. */
static size_t find_record(const struct ceiling_state *s, uint64_t signature)
{
    size_t oldest = 0;
    for (size_t i = 0; i < RUNAWAY_RECORDS; i++) {
        if (s->runaways[i].signature == signature) {
            return i;
        }
        oldest = s->runaways[i].until_ms < s->runaways[oldest].until_ms ? i : oldest;
    }
    return oldest;
}

static uint32_t count_of(const struct ceiling_state *s, uint64_t signature, uint64_t now_ms)
{
    const struct runaway_record *record = &s->runaways[find_record(s, signature)];
    return record->signature == signature && now_ms < record->until_ms ? record->count : 0;
}

void runaways_add(struct ceiling_state *s, const struct script_call *call, uint64_t now_ms)
{
    uint64_t signatures[SIGNATURES];
    sign(call, signatures);
    for (size_t i = 0; i < SIGNATURES; i++) {
        struct runaway_record *record = &s->runaways[find_record(s, signatures[i])];
        uint32_t threshold = THRESHOLDS[i].refuse;
        uint64_t remembered_ms = record->until_ms + (record->count >= threshold ? restraint_ms(s) : 0);
        uint32_t count = record->signature == signatures[i] && now_ms < remembered_ms ? record->count + 1 : 1;
        count = count < threshold + DOUBLINGS_MAX ? count : threshold + DOUBLINGS_MAX;
        uint64_t until_ms = now_ms + (restraint_ms(s) << (count > threshold ? count - threshold : 0));
        *record = (struct runaway_record){signatures[i], until_ms, count};
        s->restrains_until_ms = until_ms > s->restrains_until_ms ? until_ms : s->restrains_until_ms;
    }
    ceiling_state_changed(s);
}

void runaways_allow_for_pause(struct ceiling_state *s, uint64_t now_ms)
{
    uint64_t pause_ms = (uint64_t)ceiling_setting_or_default(s->chosen).work_ms * PAUSE_CEILINGS;
    for (size_t i = 0; i < sizeof s->runaways / sizeof s->runaways[0]; i++) {
        s->runaways[i].until_ms += now_ms < s->runaways[i].until_ms ? pause_ms : 0;
    }
    s->restrains_until_ms += pause_ms;
    ceiling_state_changed(s);
}

enum restraint runaways_restraint(const struct ceiling_state *s, const struct script_call *call, uint64_t now_ms)
{
    uint64_t signatures[SIGNATURES];
    enum restraint restraint = RESTRAINT_NONE;
    sign(call, signatures);
    for (size_t i = 0; i < SIGNATURES; i++) {
        uint32_t count = count_of(s, signatures[i], now_ms);
        if (count >= THRESHOLDS[i].refuse) {
            return RESTRAINT_REFUSE;
        }
        restraint = count >= THRESHOLDS[i].trial ? RESTRAINT_TRIAL : restraint;
    }
    return restraint;
}

bool script_call_parse(const slice_t *argv, uint32_t argc, const char *sha, struct script_call *call)
{
    uint64_t n_keys;
    if (argc < 3 || !digits_u64(argv[2], &n_keys) || n_keys > argc - 3) {
        return false;
    }
    *call = (struct script_call){sha, argv + 3, (uint32_t)n_keys, argc - 3};
    return true;
}

bool runaways_refuse_unit(struct execution *x, struct buf *out)
{
    const struct ceiling_state *state = &x->env.engine->ceiling;
    struct reader steps = reader_of(x->current.unit->steps);
    bool refused = false, checks = state->rules.n_denied > 0 || runaways_exist(state, x->env.now_ms);
    for (struct step s; checks && !refused && step_next(&steps, &s);) {
        const struct command *cmd =
            s.kind == STEP_COMMAND && s.argc > 1 ? engine_caches_find_command(x->env.caches, s.few[0]) : NULL;
        if (cmd == NULL || !(cmd->traits & TRAIT_RUNS_SCRIPT)) {
            continue;
        }
        char sha[SCRIPT_SHA_BYTES + 1];
        struct step_arguments args;
        struct script_call call;
        step_arguments_init(&args, &s);
        if (cmd->exec == eval_command) {
            script_sha(args.argv[1], sha);
        }
        bool valid = (cmd->exec == eval_command || script_sha_parse(args.argv[1], sha)) &&
                     script_call_parse(args.argv, s.argc, sha, &call);
        if (valid && script_rules_find(&state->rules, sha) >= 0) {
            refused = true;
            resp_error(out, "NOPERM",
                       "an administrator has denied this script: nothing was done, see SCRIPT ALLOW. script: %s", sha);
        } else if (valid && runaways_exist(state, x->env.now_ms) &&
                   runaways_restraint(state, &call, x->env.now_ms) == RESTRAINT_REFUSE) {
            refused = true;
            runaways_put_error(sha, out);
        }
        step_arguments_fini(&args);
    }
    return refused;
}

void runaways_put_error(const char *sha, struct buf *out)
{
    resp_error(out, "BUSY",
               "similar calls of this script have recently reached WORK_CEILING or SCRIPT_MEMORY: nothing was done, "
               "retry later. script: %s",
               sha);
}
