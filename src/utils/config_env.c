/* Settings from the environment: SYNAXIS_NAME, or else NAME.
 *
 * Others write there too: Kubernetes and Docker for each service that is named like us, the command line tool, a file
 * that a whole deployment shares. So only a name that is nearly one of ours stops the start. */
#include "utils/config_internal.h"

#include "utils/glob.h"
#include "utils/log.h"

#include <stdio.h>

static const char prefix[] = "SYNAXIS_";
enum { PREFIX_LEN = sizeof prefix - 1 };

const char *config_variable(const struct loading *l, const char *name)
{
    size_t n = strlen(name);
    for (char *const *e = l->in->env; e != NULL && *e != NULL; e++) {
        if (strncmp(*e, name, n) == 0 && (*e)[n] == '=') {
            return *e + n + 1;
        }
    }
    return NULL;
}

/* Variables with our prefix that are known to be meant for others, as patterns of NAME=value. */
static bool is_known_other(slice_t variable)
{
    static const char *const others[] = {
        /* what the command line tool reads, and what `lock run` hands to its command */
        "NODES=*",
        "PASSWORD=*",
        "TOKEN=*",
        "LOCK_ID=*",
        "RESOURCE=*",
        /* what Kubernetes and Docker set for a service or container whose name begins with synaxis */
        "*SERVICE_HOST=*",
        "*SERVICE_PORT=*",
        "*SERVICE_PORT_*=*",
        "*PORT=???://*",
        "*PORT_[0-9]*=*",
        "*NAME=/*/*",
        "*ENV_*=*",
    };
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        if (glob_match(slice_str(others[i]), variable)) {
            return true;
        }
    }
    return false;
}

bool config_ignore_variable(struct loading *l, slice_t variable, const char *where)
{
    const uint8_t *equals = memchr(variable.ptr, '=', variable.len);
    slice_t name = slice_of(variable.ptr, equals != NULL ? (size_t)(equals - variable.ptr) : variable.len);
    enum setting nearest;
    if (config_same_name(name, "CONFIG")) {
        return true;
    }
    if (!is_known_other(variable) && setting_nearest(name, &nearest)) {
        return config_refuse_name(l, name, prefix, where);
    }
    struct buf *ignored = &l->c->ignored;
    buf_append_str(ignored, ignored->len > 0 ? ", " : "");
    buf_append_str(ignored, prefix);
    log_escape_text(ignored, name);
    return true;
}

/* RESP_PORT=tcp://10.96.0.10:7379 is how Kubernetes and Docker tell everyone of a service named resp. */
static bool is_service_address(enum setting s, slice_t value)
{
    return setting_table[s].type == SETTING_TYPE_PORT && glob_match(SLICE_LIT("???://*"), value);
}

static void warn_of_address(struct loading *l, enum setting s, slice_t value)
{
    buf_printf(&l->c->warnings, "%s=", setting_table[s].name);
    log_escape_text(&l->c->warnings, value);
    buf_append_str(&l->c->warnings, " (environment) is the address of a service, not a port to listen on: ignored\n");
}

static bool is_spelt_in_capitals(slice_t name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.ptr[i] == '-' || (name.ptr[i] >= 'a' && name.ptr[i] <= 'z')) {
            return false;
        }
    }
    return true;
}

/* LOG_LEVEL may be another program's, with other words; who has this trouble sets SYNAXIS_LOG_LEVEL. */
static bool is_overridden(struct loading *l, enum setting s)
{
    char name[64];
    snprintf(name, sizeof name, "%s%s", prefix, setting_table[s].name);
    const char *value = config_variable(l, name);
    return value != NULL && config_trim(slice_str(value)).len > 0 &&
           !is_service_address(s, config_trim(slice_str(value)));
}

static bool load_setting(struct loading *l, enum setting s, slice_t value, bool prefixed)
{
    if (is_service_address(s, value)) {
        warn_of_address(l, s, value);
        return true;
    }
    enum setting_type type = setting_table[s].type;
    slice_t plain = type == SETTING_TYPE_SECRET || type == SETTING_TYPE_PATH
                        ? value
                        : config_unquoted(value); /* docker run --env-file leaves quotes */
    return (!prefixed && is_overridden(l, s)) || config_set(l, s, plain, FROM_ENVIRONMENT, "environment");
}

/* What Kubernetes makes of a secret that came from `echo`. */
static slice_t without_newline(slice_t value)
{
    while (value.len > 0 && (value.ptr[value.len - 1] == '\n' || value.ptr[value.len - 1] == '\r')) {
        value.len--;
    }
    return config_trim(value);
}

static bool load_variable(struct loading *l, const char *variable, bool prefixed)
{
    const char *equals = strchr(variable, '=');
    enum setting s;
    if (equals == NULL || (strncmp(variable, prefix, PREFIX_LEN) == 0) != prefixed) {
        return true;
    }
    const char *start = prefixed ? variable + PREFIX_LEN : variable;
    slice_t name = slice_of(start, (size_t)(equals - start)), value = without_newline(slice_str(equals + 1));
    bool capitals = is_spelt_in_capitals(name);
    if (capitals && setting_find(name, &s)) {
        return load_setting(l, s, value, prefixed);
    }
    if (capitals && setting_find_file(name, &s)) {
        return equals[1] == '\0' || config_set_from_file(l, s, slice_str(equals + 1), FROM_ENVIRONMENT, "environment");
    }
    return !prefixed || config_ignore_variable(l, slice_str(start), "environment");
}

void config_load_environment(struct loading *l)
{
    for (int prefixed = 0; prefixed < 2; prefixed++) {
        l->prefixed = prefixed;
        for (char *const *e = l->in->env; e != NULL && *e != NULL; e++) {
            if (!load_variable(l, *e, prefixed)) {
                config_end_fault(l->error);
            }
        }
    }
    l->prefixed = false;
}
