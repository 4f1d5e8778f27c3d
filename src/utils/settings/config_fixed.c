/* Handles the settings that are fixed when a cluster is created. Members store and exchange them as NAME=value
 * lines. */
#include "utils/config_internal.h"

#include "utils/mutant.h"

static const enum setting FIXED[] = {SETTING_GROUPS,      SETTING_CONSENSUS_TYPE,     SETTING_VIRTUAL_NODES,
                                     SETTING_CACHE_LEASE, SETTING_CACHE_WRITE_POLICY, SETTING_KEYSPACE,
                                     SETTING_STREAMS_WITH};
/* The last two are only read here. The node stores them, because the members agree on their values. */
enum { FIXED_COUNT = sizeof FIXED / sizeof FIXED[0], WRITTEN_COUNT = FIXED_COUNT - 2 };

void config_fixed_lines(const struct config *c, struct buf *out)
{
    for (uint32_t i = 0; i < WRITTEN_COUNT; i++) {
        const struct setting_info *info = &setting_table[FIXED[i]];
        if (info->type == SETTING_TYPE_CHOICE) {
            buf_printf(out, "%s=%s\n", info->name, config_text(c, FIXED[i]));
        } else {
            buf_printf(out, "%s=%llu\n", info->name, (unsigned long long)config_number(c, FIXED[i]));
        }
    }
}

void config_typed_lines(const struct config *c, struct buf *out)
{
    for (uint32_t i = 0; i < WRITTEN_COUNT; i++) {
        slice_t typed = buf_slice(&c->values[FIXED[i]].typed);
        if (typed.len > 0) {
            buf_printf(out, "%s=%.*s\n", setting_table[FIXED[i]].name, (int)typed.len, (const char *)typed.ptr);
        }
    }
}

/* Returns true if the operator chose a value for the setting. GROUPS=0 does not count, because it means "automatic". */
static bool was_chosen(const struct config *c, enum setting s)
{
    const struct setting_value *v = &c->values[s];
    return config_is_set(c, s) && !(s == SETTING_GROUPS && slice_eq(buf_slice(&v->text), SLICE_LIT("0")));
}

/* Sets `s` to the value with which the cluster was created. Returns false with an error if that value is unknown to
 * this release, or if the operator chose a different one. */
static bool adopt_setting(struct config *c, enum setting s, slice_t text, struct buf *error)
{
    struct setting_value given = {0}, *v = &c->values[s];
    if (!setting_parse(&setting_table[s], text, &given)) {
        buf_printf(error, "the cluster was created with a %s that this release does not support: start a newer one",
                   setting_table[s].name);
        return false;
    }
    if (MUTANT("F3")) {
        return true;
    }
    if (was_chosen(c, s) && given.number != v->number) {
        buf_printf(error, "%s=%s is set, but the cluster was created with %.*s, which cannot be changed: unset it",
                   setting_table[s].name, config_text(c, s), (int)text.len, (const char *)text.ptr);
        return false;
    }
    v->number = given.number;
    buf_clear(&v->text);
    buf_append_slice(&v->text, text);
    buf_put_u8(&v->text, 0);
    v->text.len--;
    return true;
}

bool config_adopt_fixed(struct config *c, slice_t lines, struct buf *error)
{
    slice_t line;
    while (config_next(&lines, '\n', &line)) {
        for (uint32_t i = 0; i < FIXED_COUNT; i++) {
            size_t len = strlen(setting_table[FIXED[i]].name);
            if (line.len > len && line.ptr[len] == '=' && memcmp(line.ptr, setting_table[FIXED[i]].name, len) == 0 &&
                !adopt_setting(c, FIXED[i], slice_of(line.ptr + len + 1, line.len - len - 1), error)) {
                return false;
            }
        }
    }
    return true;
}
