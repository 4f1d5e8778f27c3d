/* Separates an operator's lines in prometheus.yml from the generated ones (prometheus_file.h). */
#include "cli/init/prometheus_file.h"

#include <ctype.h>
#include <errno.h>

#define END_LINE "# END synaxis init"

/* Removes the first line from `text`, and returns it without the white space around it. */
static slice_t take_line(slice_t *text)
{
    const uint8_t *newline = memchr(text->ptr, '\n', text->len);
    slice_t line = slice_of(text->ptr, newline != NULL ? (size_t)(newline - text->ptr) + 1 : text->len);
    *text = slice_of(text->ptr + line.len, text->len - line.len);
    while (line.len > 0 && isspace(line.ptr[line.len - 1])) {
        line.len--;
    }
    while (line.len > 0 && isspace(line.ptr[0])) {
        line = slice_of(line.ptr + 1, line.len - 1);
    }
    return line;
}

static bool has_line(slice_t text, slice_t line)
{
    while (text.len > 0) {
        if (slice_eq(take_line(&text), line)) {
            return true;
        }
    }
    return false;
}

/* Removes the generated part from `text`. Returns the number of its first edited line, or 0. */
static uint32_t skip_generated_part(slice_t *text, slice_t generated)
{
    for (uint32_t number = 1; text->len > 0; number++) {
        slice_t line = take_line(text);
        if (slice_eq(line, SLICE_LIT(END_LINE))) {
            break;
        }
        if (line.len > 0 && line.ptr[0] != '#' && !has_line(generated, line)) {
            return number;
        }
    }
    return 0;
}

bool prometheus_file_read_own_part(const struct init *in, slice_t generated, struct buf *own)
{
    char path[KEY_PATH_BYTES];
    struct buf file = {0};
    key_path(in->dir, "prometheus/prometheus.yml", "", path);
    bool is_read =
        key_file_read(path, &file) || errno == ENOENT || keygen_report_error(in->cli, path, strerror(errno)) == CLI_OK;
    slice_t rest = is_read ? buf_slice(&file) : SLICE_NONE;
    uint32_t edited = skip_generated_part(&rest, generated);
    if (edited != 0) {
        fprintf(in->cli->err,
                "synaxis: init: nothing was changed, because line %u of %s was edited by hand, and would be lost. "
                "Put further jobs, and then new sections, at the end of the file, after a line \"" END_LINE
                "\". For other changes, run Prometheus from a copy of the folder, and delete this file. "
                "If a run was interrupted, repeat it with the same options.\n",
                edited, path);
    } else {
        buf_append_slice(own, rest);
    }
    buf_fini(&file);
    return is_read && edited == 0;
}
