/* Implements `synaxis queue cancel`, `redrive`, `discard`, `pause` and `resume`. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/terminal/prompt.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* Sends the `n_head` arguments in `head`, followed by the message IDs of the command line, and shows the reply. */
static int send_with_ids(struct cli *c, const char *const *head, uint32_t n_head)
{
    struct resp_client client;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    uint32_t argc = n_head + (uint32_t)c->argc - 1;
    slice_t reply = SLICE_NONE, *argv = xcalloc(argc, sizeof *argv);
    for (uint32_t i = 0; i < argc; i++) {
        argv[i] = slice_str(i < n_head ? head[i] : c->argv[i - n_head + 1]);
    }
    code = cli_ask_on(c, &client, argv, argc, 0, 0, &reply);
    if (code == CLI_OK) {
        cli_show(c, reply);
    }
    free(argv);
    resp_client_fini(&client);
    return code;
}

int cmd_queue_cancel(struct cli *c)
{
    const char *head[] = {"QUEUE.CANCEL", c->argv[0]};
    return send_with_ids(c, head, sizeof head / sizeof *head);
}

/* Sends a command for the dead letters that the command line selects. Unless `question` is NULL, it asks first. */
static int send_for_letters(struct cli *c, const char *command, const char *question)
{
    if (c->argc > 1 && c->opt.count != CLI_UNSET) {
        fprintf(c->err, "synaxis: %s: give either message IDs or --count\n", c->command->path);
        return CLI_USAGE;
    }
    if (question != NULL && !prompt_confirm(c, question)) {
        return CLI_USAGE;
    }
    const char *head[] = {command, c->argv[0], "GROUP", c->opt.group, "ID"};
    return c->argc > 1 ? send_with_ids(c, head, sizeof head / sizeof *head) : queue_ask_group(c, command);
}

int cmd_queue_redrive(struct cli *c)
{
    return queue_needs_group(c) ? send_for_letters(c, "QUEUE.REDRIVE", NULL) : CLI_USAGE;
}

int cmd_queue_discard(struct cli *c)
{
    enum { QUESTION_BYTES = 512 };
    char question[QUESTION_BYTES];
    if (!queue_needs_group(c)) {
        return CLI_USAGE;
    }
    snprintf(question, sizeof question, "Delete %s dead letters of '%.200s' in '%.200s'?",
             c->argc > 1 || c->opt.count != CLI_UNSET ? "the selected" : "all", c->opt.group, c->argv[0]);
    return send_for_letters(c, "QUEUE.DISCARD", question);
}

int cmd_queue_pause(struct cli *c)
{
    return queue_ask_group(c, "QUEUE.PAUSE");
}

int cmd_queue_resume(struct cli *c)
{
    return queue_ask_group(c, "QUEUE.RESUME");
}
