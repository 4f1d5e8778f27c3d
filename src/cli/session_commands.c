/* synaxis session create, keepalive, end, list: a session holds locks together and ends with all of them. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"

int cmd_session_create(struct cli *c)
{
    struct words w = WORDS("SESSION.CREATE", "TTL");
    words_number(&w, c->opt.ttl_ms);
    words_text_option(&w, "NAME", c->opt.name);
    words_idem(&w);
    return cli_ask_and_show(c, &w, 0);
}

static int of_session(struct cli *c, const char *command)
{
    struct words w = WORDS(command, c->argv[0]);
    return cli_ask_and_show(c, &w, 0);
}

int cmd_session_keepalive(struct cli *c)
{
    return of_session(c, "SESSION.KEEPALIVE");
}

int cmd_session_end(struct cli *c)
{
    return of_session(c, "SESSION.END");
}

int cmd_session_list(struct cli *c)
{
    struct words w = WORDS("SESSION.LIST");
    return cli_ask_and_show(c, &w, 0);
}
