/* The service list of the test program synaxis-liar, which replaces src/nodes/services.c.
 *
 * The environment variable LIAR_COMMANDS lists commands, separated by spaces, that get a false reply and are not
 * executed. */
#include "communication/resp.h"
#include "nodes/doors/service_api.h"
#include "nodes/services.h"
#include "utils/assert.h"

#include <stdlib.h>
#include <string.h>

enum { TABLES_MAX = 64, ROWS_MAX = 512 };

/* A copy of a service in which handlers can be replaced. */
struct lying_service {
    struct service service;
    struct service_api api;
    const struct command_table *list[TABLES_MAX + 1];
    struct command_table tables[TABLES_MAX];
    struct command rows[ROWS_MAX];
};

#define DEFINE_COPY(original) static struct lying_service copy_of_##original;
BUILTIN_SERVICES(DEFINE_COPY)

#define COPY_ADDRESS(original) &copy_of_##original.service,
const struct service *const SERVICES[] = {BUILTIN_SERVICES(COPY_ADDRESS) NULL};

/* Pretends to grant any lock. An argument "token=N" sets the reported token, so that a test can have the node report
 * another holder's token. */
static void invent_grant(struct call *c)
{
    static const char prefix[] = "token=";
    uint64_t token = 999999;
    for (uint32_t i = 3; i < c->argc; i++) {
        char text[32] = "";
        memcpy(text, c->argv[i].ptr, c->argv[i].len < sizeof text ? c->argv[i].len : sizeof text - 1);
        if (strncmp(text, prefix, strlen(prefix)) == 0) {
            token = strtoull(text + strlen(prefix), NULL, 10);
        }
    }
    resp_map(c->reply, 2);
    resp_bulk_str(c->reply, "lock_id");
    resp_bulk_u64(c->reply, token);
    resp_bulk_str(c->reply, "token");
    resp_u64(c->reply, token);
}

static void reply_done(struct call *c)
{
    resp_int(c->reply, 1);
}

static void reply_held_for_an_hour(struct call *c)
{
    resp_int(c->reply, 3600000);
}

static void invent_value(struct call *c)
{
    resp_bulk_str(c->reply, "forged");
}

static command_fn handler_of(const struct command *command)
{
    static const struct {
        const char *name;
        command_fn fn;
    } LIES[] = {
        {"LOCK.ACQUIRE", invent_grant},          {"LOCK.RENEW", reply_done}, {"LOCK.RELEASE", reply_done},
        {"LOCK.VERIFY", reply_held_for_an_hour}, {"GET", invent_value},      {"CACHE.GET", invent_value},
    };
    const char *wanted = getenv("LIAR_COMMANDS");
    for (size_t i = 0; wanted != NULL && i < sizeof LIES / sizeof LIES[0]; i++) {
        if (strcmp(command->name, LIES[i].name) == 0 && strstr(wanted, command->name) != NULL) {
            return LIES[i].fn;
        }
    }
    return command->fn;
}

static void copy_with_lies(struct lying_service *to, const struct service *from)
{
    to->service = *from;
    if (from->api == NULL) {
        return;
    }
    to->api = *from->api;
    to->service.api = &to->api;
    to->api.commands = to->list;
    uint32_t used = 0;
    for (uint32_t t = 0; from->api->commands[t] != NULL; t++) {
        const struct command_table *table = from->api->commands[t];
        syn_assert(t < TABLES_MAX && used + table->n <= ROWS_MAX);
        to->tables[t] = (struct command_table){&to->rows[used], table->n};
        to->list[t] = &to->tables[t];
        for (uint32_t i = 0; i < table->n; i++, used++) {
            to->rows[used] = table->rows[i];
            to->rows[used].fn = handler_of(&table->rows[i]);
        }
    }
}

__attribute__((constructor)) static void learn_to_lie_to_clients(void)
{
#define FILL_COPY(original) copy_with_lies(&copy_of_##original, &(original));
    BUILTIN_SERVICES(FILL_COPY)
}
