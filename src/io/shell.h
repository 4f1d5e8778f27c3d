/* The real world's driver of a node: a libuv loop that turns sockets, clocks and disk completions into events, and carries
 * effects out in list order (nodes/node.h). One loop thread; the log and snapshot threads belong to io/log_thread.h.
 *
 * Rooms: shell.c (the loop's turns), shell_listen.c (ports), shell_clients.c (client connections), shell_peers.c (links), shell_disk.c
 * (log and snapshots), server.c (start and stop). */
#ifndef SYN_IO_SHELL_H
#define SYN_IO_SHELL_H

#include "communication/peer_codec.h"
#include "io/log_thread.h"
#include "io/monitoring/busy_monitor.h"
#include "io/network/subnets.h"
#include "io/network/transport.h"
#include "io/standby.h"
#include "nodes/node.h"
#include "utils/list.h"
#include "utils/log.h"
#include "utils/map.h"
#include "utils/metrics.h"

#include <uv.h>

enum { READ_BYTES = 64 * 1024, RECENT = 256 };
enum { LISTEN_PROBES = -1, LISTEN_SENTINEL = -2, LISTEN_UNIX = -3 }; /* listener.what of PROBE_PORT, SENTINEL_PORT and UNIX_SOCKET */

struct shell;
struct notify;

/* The steps in which a client connection ends. Each costs system calls, and work in the node (shell_teardown.c). */
enum teardown_step {
    TEARDOWN_EOF = 1,      /* the client has closed its side */
    TEARDOWN_SHUTDOWN = 2, /* the node closes its side */
    TEARDOWN_PROBE = 4,    /* a client that is not being read may be gone */
    TEARDOWN_DROP = 8,     /* the socket is closed */
};

struct client {
    uv_tcp_t tcp;              /* data = this */
    struct map_node by_id;
    struct shell *shell;
    conn_id_t id;
    int fd;
    uint32_t writes;           /* uv_write requests on their way */
    unsigned postponed;        /* those steps: bits of enum teardown_step */
    enum door_kind door;
    bool unix_socket;          /* `tcp` holds a Unix socket, which libuv reads and writes in the same way. */
    bool is_spare;             /* It is beyond MAXCLIENTS. */
    struct transport transport;
    struct buf in;             /* bytes the node has not consumed */
    bool reading, closing;
    bool lingering;            /* our side ends; what comes is thrown away */
    bool shut;                 /* it has */
    bool ended;                /* the client's side has */
    struct client_watch *watch; /* for the client's end, while it has ended its side and waits; NULL: not */
    struct list teardown;        /* in shell.endings while steps are postponed */
    bool drained_unreported;   /* its output was sent while the report of its end was postponed */
    uv_shutdown_t shutdown;
    uint64_t unsent, unread;   /* bytes that waited each way when clients_poll_paused came last */
};

struct peer_link {
    uv_tcp_t tcp;
    struct map_node by_id;
    struct shell *shell;
    link_id_t id;
    node_id_t peer;            /* whom we dialled; 0: accepted */
    struct transport transport;
    struct buf in;
    /* Output does not go through libuv, because the monitor thread must be able to complete a partly written frame. */
    int fd;
    struct buf out;
    size_t out_sent;           /* the bytes at the start of `out` that the socket has taken */
    bool takes_busy_frames;
    bool from_gateway;
    struct frame_mac busy_mac;
    uv_connect_t connect;
    struct dial *dial;         /* whose attempt it is; NULL: up, or given up */
    bool up, closing;
    bool authenticated;                /* it has shown who it is: frames may be long */
    bool begun;                /* its first bytes were looked at */
};

struct listener {
    uv_poll_t poll;
    uv_timer_t backoff;           /* while nothing can be accepted */
    struct shell *shell;
    int fd;
    int what;                  /* DOOR_RESP, DOOR_HTTP, LISTEN_*, or 0 for peers */
    uint16_t port;
    uint64_t next_warning_ms;           /* from when on it says again that it rests */
};

