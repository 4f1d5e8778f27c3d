/* Implements the standby's files in DATA_DIR (archive_standby.h). The status is a file, so that it can be read while
 * the standby loads a base, or has crashed. Requests use a socket, so that none outlives the process. A request is a
 * struct promotion, and its answer is an exit code of one byte, followed by text. */
#include "io/offline/archive_standby.h"

#include "communication/resp_fields.h"
#include "io/exit_codes.h"
#include "io/offline/instant.h"
#include "io/offline/reseed_common.h"
#include "io/server.h"
#include "utils/config.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { MESSAGE_BYTES = 16 * 1024, REQUEST_WAIT_MS = 5000, HEALTHY_LAG_MS = 5 * 60 * 1000 };

/* The standby locks these bytes of STANDBY_FILE: one at once, and one when the files of its last run are replaced. */
enum { BYTE_STARTED, BYTE_RUNNING };

#define STATUS_FILE STANDBY_FILE ".status"
#define NEW_STATUS_FILE STANDBY_FILE ".new"
#define SOCKET_FILE STANDBY_FILE ".socket"

static int open_directory(const char *path)
{
    return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static void close_if_open(int fd)
{
    if (fd >= 0) {
        close(fd);
    }
}

/* The path of DATA_DIR may be too long for a socket's address. */
static struct sockaddr_un socket_address(int dir)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/" SOCKET_FILE, dir);
    return address;
}

static bool lock_byte(int fd, off_t byte)
{
    return fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK, .l_start = byte, .l_len = 1}) == 0;
}

/* The number must survive a crash, because a switch may already have been committed to it. */
static bool keep_number(struct standby_files *f, uint64_t *number)
{
    struct {
        uint64_t number, created_ms;
    } kept;
    if (pread(f->lock, &kept, sizeof kept, 0) != sizeof kept || kept.number == 0) {
        kept.number = standby_number(reseed_new_cluster_id());
        kept.created_ms = reseed_wall_ms();
    }
    *number = *number != 0 ? *number : kept.number;
    f->created_ms = kept.created_ms;
    return pwrite(f->lock, &kept, sizeof kept, 0) == sizeof kept && fsync(f->lock) == 0 && fsync(f->dir) == 0;
}

static bool listen_for_requests(struct standby_files *f)
{
    struct sockaddr_un address = socket_address(f->dir);
    unlinkat(f->dir, STATUS_FILE, 0);
    unlinkat(f->dir, SOCKET_FILE, 0);
    f->listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    return f->listener >= 0 && bind(f->listener, (struct sockaddr *)&address, sizeof address) == 0 &&
           listen(f->listener, SOMAXCONN) == 0;
}

int standby_files_open(struct standby_files *f, const char *data_dir, uint64_t *number, struct buf *error)
{
    f->dir = mkdir(data_dir, 0700) == 0 || errno == EEXIST ? open_directory(data_dir) : -1;
    if (f->dir >= 0 && faccessat(f->dir, "IDENTITY", F_OK, 0) == 0) {
        buf_printf(error, "%s already holds a node's data: start synaxis server on it, or move it away", data_dir);
        return EXIT_DATA;
    }
    f->lock = f->dir >= 0 ? openat(f->dir, STANDBY_FILE, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600) : -1;
    if (f->lock >= 0 && !lock_byte(f->lock, BYTE_STARTED)) {
        buf_printf(error, "another standby is running in %s", data_dir);
        return EXIT_UNAVAILABLE;
    }
    if (f->lock < 0 || !keep_number(f, number) || !listen_for_requests(f) || !lock_byte(f->lock, BYTE_RUNNING)) {
        buf_printf(error, "cannot write in the data directory %s: %s", data_dir, strerror(errno));
        return EXIT_IO;
    }
    return 0;
}

void standby_files_publish(const struct standby_files *f, slice_t status)
{
    unlinkat(f->dir, NEW_STATUS_FILE, 0);
    int fd = openat(f->dir, NEW_STATUS_FILE, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd >= 0 && write(fd, status.ptr, status.len) == (ssize_t)status.len) {
        renameat(f->dir, NEW_STATUS_FILE, f->dir, STATUS_FILE);
    }
    close_if_open(fd);
}

int standby_files_accept(const struct standby_files *f, int wait_ms, struct promotion *request)
{
    struct pollfd p = {.fd = f->listener, .events = POLLIN};
    p.fd = poll(&p, 1, wait_ms) > 0 ? accept4(f->listener, NULL, NULL, SOCK_CLOEXEC) : -1;
    /* A request whose sender was interrupted meanwhile has POLLHUP, and is dropped. */
    if (p.fd >= 0 && poll(&p, 1, REQUEST_WAIT_MS) > 0 && p.revents == POLLIN &&
        recv(p.fd, request, sizeof *request, MSG_TRUNC) == sizeof *request) {
        return p.fd;
    }
    close_if_open(p.fd);
    return -1;
}

