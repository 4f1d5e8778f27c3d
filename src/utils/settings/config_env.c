/* Reads settings from the environment. A setting NAME may also be given as SYNAXIS_NAME, which takes precedence.
 *
 * Not every SYNAXIS_ variable is a setting: Kubernetes and Docker set some for services named "synaxis", the
 * command-line client has its own, and a whole deployment may share one environment file. An unknown variable therefore
 * prevents start-up only if it looks like a misspelt setting. */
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

/* Returns true if a SYNAXIS_ variable is known to be meant for other software. `variable` is NAME=value without the
 * prefix. */
static bool is_for_other_software(slice_t variable)
{
    static const char *const others[] = {
        /* The command line tool reads these, or `lock run` passes them to its child process. */
        "NODES=*",
        "PASSWORD=*",
        "TOKEN=*",
        "LOCK_ID=*",
        "RESOURCE=*",
        "HELD_LOCKS=*",
        /* Kubernetes and Docker set these for a service or container whose name begins with "synaxis". */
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
    if (!is_for_other_software(variable) && setting_nearest(name, &nearest)) {
        return config_refuse_name(l, name, prefix, where);
    }
    struct buf *ignored = &l->c->ignored;
    buf_append_str(ignored, ignored->len > 0 ? ", " : "");
    buf_append_str(ignored, prefix);
    log_escape_text(ignored, name);
    return true;
}

/* Returns true if a port setting holds a URL. Such a variable is not meant for this program: Kubernetes and Docker set
 * RESP_PORT=tcp://10.96.0.10:7379, for example, if there is a service named "resp". */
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

/* Returns true if the setting is also given with the SYNAXIS_ prefix. The plain variable is then not even parsed,
 * because a name such as LOG_LEVEL may belong to another program that uses other values. */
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
    /* Surrounding quotes are removed, because `docker run --env-file` leaves them in the value. Secrets and paths keep
     * theirs, which may be part of the value. */
    enum setting_type type = setting_table[s].type;
    slice_t plain = type == SETTING_TYPE_SECRET || type == SETTING_TYPE_PATH ? value : config_unquoted(value);
    return (!prefixed && is_overridden(l, s)) || config_set(l, s, plain, FROM_ENVIRONMENT, "environment");
}

/* Removes trailing line breaks and surrounding blanks. A Kubernetes secret that was made with `echo` ends in a
 * newline. */
static slice_t without_newline(slice_t value)
{
    while (value.len > 0 && (value.ptr[value.len - 1] == '\n' || value.ptr[value.len - 1] == '\r')) {
        value.len--;
    }
    return config_trim(value);
}

/* Loads one NAME=value. The environment is read in two passes, and the variable is skipped unless it belongs to this
 * one: `prefixed` selects those that begin with SYNAXIS_. Returns false on an error. */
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
    if (capitals && config_is_removed(name)) {
        return config_check_removed(l, name, config_unquoted(value), FROM_ENVIRONMENT, "environment");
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
