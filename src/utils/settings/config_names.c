/* Looks up settings by name, ignoring case and treating - as _, and finds the setting that a misspelt name is closest
 * to. */
#include "utils/config_internal.h"

#include "utils/log.h"
#include "utils/settings/redis_conf.h"
#include "utils/text/text.h"

bool config_same_name(slice_t a, const char *name)
{
    if (a.len != strlen(name)) {
        return false;
    }
    for (size_t i = 0; i < a.len; i++) {
        if (text_fold(a.ptr[i]) != (uint8_t)name[i]) {
            return false;
        }
    }
    return true;
}

bool setting_find(slice_t name, enum setting *out)
{
    for (int i = 0; i < SETTING_COUNT; i++) {
        if (config_same_name(name, setting_table[i].name)) {
            *out = (enum setting)i;
            return true;
        }
    }
    return false;
}

static slice_t strip_file_suffix(slice_t name)
{
    static const size_t suffix = sizeof "_FILE" - 1;
    bool has = name.len > suffix && config_same_name(slice_of(name.ptr + name.len - suffix, suffix), "_FILE");
    return has ? slice_of(name.ptr, name.len - suffix) : name;
}

bool setting_find_file(slice_t name, enum setting *out)
{
    slice_t secret = strip_file_suffix(name);
    return secret.len < name.len && setting_find(secret, out) && setting_table[*out].type == SETTING_TYPE_SECRET;
}

static slice_t truncate_name(slice_t name)
{
    return slice_of(name.ptr, name.len < 128 ? name.len : 128);
}

bool setting_nearest(slice_t name, enum setting *out)
{
    uint32_t nearest = UINT32_MAX;
    name = strip_file_suffix(truncate_name(name));
    for (int i = 0; i < SETTING_COUNT; i++) {
        uint32_t d = text_distance(name, slice_str(setting_table[i].name));
        if (d < nearest) {
            nearest = d;
            *out = (enum setting)i;
        }
    }
    /* This tolerance matches ELECTION_TIMEOUT to ELECTION_TIMEOUT_MIN, but matches PORT and HOME to no setting. */
    return nearest <= 1 + name.len / 5;
}

bool config_refuse_name(struct loading *l, slice_t name, const char *prefix, const char *where)
{
    enum setting nearest;
    /* Text that is unlike a name may be a secret that slipped onto its own line, or that lacks its "=". */
    bool is_name = setting_nearest(name, &nearest) || redis_conf_is_directive(name) || prefix[0] != '\0';
    bool has_value = memchr(name.ptr, ' ', name.len) != NULL || memchr(name.ptr, ':', name.len) != NULL;
    buf_append_str(l->error, prefix);
    log_escape_text(l->error, is_name && !has_value ? truncate_name(name) : SLICE_LIT("***"));
    bool file = strip_file_suffix(name).len < name.len && setting_table[nearest].type == SETTING_TYPE_SECRET;
    buf_printf(l->error, " (%s) is not a known setting; the nearest is %s%s", where, setting_table[nearest].name,
               file ? "_FILE" : "");
    if (redis_conf_is_directive(name)) {
        buf_append_str(l->error, ". It is an option of Redis: " REDIS_CONF_ADVICE);
    }
    return false;
}
