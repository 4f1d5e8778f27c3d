/* Refuses the settings that no longer exist, and tells the operator to delete them. */
#include "utils/config_internal.h"

static const struct removed_setting {
    const char *name, *reason;
    bool is_common_name; /* Other programs use this name too, so the variable is ours only with the prefix SYNAXIS_. */
    const char *accurate_value; /* This value describes what every node does now, so it only causes a warning. */
} REMOVED[] = {
    {"MAX_RETRIES", "a node retries a request until REQUEST_TIMEOUT has passed", true, NULL},
    {"MIN_QUORUM", "it never changed the size of a quorum", false, NULL},
    /* The compose.yaml of 0.10.0 sets this to yes, and a rolling upgrade must work with that file. */
    {"STRICT_REDIS", "Redis' commands always fail as its drivers expect", false, "yes"},
};

static const struct removed_setting *find_removed(slice_t name)
{
    for (size_t i = 0; i < sizeof REMOVED / sizeof *REMOVED; i++) {
        if (config_same_name(name, REMOVED[i].name)) {
            return &REMOVED[i];
        }
    }
    return NULL;
}

bool config_is_removed(slice_t name)
{
    return find_removed(name) != NULL;
}

bool config_check_removed(struct loading *l, slice_t name, slice_t value, enum setting_source source, const char *where)
{
    const struct removed_setting *removed = find_removed(name);
    if (value.len == 0 || (removed->is_common_name && source == FROM_ENVIRONMENT && !l->prefixed)) {
        return true;
    }
    struct setting_info choice = {.type = SETTING_TYPE_CHOICE, .choices = removed->accurate_value};
    bool is_accurate = choice.choices != NULL && setting_parse(&choice, value, &(struct setting_value){0});
    buf_printf(is_accurate ? &l->c->warnings : l->error, "%s%s (%s) is no longer a setting, because %s: delete it%s",
               l->prefixed ? "SYNAXIS_" : "", removed->name, where, removed->reason, is_accurate ? "\n" : "");
    return is_accurate;
}
