/* Interprets the script language of the transcripts in tests/transcripts/pbft (see ../transcript.h). Commands start at
 * the left margin, and their output follows indented. Nothing happens unless a command causes it.
 *
 * - replicas N [INTERVAL [MS]]: starts replicas 0 to N-1. They take a checkpoint every INTERVAL batches (default 4),
 *   and start a view change when a request has waited for MS.
 * - propose ID [COUNT]: proposes requests at a replica, all in one turn.
 * - deliver [A->B | to ID | from ID] [TYPE]: delivers the matching messages that are in flight, in order.
 * - drop [A->B | to ID | from ID] [TYPE]: discards the matching messages.
 * - persist ID|all: completes all disk writes that are in flight.
 * - run [MS]: delivers and persists until nothing is in flight. With MS, also advances time by MS in steps of 10 ms.
 * - tick MS [ID...]: advances time by MS, and fires the timers of the given replicas (default: all).
 * - crash ID [KEPT]: crashes a replica. The oldest KEPT writes in flight reach its disk.
 * - restart ID: restarts a replica from its disk.
 * - lose ID: restarts a replica with an empty disk.
 * - cut ID...: isolates these replicas from all others.
 * - heal: reconnects all replicas.
 * - lie ID LIES: makes a replica Byzantine. LIES is a set of bits of enum lie.
 * - clock ID MS: sets the error of a replica's wall clock.
 * - resign ID: makes the primary give up its view.
 * - lazy: makes all replicas verify signatures lazily, as they do from cluster version 8 on. A replica then receives
 *   all messages of one `deliver` command in one turn.
 * - linger: makes all running replicas hold small requests back, as the server does, so that they share signatures.
 * - leave ID: makes a replica send VIEW-CHANGE for the next view without a reason.
 * - quiet on|off: suppresses or resumes the output of events.
 * - verifications: prints how many signatures each replica has verified since the last such command.
 * - clocks: prints the error that each replica would report for its wall clock.
 * - print: prints the state of every replica. */
#include <stdio.h>
#include <stdlib.h>

#include "../transcript.h"
#include "pbft_net.h"

enum { ARGS_MAX = 12 };

struct script {
    struct net k;
    bool open;
    struct buf trace;
    char *args[ARGS_MAX];
    int n;
};

static uint64_t number(const struct script *s, int i, uint64_t otherwise)
{
    return i < s->n ? strtoull(s->args[i], NULL, 0) : otherwise;
}
static bool is(const struct script *s, int i, const char *arg)
{
    return i < s->n && strcmp(s->args[i], arg) == 0;
}

static uint32_t id_at(const struct script *s, int i)
{
    uint64_t id = number(s, i, UINT64_MAX);
    if (id >= s->k.n) {
        net_fail(&s->k, "script: %s wants a replica as word %d", s->args[0], i);
    }
    return (uint32_t)id;
}

static bool named(const struct script *s, uint32_t id, int first)
{
    for (int i = first; i < s->n; i++) {
        if (number(s, i, 0) == id) {
            return true;
        }
    }
    return s->n <= first;
}

static bool selects(const struct script *s, const struct net_packet *p)
{
    unsigned from, to;
    int i = 1;
    bool yes = true;
    if (is(s, 1, "to") || is(s, 1, "from")) {
        yes = (is(s, 1, "to") ? p->to : p->from) == id_at(s, 2);
        i = 3;
    } else if (i < s->n && sscanf(s->args[1], "%u->%u", &from, &to) == 2) {
        yes = p->from == from && p->to == to;
        i = 2;
    }
    return yes && (i >= s->n || is(s, i, net_type(p->type)));
}

static bool packets(struct script *s, bool deliver)
{
    struct net *k = &s->k;
    uint64_t until = k->packet_no;
    bool any = false;
    for (size_t i = 0; i < k->n_packets && k->packets[i].no <= until;) {
        if (!selects(s, &k->packets[i])) {
            i++;
            continue;
        }
        any = true;
        if (deliver) {
            net_deliver(k, i);
        } else {
            net_drop(k, i);
        }
    }
    for (uint32_t i = 0; i < k->n; i++) {
        if (k->nodes[i].in_turn) {
            net_pump(k, i);
        }
    }
    return any;
}

