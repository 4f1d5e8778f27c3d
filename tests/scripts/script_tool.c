/* Runs scripts from standard input and prints their replies, so that they can be compared with those of Redis. Each
 * input is a RESP array of the script, the number of keys, the keys and the arguments. Each reply is followed by
 * "+end".
 *
 * Usage: script_tool [2|3], where the number is the RESP version of the replies. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "communication/resp.h"
#include "scripts/fake_host.h"
#include "utils/assert.h"

static const struct resp_limits limits = {
    .args_max = 1024, .bulk_bytes_max = 32 << 20, .inline_bytes_max = 1024, .command_bytes_max = 64 << 20};

int main(int argc, char **argv)
{
    int proto = argc > 1 ? atoi(argv[1]) : 3;
    struct resp_parser parser;
    struct buf in = {0}, reply = {0}, out = {0};
    struct fake_host host = {0};
    struct scripts *scripts = scripts_new(NULL);
    resp_parser_init(&parser, &limits);
    for (ssize_t n = 1; n > 0;) {
        size_t used = 0;
        const char *reason = "";
        enum resp_status status = in.len > 0 ? resp_parse(&parser, buf_slice(&in), &used, &reason) : RESP_MORE;
        if (status == RESP_MORE) {
            n = read(0, buf_reserve(&in, 1 << 16), 1 << 16);
            in.len += n > 0 ? (size_t)n : 0;
            continue;
        }
        syn_assert(status == RESP_OK && parser.argc >= 2);
        uint32_t n_keys = (uint32_t)atoi((const char *)parser.argv[1].ptr);
        slice_t result = fake_run(scripts, &host, parser.argv[0], parser.argv + 2, parser.argc - 2, n_keys, &reply);
        syn_assert(resp_reply_size(result) == result.len);
        buf_clear(&out);
        resp_convert(&out, result, proto);
        buf_append_str(&out, "+end\r\n");
        fwrite(out.ptr, 1, out.len, stdout);
        fflush(stdout);
        buf_consume(&in, used);
    }
    resp_parser_fini(&parser);
    buf_fini(&in);
    buf_fini(&reply);
    buf_fini(&out);
    fake_host_fini(&host);
    scripts_free(scripts);
    return 0;
}