struct shell {
    uv_loop_t loop;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_timer_t timer, notify_timer;
    uv_timer_t links_timer;    /* runs while a link has output that its socket did not take */
    struct busy_monitor monitor;
    struct standby standby;
    bool flush_due;            /* uv_run is to return, so that the main thread can flush the log */
    bool just_flushed;         /* it has, and the sockets have not been read since */
    uv_signal_t sigterm, sigint, sighup;
    struct listener listeners[7];
    uint32_t n_listeners;
    const char *unix_path;     /* The path of the open Unix socket, or NULL. */
    bool announces_outside;    /* ANNOUNCE_TO=outside */
    struct subnets subnets;
    uint64_t timer_at_ms;      /* what the timer is armed for; UINT64_MAX: not */
    uint64_t clock_base_ns;
    int64_t wall_ahead_ms;     /* of now_ms; 0: not known yet */
    uint64_t wall_read_ms;     /* when that was last looked at */
    struct node *node;
    struct effects fx;
    struct effects spare[2];
    uint32_t depth;
    bool turn_open;            /* something happened since the last EV_TURN_END */
    uint64_t polls;            /* how often the sockets were asked what had come, ... */
    uint64_t poll_ms;          /* when the sockets were last asked what had come */
    uint64_t read_ms;          /* what had come by then is read */
    uint64_t clients_polled_ms;       /* when clients that are not read were last looked at */
    uint64_t measured_ms;     /* when process_metrics.c last looked; 0: never */
    bool stopping;
    _Atomic int exit_code;     /* the monitor thread reads it */
    struct buf learned;       /* of EF_STOP with NODE_EXIT_RESTART */
    struct map clients, links; /* links: those that are up */
    struct client *recent[RECENT]; /* clients that were looked for, by their numbers; NULL: none */
    struct list dials;         /* struct dial.link */
    struct list probes;        /* connections to PROBE_PORT, which belong to the monitor thread */
    bool serves_probes;
    uint32_t n_probes;
    uint64_t n_clients, max_clients;
    uint32_t n_spare[DOOR_HTTP + 1]; /* the part of n_clients that is beyond max_clients, by enum door_kind */
    uint64_t client_memory;    /* CLIENT_MEMORY in bytes */
    struct list teardowns;       /* clients with postponed steps, the oldest first */
    uint32_t teardown_budget;     /* steps that this loop iteration may still take */
    uint32_t keepalive_ms, user_timeout_ms; /* of client connections: TCP_KEEPALIVE, TCP_USER_TIMEOUT */
    uint64_t next_id;
    struct log_thread *log;
    struct logger *logger;
    uint32_t frame_bytes_max;
    struct node_keys *keys;   /* of links; NULL: none */
    const struct config *config; /* that they were read by */
    uint64_t keys_due_ms;     /* from when a new link makes the node read them again */
    struct certs *certs;      /* of TLS; NULL: all speak without */
    struct list handshakes, handshakes_ready;
    uint32_t peer_handshakes;   /* links whose handshakes others have begun */
    uv_idle_t handshake_round;
    uv_idle_t at_once;        /* while it is active no poll waits */
    uv_timer_t handshake_timer;
    struct buf ciphertext, plaintext; /* scratch of the call that is under way */
    struct buf drained, drained_notifying;  /* u64 numbers: clients whose answers left in this turn, and those that the node is hearing of */
    struct log_limit refusals;
    uint64_t signals;
    struct notify *notify;    /* who started the process; NULL: nobody is told */
    uint8_t read_buf[READ_BYTES];
};

/* Opens nothing; the node is set by the caller before the first event. */
void shell_init(struct shell *s, struct logger *logger);

/* A server numbers its connections from a random start below this, so that the ID of another process's client names
 * none of its own. The IDs remain exact in JavaScript, and within the 14 digits that Lua and PHP print. */
#define SHELL_FIRST_ID_RANGE (UINT64_C(1) << 46)