static bool persist(struct script *s, uint32_t only)
{
    bool any = false;
    for (uint32_t i = 0; i < s->k.n; i++) {
        bool wrote = false;
        while (s->k.nodes[i].r != NULL && (only == UINT32_MAX || only == i) && net_write_done(&s->k, i)) {
            wrote = true;
        }
        if (wrote) {
            net_pump(&s->k, i);
        }
        any = any || wrote;
    }
    return any;
}

static void settle(struct script *s)
{
    int n = s->n;
    s->n = 1;
    for (int i = 0; packets(s, true) | persist(s, UINT32_MAX); i++) {
        if (i > 500) {
            net_fail(&s->k, "script: run does not come to rest");
        }
    }
    s->n = n;
}

static void tick(struct script *s, uint64_t ms, int first)
{
    s->k.now_ms += ms;
    for (uint32_t i = 0; i < s->k.n; i++) {
        if (named(s, i, first)) {
            net_tick(&s->k, i);
        }
    }
}

static void run(struct script *s)
{
    uint64_t end = s->k.now_ms + number(s, 1, 0);
    settle(s);
    while (s->k.now_ms < end) {
        tick(s, 10, s->n);
        settle(s);
    }
}

static void print(struct script *s)
{
    for (uint32_t i = 0; i < s->k.n; i++) {
        const struct pbft *r = s->k.nodes[i].r;
        if (r == NULL) {
            buf_printf(&s->trace, "  %u is down\n", i);
            continue;
        }
        buf_printf(&s->trace, "  %u %s view %llu h %llu executed %llu operations %llu log time %llu%s%s%s\n", i,
                   r->active ? "in" : "waits for", (unsigned long long)r->view, (unsigned long long)r->low_watermark,
                   (unsigned long long)r->exec.seq, (unsigned long long)r->exec.index,
                   (unsigned long long)r->exec.log_ms, r->lost ? ", says nothing: lost its disk" : "",
                   r->equivocations > 0 ? ", has proof of a lie" : "", pbft_overdue(r) ? ", overdue" : "");
    }
}

static void print_verifications(struct script *s)
{
    for (uint32_t i = 0; i < s->k.n; i++) {
        struct net_key *key = &s->k.nodes[i].key;
        buf_printf(&s->trace, "  %u verified %u signatures, %u of them invalid\n", i, key->verified, key->invalid);
        key->verified = key->invalid = 0;
    }
}

static void print_clocks(struct script *s)
{
    buf_append_str(&s->trace, " ");
    for (uint32_t i = 0; i < s->k.n; i++) {
        buf_printf(&s->trace, " %lld", (long long)s->k.nodes[i].r->clock_off_ms);
    }
    buf_append_str(&s->trace, "\n");
}

static void begin(struct script *s)
{
    if (s->open) {
        net_fini(&s->k);
    }
    uint32_t n = (uint32_t)number(s, 1, 4);
    net_init(&s->k, n, (uint32_t)number(s, 2, 4), 1);
    s->open = true;
    s->k.options.request_ms = (uint32_t)number(s, 3, s->k.options.request_ms);
    for (uint32_t i = 0; i < n; i++) {
        net_start(&s->k, i, false);
    }
    settle(s);
    s->k.trace = &s->trace;
}

static void propose(struct script *s)
{
    uint64_t no;
    for (uint64_t i = 0; i < number(s, 2, 1); i++) {
        if (!net_propose(&s->k, id_at(s, 1), &no)) {
            buf_append_str(&s->trace, "  it takes no more\n");
        }
    }
    net_pump(&s->k, id_at(s, 1));
}

static void cut(struct script *s, bool off)
{
    for (uint32_t a = 0; a < s->k.n; a++) {
        for (uint32_t b = 0; b < s->k.n; b++) {
            s->k.cut[a][b] = off && (s->k.cut[a][b] || named(s, a, 1) || named(s, b, 1));
        }
    }
}

