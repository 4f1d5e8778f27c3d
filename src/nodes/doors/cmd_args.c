/* Arguments of commands: numbers, modes, names; each refusal says what was given and what is accepted. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/door.h"

const struct version_limits *doors_limits(const struct node *n)
{
    return n->doors->use_engine ? version_limits(n->cluster_version) : &LIMITS_OF_VERSION_8;
}

bool arg_u64(struct call *c, slice_t s, const char *what, uint64_t min, uint64_t max, uint64_t *out)
{
    if (!digits_u64(s, out) || *out < min || *out > max) {
        call_error(c, "ERR", "%s must be a whole number between %llu and %llu", what, (unsigned long long)min, (unsigned long long)max);
        return false;
    }
    return true;
}

bool arg_u32(struct call *c, slice_t s, const char *what, uint32_t min, uint32_t max, uint32_t *out)
{
    uint64_t value = 0;
    bool ok = arg_u64(c, s, what, min, max, &value);
    *out = (uint32_t)value;
    return ok;
}

bool arg_unknown(struct call *c, slice_t word)
{
    call_error(c, "ERR", "syntax error: unknown option '%.*s'", shown_length(word), (const char *)word.ptr);
    return false;
}

bool arg_name(struct call *c, slice_t s, const char *what, size_t max)
{
    if (s.len == 0 || s.len > max) {
        size_t before = c->script != NULL ? 0 : name_db_prefix_len(c->conn, s);
        call_error(c, s.len == 0 || c->script != NULL ? "ERR" : "LIMIT", "%s must have between 1 and %zu bytes, not %zu", what, max - before, s.len - before);
        return false;
    }
    return true;
}

/* At cluster version 8, the layouts that have no engine have always refused with NOSERVICE. */
void engine_refuse_unavailable(struct call *c)
{
    bool is_temporary = engine_first_version(c->n) == FEATURE_ENGINE || bootstrap_will_raise_version(c->n);
    call_error(c, is_temporary ? "LOADING" : "NOSERVICE", "%s", engine_unavailable_text(c->n));
}

bool arg_needs_version(struct call *c, const char *what, uint32_t version)
{
    if (c->script != NULL) {
        return true; /* The engine's version is newer than any that a command asks for. */
    }
    if (c->n->cluster_version < version) {
        call_error(c, "LOADING",
                   "%s needs version %u of the cluster, which has %u: retry if it was started just now, else upgrade "
                   "every node and send CLUSTER.UPGRADE",
                   what, version, c->n->cluster_version);
    }
    return c->n->cluster_version >= version;
}