/* From here on SIGTERM and SIGINT stop the node in order, once the loop runs. Call it when nothing blocks any more. */
void shell_catch_stop_signals(struct shell *s);
void shell_fini(struct shell *s);
/* Closes an event loop and all of its handles. */
void shell_close_loop(uv_loop_t *loop);
/* Runs until the node asks to stop; returns the exit code. */
int shell_run(struct shell *s);
/* Waits for the disk work that is left, and ends the threads. Call it after shell_run. If the disk takes too long, the process exits meanwhile. */
void shell_finish_writes(struct shell *s);
/* Makes shell_run return with this exit code, unless it is about to already. */
void shell_stop(struct shell *s, int code);
/* Hands one event to the node and carries out what it answers. Sets its times. */
void shell_event(struct shell *s, struct event *ev);
uint64_t shell_now_ms(const struct shell *s);
uint64_t shell_wall_ms(void);
void shell_log(const struct shell *s, enum log_level level, struct log_about about, const char *text);
/* Counts a connection that came to nothing, and says why as often as the log takes it. */
void shell_refused(struct shell *s, enum refused_reason count, const uv_tcp_t *tcp, bool peer, const char *why);

/* shell_listen.c */
/* Binds and listens. what: DOOR_RESP, DOOR_HTTP, LISTEN_PROBES, LISTEN_SENTINEL or 0 for peers. 0 or a negative libuv error. */
int shell_listen(struct shell *s, const char *host, uint16_t port, int what);
/* Listens on a Unix socket. `path` must outlive the shell. Returns 0 or an error of unix_socket.h. */
int shell_listen_unix(struct shell *s, const char *path, mode_t mode);
void listeners_close(struct shell *s); /* after their handles were closed */
void shell_tune(int fd);

/* probe_port.c */
void probes_accept(struct shell *s, int take_fd);
void probes_close_all(struct shell *s);

/* shell_keepalive.c: clients that vanish */
void clients_set_keepalive(const struct shell *s, int listener);
void clients_poll_paused(struct shell *s);
void client_watch(struct client *c);
void client_unwatch(struct client *c);

void shell_sample_metrics(struct shell *s);       /* process_metrics.c */

/* shell_notify.c */
void shell_notify_ready(struct shell *s);  /* its ports are open; from then on while the loop turns */
void shell_notify_stopping(struct shell *s);

/* shell_teardown.c */
/* Returns false if this loop iteration has budget for the step, which the caller then takes. Otherwise the step is
 * queued, and teardowns_run takes it in a later iteration. */
bool teardown_postponed(struct client *c, enum teardown_step step);
/* Renews the budget and takes queued steps. Call it once per loop iteration. */
void teardowns_run(struct shell *s);

/* shell_clients.c */
void client_drop(struct client *c, bool tell);
/* Like client_drop(c, true), within the budget for endings. The client's input is discarded at once. */
void client_drop_soon(struct client *c);
void client_ended(struct client *c);
void clients_accept(struct shell *s, int what, int take_fd); /* `what` is that of the listener. */
void clients_reply(struct shell *s, struct effect *e);
void clients_notify_drained(struct shell *s); /* of those whose answers have left since */
void clients_close(struct shell *s, conn_id_t id);
void clients_pause(struct shell *s, conn_id_t id);
void clients_resume(struct shell *s, conn_id_t id);
void clients_close_all(struct shell *s);

/* shell_peers.c */
void peers_accept(struct shell *s, int take_fd);
struct peer_link *link_new(struct shell *s, node_id_t peer);
void link_read(struct peer_link *l); /* what comes goes to its handshake, or is frames */
void link_up(struct peer_link *l, slice_t first); /* first: what came behind its handshake */
void link_end_quietly(struct peer_link *l); /* without an event */
void peers_send(struct shell *s, struct effect *e);
/* Sends a BUSY frame on each link that takes them. The monitor thread calls it while it holds its mutex. */
void peers_send_busy(struct shell *s, const struct busy_frame *f);
void peers_close(struct shell *s, link_id_t id);
void peers_close_all(struct shell *s);
/* peer_dial.c */
void peers_dial(struct shell *s, node_id_t peer, slice_t address);
void dials_cancel_all(struct shell *s);

/* shell_disk.c */
void disk_effect(struct shell *s, struct effect *e);
bool disk_start(struct shell *s, struct store *store);

#endif
