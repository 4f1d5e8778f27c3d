/* synaxis session create, keepalive, end, list: a session holds locks together and ends with all of them. */
#include "cli/cli_ask.h"
#include "cli/commands.h"

int cmd_session_create(struct cli *c)
{
    struct words w = WORDS("SESSION.CREATE", "TTL");
    words_number(&w, c->opt.ttl_ms);
    words_text_option(&w, "NAME", c->opt.name);
    words_idem(&w);
    return cli_request(c, &w, 0, cli_show);
}

int cmd_session_keepalive(struct cli *c)
{
    return cli_send_operands(c, "SESSION.KEEPALIVE");
}

int cmd_session_end(struct cli *c)
{
    return cli_send_operands(c, "SESSION.END");
}

int cmd_session_list(struct cli *c)
{
    struct words w = WORDS("SESSION.LIST");
    words_text_option(&w, "AFTER", c->opt.after);
    return cli_request(c, &w, 0, cli_show);
}
