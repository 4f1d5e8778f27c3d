/* Arguments of commands: numbers, modes, names; each refusal says what was given and what is accepted. */
#include "nodes/doors/door.h"

const struct version_limits *doors_limits(const struct node *n)
{
    return version_limits(n->cluster_version > CLUSTER_VERSION_FLOOR ? n->cluster_version : CLUSTER_VERSION_FLOOR);
}

struct parser call_parser(const struct call *c)
{
    return (struct parser){c->argv, c->argc, c->reply, c->n->cluster_version, .hides_prefix = c->conn != NULL && c->conn->db != 0};
}

bool arg_u64(struct call *c, slice_t s, const char *what, uint64_t min, uint64_t max, uint64_t *out)
{
    return parser_u64(&(struct parser){.reply = c->reply}, s, what, min, max, out);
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
    return parser_refuse_option(&(struct parser){.reply = c->reply}, word);
}

bool arg_name(struct call *c, slice_t s, const char *what, size_t max)
{
    struct parser p = call_parser(c);
    return parser_name(&p, s, what, max);
}

bool arg_needs_version(struct call *c, const char *what, uint32_t version)
{
    struct parser p = call_parser(c);
    return parser_needs_version(&p, what, version);
}