void standby_files_answer(int connection, int code, slice_t text)
{
    struct buf answer = {0};
    buf_put_u8(&answer, (uint8_t)code);
    buf_append_slice(&answer, text);
    send(connection, answer.ptr, answer.len < MESSAGE_BYTES ? answer.len : MESSAGE_BYTES, MSG_NOSIGNAL);
    buf_fini(&answer);
    close(connection);
}

void standby_files_close(struct standby_files *f, bool remove_files)
{
    if (remove_files) {
        unlinkat(f->dir, STANDBY_FILE, 0);
        unlinkat(f->dir, STATUS_FILE, 0);
        unlinkat(f->dir, SOCKET_FILE, 0);
        fsync(f->dir);
    }
    close_if_open(f->listener);
    close_if_open(f->lock);
    close_if_open(f->dir);
}

bool standby_owns(const char *data_dir)
{
    int dir = open_directory(data_dir);
    bool owns = dir >= 0 && faccessat(dir, STANDBY_FILE, F_OK, 0) == 0 && faccessat(dir, "IDENTITY", F_OK, 0) != 0;
    close_if_open(dir);
    return owns;
}

static bool is_running(int dir)
{
    struct flock lock = {.l_type = F_RDLCK, .l_start = BYTE_RUNNING, .l_len = 1};
    int fd = dir >= 0 ? openat(dir, STANDBY_FILE, O_RDONLY | O_CLOEXEC) : -1;
    bool running = fd >= 0 && fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    close_if_open(fd);
    return running;
}

int inspect_standby(const char *data_dir, struct buf *reply)
{
    uint8_t bytes[MESSAGE_BYTES];
    int dir = open_directory(data_dir), fd = dir >= 0 ? openat(dir, STATUS_FILE, O_RDONLY | O_CLOEXEC) : -1;
    ssize_t got = fd >= 0 ? read(fd, bytes, sizeof bytes) : 0;
    slice_t status = slice_of(bytes, got > 0 ? (size_t)got : 0);
    bool running = is_running(dir);
    close_if_open(fd);
    close_if_open(dir);

    struct reader fields = reader_of(status);
    struct resp_value map, reached;
    bool valid = resp_reply_size(status) == status.len && resp_next(&fields, &map) && map.type == RT_MAP;
    bool has_lag = valid && resp_map_get(status, "replayed_until_ms", &reached) && reached.num > 0;
    resp_map(reply, 1 + (has_lag ? 2 : 0) + (valid ? map.count : 0));
    resp_bulk_str(reply, "running");
    resp_bool(reply, running);
    if (has_lag) {
        uint64_t now_ms = reseed_wall_ms(), reached_ms = (uint64_t)reached.num;
        resp_field_u64(reply, "lag_ms", now_ms > reached_ms ? now_ms - reached_ms : 0);
        resp_field_str(reply, "replayed_until", instant_text(reached_ms).text);
    }
    buf_append(reply, fields.p, valid ? reader_left(&fields) : 0);
    bool is_recent = has_lag && reseed_wall_ms() < (uint64_t)reached.num + HEALTHY_LAG_MS;
    return running && is_recent && resp_field_text(status, "problem").len == 0 ? 0 : EXIT_FAILED;
}

static int send_request(int dir, const struct promotion *request, struct buf *reply, struct buf *error)
{
    uint8_t answer[MESSAGE_BYTES];
    struct sockaddr_un address = socket_address(dir);
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    bool sent = fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) == 0 &&
                send(fd, request, sizeof *request, MSG_NOSIGNAL) == sizeof *request;
    ssize_t got = sent ? recv(fd, answer, sizeof answer, 0) : 0;
    close_if_open(fd);
    if (got <= 0) {
        buf_append_str(error, "the standby did not answer: read its output, restart it, and repeat this command");
        return EXIT_UNAVAILABLE;
    }
    buf_append(answer[0] == 0 ? reply : error, answer + 1, (size_t)got - 1);
    return answer[0];
}

int standby_contact(int n, char *const *settings, const struct promotion *request, struct buf *reply, struct buf *error)
{
    struct config config = {0};
    int code = server_settings(n, settings, &config, error) ? 0 : EXIT_USAGE;
    const char *path = code == 0 ? config_text(&config, SETTING_DATA_DIR) : "";
    int dir = open_directory(path);
    bool running = is_running(dir);
    if (code == 0 && !running && dir >= 0 && faccessat(dir, "IDENTITY", F_OK, 0) == 0) {
        buf_printf(error,
                   "%s has already been promoted, or is an ordinary node's directory: nothing was changed. "
                   "Start synaxis server on it, unless that is running",
                   path);
        code = EXIT_UNAVAILABLE;
    } else if (code == 0 && !running) {
        buf_printf(error, "no standby is running in %s: %s", path,
                   dir < 0 ? strerror(errno)
                           : "start synaxis restore DIR --follow, with the same settings and as the same user");
        code = EXIT_UNAVAILABLE;
    } else if (code == 0 && request != NULL) {
        code = send_request(dir, request, reply, error);
    } else if (code == 0) {
        inspect_standby(path, reply);
    }
    close_if_open(dir);
    config_fini(&config);
    return code;
}
