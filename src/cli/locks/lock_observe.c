/* Implements `synaxis lock observe`, which prints a lock's exclusive holder and can wait until that changes. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "communication/resp.h"

/* A longer wait takes several calls, so that the command notices a frozen node and moves to the next one. */
enum { CALL_WAIT_MS = 2000 };

static int observe(struct cli *c, struct resp_client *client)
{
    bool waits = c->opt.changed != CLI_UNSET;
    uint64_t until_ms = !waits ? 0 : c->opt.wait_given ? now_ms() + c->opt.wait_ms : UINT64_MAX;
    for (uint64_t retry_until_ms = 0;; retry_until_ms = until_ms) {
        uint64_t now = now_ms(), left_ms = until_ms > now ? until_ms - now : 0;
        uint64_t wait_ms = left_ms < CALL_WAIT_MS ? left_ms : CALL_WAIT_MS;
        struct words w = WORDS("LOCK.OBSERVE", c->argv[0]);
        if (waits) {
            words_add(&w, "CHANGED");
            words_number(&w, c->opt.changed);
            words_add(&w, "WAIT");
            words_number(&w, wait_ms);
        }
        slice_t reply;
        struct resp_value token;
        int code = cli_ask_on(c, client, w.v, w.n, wait_ms, retry_until_ms, &reply);
        if (code != CLI_OK) {
            return code;
        }
        if (!resp_map_get(reply, "token", &token) || token.type != RT_INT) {
            fputs("synaxis: lock observe: the reply has no token\n", c->err);
            return CLI_FAILED;
        }
        bool unchanged = waits && (uint64_t)token.num == c->opt.changed;
        if (!unchanged || wait_ms == left_ms) {
            cli_show(c, reply);
            return unchanged ? CLI_FAILED : CLI_OK;
        }
    }
}

int cmd_lock_observe(struct cli *c)
{
    if (c->opt.wait_given && c->opt.changed == CLI_UNSET) {
        fputs("synaxis: lock observe: --wait needs --changed TOKEN; --changed 0 waits for any holder\n", c->err);
        return CLI_USAGE;
    }
    return cli_with_client(c, observe);
}
