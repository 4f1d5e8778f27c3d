/* Implements job_output.h. */
#include "cli/queues/job_output.h"

#include "utils/limits.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/ioctl.h>
#include <unistd.h>

int job_output_open(struct job_output *o, struct buf *result)
{
    *o = (struct job_output){.ends = {-1, -1}, .result = result};
    return result == NULL || pipe2(o->ends, O_CLOEXEC) == 0 ? 0 : errno;
}

struct pollfd job_output_event(const struct job_output *o)
{
    return o->piece_len > 0 ? (struct pollfd){.fd = STDOUT_FILENO, .events = POLLOUT}
                            : (struct pollfd){.fd = o->ends[0], .events = POLLIN};
}

/* Returns the number of bytes that it has read. */
static size_t read_piece(struct job_output *o)
{
    ssize_t len = read(o->ends[0], o->piece, sizeof o->piece);
    if (len > 0 && o->result->len <= LIMIT_VALUE_BYTES) {
        buf_append(o->result, o->piece, (size_t)len);
    }
    o->piece_len = len > 0 && o->error == 0 ? (size_t)len : 0;
    return len > 0 ? (size_t)len : 0;
}

static void write_piece(struct job_output *o)
{
    ssize_t len = write(STDOUT_FILENO, o->piece, o->piece_len);
    if (len >= 0) {
        memmove(o->piece, o->piece + len, o->piece_len -= (size_t)len);
    } else if (errno != EINTR && errno != EAGAIN) {
        o->error = errno;
        o->piece_len = 0;
    }
}

void job_output_step(struct job_output *o)
{
    o->piece_len > 0 ? write_piece(o) : (void)read_piece(o);
}

void job_output_close(struct job_output *o)
{
    if (o->ends[0] < 0) {
        return;
    }
    /* The end of the file cannot be awaited, because a process that the command has left may hold the pipe open. */
    int left = 0;
    ioctl(o->ends[0], FIONREAD, &left);
    while (o->piece_len > 0 || left > 0) {
        struct pollfd event = job_output_event(o);
        poll(&event, 1, -1);
        o->piece_len > 0 ? write_piece(o) : (void)(left -= (int)read_piece(o));
    }
    close(o->ends[0]);
    close(o->ends[1]);
}
