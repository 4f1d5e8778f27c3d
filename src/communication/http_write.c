/* Writing HTTP/1.1 responses; see http.h. */
#include "communication/http.h"

#include "utils/text/utc_time.h"

static const struct {
    int status;
    const char *text;
} STATUS_TEXTS[] = {
    {200, "OK"},
    {201, "Created"},
    {204, "No Content"},
    {400, "Bad Request"},
    {401, "Unauthorized"},
    {403, "Forbidden"},
    {404, "Not Found"},
    {405, "Method Not Allowed"},
    {408, "Request Timeout"},
    {409, "Conflict"},
    {412, "Precondition Failed"},
    {413, "Content Too Large"},
    {414, "URI Too Long"},
    {415, "Unsupported Media Type"},
    {417, "Expectation Failed"},
    {422, "Unprocessable Content"},
    {431, "Request Header Fields Too Large"},
    {500, "Internal Server Error"},
    {501, "Not Implemented"},
    {503, "Service Unavailable"},
    {504, "Gateway Timeout"},
    {505, "HTTP Version Not Supported"},
    {507, "Insufficient Storage"},
};

const char *http_status_text(int status)
{
    for (size_t i = 0; i < sizeof STATUS_TEXTS / sizeof STATUS_TEXTS[0]; i++) {
        if (STATUS_TEXTS[i].status == status) {
            return STATUS_TEXTS[i].text;
        }
    }
    return "Unknown";
}

/* Appends the Date header, as an IMF-fixdate (RFC 9110 section 5.6.7). */
static void put_date(struct buf *out, uint64_t wall_ms)
{
    static const char days[][4] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
    static const char months[][4] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
    struct tm t = utc_time(wall_ms);
    buf_printf(out, "Date: %s, %02d %s %d %02d:%02d:%02d GMT\r\n", days[t.tm_wday], t.tm_mday, months[t.tm_mon], t.tm_year + 1900, t.tm_hour,
               t.tm_min, t.tm_sec);
}

void http_response_begin(struct buf *out, int status, const char *content_type, uint64_t wall_ms)
{
    buf_printf(out, "HTTP/1.1 %d %s\r\n", status, http_status_text(status));
    if (wall_ms != 0) {
        put_date(out, wall_ms);
    }
    if (content_type != NULL) {
        buf_printf(out, "Content-Type: %s\r\nX-Content-Type-Options: nosniff\r\n", content_type);
    }
}

void http_response(struct buf *out, int status, const char *content_type, slice_t body, bool keep_alive, const char *extra_headers,
                   uint64_t wall_ms)
{
    http_response_begin(out, status, content_type, wall_ms);
    if (status != 204) { /* RFC 9110 section 8.6 */
        buf_printf(out, "Content-Length: %zu\r\n", body.len);
    }
    buf_append_str(out, "Cache-Control: no-store\r\n");
    if (!keep_alive) {
        buf_append_str(out, "Connection: close\r\n");
    }
    if (extra_headers != NULL) {
        buf_append_str(out, extra_headers);
    }
    buf_append_str(out, "\r\n");
    buf_append_slice(out, body);
}