static void linger(struct script *s)
{
    for (uint32_t i = 0; i < s->k.n; i++) {
        if (s->k.nodes[i].r != NULL) {
            s->k.nodes[i].r->o.linger_bytes = s->k.options.batch_bytes_max;
        }
    }
}

static void crash_or_start(struct script *s)
{
    if (is(s, 0, "crash")) {
        net_crash(&s->k, id_at(s, 1), number(s, 2, 0));
    } else {
        net_start(&s->k, id_at(s, 1), is(s, 0, "lose"));
    }
}

static void command(struct script *s)
{
    if (is(s, 0, "replicas")) {
        begin(s);
    } else if (is(s, 0, "propose")) {
        propose(s);
    } else if (is(s, 0, "deliver") || is(s, 0, "drop")) {
        packets(s, is(s, 0, "deliver"));
    } else if (is(s, 0, "persist")) {
        persist(s, is(s, 1, "all") ? UINT32_MAX : id_at(s, 1));
    } else if (is(s, 0, "run")) {
        run(s);
    } else if (is(s, 0, "tick")) {
        tick(s, number(s, 1, 0), 2);
    } else if (is(s, 0, "crash") || is(s, 0, "restart") || is(s, 0, "lose")) {
        crash_or_start(s);
    } else if (is(s, 0, "cut") || is(s, 0, "heal")) {
        cut(s, is(s, 0, "cut"));
    } else if (is(s, 0, "lie")) {
        s->k.nodes[id_at(s, 1)].lies = (uint32_t)number(s, 2, 0);
    } else if (is(s, 0, "clock")) {
        s->k.nodes[id_at(s, 1)].clock_off_ms = strtoll(s->args[2], NULL, 10);
    } else if (is(s, 0, "clocks")) {
        print_clocks(s);
    } else if (is(s, 0, "resign")) {
        pbft_resign(s->k.nodes[id_at(s, 1)].r);
        net_pump(&s->k, id_at(s, 1));
    } else if (is(s, 0, "lazy")) {
        for (uint32_t i = 0; i < s->k.n; i++) {
            net_enable_lazy_verification(&s->k, i);
        }
    } else if (is(s, 0, "linger")) {
        linger(s);
    } else if (is(s, 0, "verifications")) {
        print_verifications(s);
    } else if (is(s, 0, "leave")) {
        struct pbft *r = s->k.nodes[id_at(s, 1)].r;
        pbft_start_view_change(r, r->view + 1, false);
        net_pump(&s->k, id_at(s, 1));
    } else if (is(s, 0, "quiet")) {
        s->k.trace = is(s, 1, "on") ? NULL : &s->trace;
    } else if (is(s, 0, "print")) {
        print(s);
    } else {
        net_fail(&s->k, "script: unknown command %s", s->args[0]);
    }
}

void transcript_run(slice_t text, struct buf *out)
{
    struct script s = {.n = 0};
    const uint8_t *end = text.ptr + text.len;
    for (const uint8_t *p = text.ptr; p < end;) {
        const uint8_t *nl = memchr(p, '\n', (size_t)(end - p));
        size_t len = (size_t)((nl != NULL ? nl : end) - p);
        char line[256] = "";
        if (len >= sizeof line) {
            net_fail(&s.k, "script: a line is too long");
        }
        memcpy(line, p, len);
        p += len + 1;
        if (line[0] == ' ') {
            continue;
        }
        buf_printf(out, "%s\n", line);
        s.n = 0;
        for (char *rest = line, *arg; s.n < ARGS_MAX && (arg = strtok_r(rest, " ", &rest)) != NULL;) {
            s.args[s.n++] = arg;
        }
        if (s.n > 0 && line[0] != '#') {
            buf_clear(&s.trace);
            command(&s);
            buf_append_slice(out, buf_slice(&s.trace));
        }
    }
    if (s.open) {
        net_fini(&s.k);
    }
    buf_fini(&s.trace);
}
