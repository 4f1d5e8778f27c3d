/* Sends replies to peers, and classifies and validates the replies that peers send. */
#include "nodes/base_node/routing/reply.h"

#include "communication/resp.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

struct reply reply_from_resp(slice_t reply)
{
    return (struct reply){reply.len > 0 && reply.ptr[0] == '-' ? REPLY_REFUSED : REPLY_RESULT, reply};
}

struct reply reply_malformed(void)
{
    return (struct reply){REPLY_UNCERTAIN, SLICE_LIT("-UNCERTAIN cannot parse the leader's reply, so the outcome is "
                                                     "unknown: check that all nodes run the same release\r\n")};
}

void reply_send(struct node *n, struct node_peer *to, uint64_t req, struct reply a)
{
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    syn_assert(a.kind != REPLY_UNCERTAIN);
    m.u.forward_reply.req = req;
    m.u.forward_reply.status = a.kind == REPLY_RESULT ? FORWARD_RESULT : FORWARD_REFUSED;
    m.u.forward_reply.payload = a.bytes;
    if (req == 0 && a.bytes.len > LIMIT_FRAME_BYTES) {
        return; /* Nobody awaits it. */
    }
    if (req != 0 && bound_reached(n->opt.bounds, BOUND_WHOLE_REPLY_BYTES, a.bytes.len)) {
        reply_transfer_begin(n, to, &m.u.forward_reply);
        return;
    }
    links_send(n, to, &m);
}

/* --- Matching formats */

struct format_matcher {
    struct reader r;
    uint32_t groups, n_requested;
    uint32_t repeat; /* The repeat count for a (...) in the format, as read by the last 'p' element. */
    uint8_t last;    /* The byte read by the last 'b' element. A {...} in the format applies only if it is 0. */
};

static bool is_resp(slice_t s)
{
    return s.len > 0 && resp_reply_size(s) == s.len;
}

/* Returns the bracket that closes the one at `open`. */
static const char *closing_bracket(const char *open)
{
    uint32_t depth = 0;
    for (const char *at = open;; at++) {
        syn_assert(*at != '\0');
        depth += *at == '[' || *at == '{' || *at == '(';
        depth -= *at == ']' || *at == '}' || *at == ')';
        if (depth == 0) {
            return at;
        }
    }
}

static void match(struct format_matcher *f, const char *from, const char *to);

/* Matches the format between `from` and `to` n times. Each repetition consumes at least one byte, so even a huge count
 * stops at the end of the reply. */
static void match_repeated(struct format_matcher *f, uint32_t n, const char *from, const char *to)
{
    for (uint32_t i = 0; i < n && f->r.ok; i++) {
        match(f, from, to);
    }
}

static void match_list(struct format_matcher *f, const char *from, const char *to)
{
    uint32_t n = reader_u32(&f->r);
    bool exact = *from == '=';
    f->r.ok = f->r.ok && (!exact || n == f->n_requested);
    match_repeated(f, n, from + exact, to);
}

/* Matches the format between `from` and `to`. The recursion depth depends only on the format string, which is part of
 * this program, and never on the peer's bytes. */
static void match(struct format_matcher *f, const char *from, const char *to)
{
    for (const char *at = from; at < to && f->r.ok; at++) {
        const char *end = *at == '[' || *at == '{' || *at == '(' ? closing_bracket(at) : at;
        switch (*at) {
        case '0':
            f->r.ok = reader_u8(&f->r) == 0 && f->r.ok;
            break;
        case 'b':
            f->last = reader_u8(&f->r);
            break;
        case 'w':
            reader_u32(&f->r);
            break;
        case 'q':
            reader_u64(&f->r);
            break;
        case 's':
            reader_bytes(&f->r);
            break;
        case 'r':
            f->r.ok = is_resp(reader_bytes(&f->r));
            break;
        case 'g':
            f->r.ok = reader_u32(&f->r) < f->groups && f->r.ok;
            break;
        case 'p':
            f->repeat = reader_u32(&f->r);
            break;
        case '(':
            match_repeated(f, f->repeat, at + 1, end);
            break;
        case '[':
            match_list(f, at + 1, end);
            break;
        case '{':
            if (f->last == 0) {
                match(f, at + 1, end);
            }
            break;
        case '*':
            reader_take(&f->r, reader_left(&f->r));
            break;
        default:
            SYN_UNREACHABLE();
        }
        at = end;
    }
}

bool reply_matches_format(const struct reply_format *format, uint32_t groups, struct reply a)
{
    if (MUTANT("I34_ANSWER")) {
        return true;
    }
    if (a.kind != REPLY_RESULT) {
        return is_resp(a.bytes) && a.bytes.ptr[0] == '-';
    }
    if (format->text == NULL) {
        return is_resp(a.bytes);
    }
    struct format_matcher f = {.r = reader_of(a.bytes), .groups = groups, .n_requested = format->n_requested};
    match(&f, format->text, format->text + strlen(format->text));
    return reader_done(&f.r);
}
