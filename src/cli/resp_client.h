/* A small RESP3 client over blocking calls with deadlines, for the command line: one connection at a time, the next address
 * when one fails. Not for programs (libsynaxis) and not for load (bench_loop.h). */
#ifndef SYN_CLI_RESP_CLIENT_H
#define SYN_CLI_RESP_CLIENT_H

#include "cli/connection/channel.h"

#include <signal.h>
#include <sys/socket.h>

enum { ENDPOINTS_MAX = 64, ENDPOINT_HOST_BYTES = 256 };

struct endpoint {
    char host[ENDPOINT_HOST_BYTES];
    uint16_t port;
    uint8_t database; /* as in redis://host:port/3 */
    bool own; /* of the server whose settings are this process' own: its certificate need not name it */
    bool separate_tls; /* true if `tls` applies instead of the settings of channel_configure_tls */
    struct tls_context *tls; /* borrowed; NULL means plaintext */
};

/* Reads "host:port,host:port,..." ([v6]:port too), each perhaps behind redis:// or rediss://, and then with a database behind it. Returns how many, 0 with a sentence in why when malformed.
 * An address without a port gets default_port. */
uint32_t endpoints_parse(const char *text, uint16_t default_port, struct endpoint *out, char *why, size_t why_size);

/* A clock that never goes back, and goes on while the machine sleeps; deadlines below are in now_ms(). */
uint64_t now_ms(void);
uint64_t now_us(void);

/* Opens a TCP connection (no delay, keep-alive probes). Returns the socket, or -1 with a sentence in why. */
int endpoint_connect(const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size);

enum call_status {
    CALL_OK,          /* a reply is there; it may be an error reply */
    CALL_TIMEOUT,     /* the deadline passed */
    CALL_UNREACHABLE, /* no address could be connected to, or each closed the connection */
};

/* Borrowed. user NULL: user default; password NULL: nobody logs in. database: UINT32_MAX: the address' own. */
struct resp_login {
    const char *user, *password;
    uint32_t database;
    bool resp2; /* log in with AUTH instead of HELLO 3, which Redis before 6.0 lacks; replies are then RESP2 */
};
uint32_t login_database(const struct resp_login *l, const struct endpoint *e);

struct resp_client {
    struct endpoint endpoints[ENDPOINTS_MAX];
    uint32_t n_endpoints, at;
    struct resp_login login;
    struct channel wire;
    struct sockaddr_storage peer; /* The address of the last connection. It remains valid after that is closed. */
    struct buf in;
    size_t reply_len; /* of the reply at the front of in that the last call returned */
    char why[512];    /* of the last failure, naming the address */
    struct buf refusal; /* the last error for which the last call tried again; empty: there was none */
    bool was_asked;   /* the last try got as far as the command */
    bool has_replied; /* true once any node has replied to this client */
    void (*on_push)(void *arg, slice_t push); /* receives each RESP3 push; if NULL, pushes are dropped */
    void *push_arg;
    const volatile sig_atomic_t *stop; /* borrowed, may be NULL: when it is not 0 every wait ends as if its deadline had passed */
};

void resp_client_init(struct resp_client *c, const struct endpoint *endpoints, uint32_t n, struct resp_login login);
void resp_client_fini(struct resp_client *c);
void resp_client_close(struct resp_client *c);

/* Sends one command, waits for its reply (RESP3 bytes, borrowed until the next call). After a connection failure the next
 * address is tried, each once; the replies LOADING, UNCERTAIN, NOQUORUM and BUSY are tried again until the deadline, and the last
 * of them is then returned. After NOQUORUM the next address is tried. So a command that changes something must carry IDEM. */
enum call_status resp_call(struct resp_client *c, uint64_t deadline_ms, const slice_t *argv, uint32_t argc, slice_t *reply);

/* The same for a command that waits at the node: one that is asked anew, because the connection to another was lost, has all of each_ms too. */
enum call_status resp_call_waiting(struct resp_client *c, uint64_t each_ms, const slice_t *argv, uint32_t argc, slice_t *reply);

/* Sends n whole commands at once and hands the reply to number i (from 0, in order) to fn. CALL_OK: all were answered, or the connection was
 * refused, *refusal then being the error reply (otherwise empty). Anything else: those for which fn was not called may or may not have happened;
 * nothing is tried again, but the next call goes to the next address. It also does after a NOQUORUM. */
enum call_status resp_pipeline(struct resp_client *c, uint64_t deadline_ms, slice_t commands, uint32_t n,
                               void (*fn)(void *arg, uint32_t i, slice_t reply), void *arg, slice_t *refusal);

/* Passes pushes to c->on_push until one has arrived or the deadline passes. Returns false if the connection was lost; the next call then goes
 * to the next address. */
bool resp_await_push(struct resp_client *c, uint64_t deadline_ms);

/* Appends a command of argc words. */
void resp_command(struct buf *out, const slice_t *argv, uint32_t argc);

/* True for the replies that resp_call tries again: what was asked for is worth trying again after a pause. */
bool resp_worth_retrying(slice_t reply);

/* The first word of an error reply; empty when the reply is no error. */
slice_t resp_error_word(slice_t reply);

#endif
