/* Fuzzes the arguments of all commands and HTTP routes on a whole node. Its replies must be well formed, its invariants
 * must hold, and a snapshot must restore its state.
 *
 * The first byte chooses the kind of node (fuzz_node.h). Each line after it is an inline command, or one of these:
 *
 *   @N                    The following commands use RESP connection N.
 *   ~N                    N tenths of a second pass.
 *   %A|B|...              The script of schedules runs with these arguments, which include cron rules.
 *   !METHOD TARGET BODY   An HTTP request is sent. */
#include "fuzz_input.h"
#include "fuzz_node.h"

#include "client/scheduler.h"
#include "communication/resp.h"

enum { RESP_CONNS = 3, LINES_MAX = 64 };

static struct one_node o;

static void send_bytes(conn_id_t conn, slice_t bytes)
{
    buf_append_slice(&o.conns[conn].in, bytes);
    one_send(&o, conn, "");
    one_run(&o, 2);
}

static void send_http(conn_id_t conn, slice_t line)
{
    struct buf request = {0};
    buf_append_slice(&request, take_until(&line, ' '));
    buf_put_u8(&request, ' ');
    buf_append_slice(&request, take_until(&line, ' '));
    buf_printf(&request, " HTTP/1.1\r\nHost: localhost\r\nContent-Length: %zu\r\n\r\n", line.len);
    buf_append_slice(&request, line);
    one_open(&o, conn, DOOR_HTTP);
    send_bytes(conn, buf_slice(&request));
    const char *response = one_take(&o, conn);
    syn_assert(response[0] == '\0' || strncmp(response, "HTTP/1.1 ", strlen("HTTP/1.1 ")) == 0);
    buf_fini(&request);
}

static void send_schedule_call(conn_id_t conn, slice_t line)
{
    struct scheduler scheduler = {0};
    struct words w;
    char *operation = copy_text(take_until(&line, '|'));
    scheduler_select(&scheduler, SLICE_LIT("t"));
    scheduler_words(&w, &scheduler, operation, "name");
    while (line.len > 0 && w.n < WORDS_MAX) {
        words_bytes(&w, take_until(&line, '|'));
    }
    resp_command(&o.conns[conn].in, w.v, w.n);
    send_bytes(conn, SLICE_LIT(""));
    scheduler_fini(&scheduler);
    free(operation);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    slice_t rest = slice_of(data + 1, size - 1);
    conn_id_t conn = 1, last_conn = 0;
    fuzz_node_start(&o, 1, data[0]);
    while (last_conn < RESP_CONNS) {
        one_open(&o, ++last_conn, DOOR_RESP);
    }
    for (int i = 0; i < LINES_MAX && rest.len > 0 && !o.stopped; i++) {
        slice_t line = take_until(&rest, '\n');
        uint8_t first = line.len > 1 ? line.ptr[0] : 0;
        if (first == '@') {
            conn = 1 + line.ptr[1] % RESP_CONNS;
        } else if (first == '~') {
            one_run(&o, (uint64_t)(line.ptr[1] % 16) * 100);
        } else if (first == '%') {
            send_schedule_call(conn, slice_of(line.ptr + 1, line.len - 1));
        } else if (first == '!') {
            send_http(++last_conn, slice_of(line.ptr + 1, line.len - 1));
        } else {
            buf_append_slice(&o.conns[conn].in, line);
            send_bytes(conn, SLICE_LIT("\r\n"));
        }
    }
    fuzz_node_check(&o);
    for (conn = 1; conn <= RESP_CONNS; conn++) {
        fuzz_check_resp(buf_slice(&o.conns[conn].out));
    }
    one_stop(&o);
    return 0;
}
