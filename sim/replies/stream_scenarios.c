/* The scenarios on blocking reads of streams (scenarios.h), which must behave as in Redis. An episode has two streams.
 * Entry n of a stream has the ID n-0, and n as its only value. */
#include "replies/scenarios.h"

#include <stdio.h>

enum { ROUNDS = 8, STREAMS = 2, READERS = 3, ADDED_MAX = 5, BLOCK_MS = 20 };

struct stream_model {
    char key[64];
    uint32_t last;      /* The newest entry. */
    uint32_t delivered; /* The number of entries that the consumer group has received. */
    struct stream_entry {
        bool is_delivered, is_pending;
        uint32_t reader;
    } entries[ROUNDS * ADDED_MAX + 1];
};

static void name_streams(struct episode *e, struct stream_model streams[STREAMS])
{
    for (uint32_t i = 0; i < STREAMS; i++) {
        snprintf(streams[i].key, sizeof streams[i].key, "%s.%u", e->name, i);
    }
}

/* Checks an entry of a reply, and returns its number, or 0 after a failure. */
static uint32_t entry_number(struct episode *e, const struct stream_model *stream, slice_t entry)
{
    uint64_t number = reply_number(reply_element(entry, 0));
    bool is_known = number <= stream->last && reply_number(reply_element(reply_element(entry, 1), 1)) == number;
    return expect(e, is_known, "RP-stream: a reply has an entry that nobody added") ? (uint32_t)number : 0;
}

/* --- XREAD */

enum sequel { KEEP, TRIM, REPLACE, DELETE_ENTRY, DELETE_KEY, SEQUELS };

/* Adds an entry, in one pipeline with a command that may remove it again. */
static void add_with_sequel(struct episode *e, struct stream_model *stream, enum sequel sequel)
{
    char second[128] = "PING";
    uint32_t number = ++stream->last;
    if (sequel == TRIM) {
        snprintf(second, sizeof second, "XTRIM %s MAXLEN 0", stream->key);
    } else if (sequel == REPLACE) {
        stream->last++;
        snprintf(second, sizeof second, "XADD %s MAXLEN 1 %u-0 n %u", stream->key, stream->last, stream->last);
    } else if (sequel == DELETE_ENTRY) {
        snprintf(second, sizeof second, "XDEL %s %u-0", stream->key, number);
    } else if (sequel == DELETE_KEY) {
        snprintf(second, sizeof second, "DEL %s", stream->key);
    }
    episode_send(e, CONTROL, "XADD %s %u-0 n %u\n%s", stream->key, number, number, second);
    expect_reply(e, episode_receive(e, CONTROL), "$");
    expect(e, !reply_begins(episode_receive(e, CONTROL), "-"), "RP-result: expected no error");
}

static void send_read(struct episode *e, uint32_t reader, const struct stream_model *stream,
                      const struct stream_model *other, bool uses_dollar)
{
    char from[16] = "$";
    if (!uses_dollar) {
        snprintf(from, sizeof from, "%u-0", stream->last);
    }
    if (episode_draw(e, 2)) {
        episode_send(e, reader, "XREAD BLOCK 0 STREAMS %s %s", stream->key, from);
    } else {
        episode_send(e, reader, "XREAD COUNT 1 BLOCK 0 STREAMS %s %s %u-0 %s", other->key, stream->key, other->last,
                     from);
    }
}

static void read_round(struct episode *e, struct stream_model *stream, const struct stream_model *other)
{
    enum sequel sequel = episode_draw(e, 3) == 0 ? KEEP : episode_draw(e, SEQUELS);
    bool uses_dollar = episode_draw(e, 2);
    /* Only a read that names its ID, of an entry that stays, has the same result whenever it reaches the leader. */
    bool depends_on_timing = uses_dollar || sequel != KEEP;
    uint32_t readers = 1 + episode_draw(e, READERS), wanted = stream->last + 1;
    for (uint32_t i = 0; i < readers; i++) {
        send_read(e, i, stream, other, uses_dollar);
    }
    episode_sleep(e, depends_on_timing ? PLACING_US : 0);
    if (episode_draw(e, 4) == 0) {
        expect_unblocked(e, --readers, "_");
    }
    add_with_sequel(e, stream, sequel);
    for (uint32_t i = 0; i < readers; i++) {
        slice_t reply = episode_receive(e, i);
        bool is_right = entry_number(e, stream, reply_element(reply_field(reply, stream->key), 0)) == wanted;
        (depends_on_timing ? expect_if_healthy : expect)(e, is_right && reply_count(reply) == 1,
                                                         "RP-stream: a blocked XREAD misses entry %u", wanted);
    }
}

void scenario_stream_reads(struct episode *e)
{
    struct stream_model streams[STREAMS] = {0};
    name_streams(e, streams);
    for (uint32_t round = 0; round < ROUNDS && episode_active(e); round++) {
        uint32_t chosen = episode_draw(e, STREAMS);
        read_round(e, &streams[chosen], &streams[1 - chosen]);
    }
    expect_reply(e, episode_retry(e, 0, "XREAD BLOCK %u STREAMS %s $", BLOCK_MS, streams[0].key), "_");
}

/* --- XREADGROUP */

static void record_deliveries(struct episode *e, struct stream_model *stream, uint32_t reader, slice_t entries,
                              bool no_ack)
{
    for (uint32_t i = 0, previous = 0; i < reply_count(entries); i++) {
        uint32_t number = entry_number(e, stream, reply_element(entries, i));
        expect(e, number > previous && !stream->entries[number].is_delivered,
               "RP-stream: entry %u is delivered twice or out of order", number);
        stream->entries[number] = (struct stream_entry){.is_delivered = true, .is_pending = !no_ack, .reader = reader};
        stream->delivered++;
        previous = number;
    }
}

/* Blocks the readers, adds entries, and unblocks those that still wait when the first has its reply. */
static void group_round(struct episode *e, struct stream_model streams[STREAMS], struct stream_model *stream,
                        bool reads_both)
{
    uint32_t count = 1 + episode_draw(e, ADDED_MAX);
    bool no_ack = episode_draw(e, 4) == 0;
    for (uint32_t i = 0; i < READERS; i++) {
        char command[80];
        snprintf(command, sizeof command, "XREADGROUP GROUP g c%u COUNT %u BLOCK 0%s", i, count,
                 no_ack ? " NOACK" : "");
        if (!reads_both || episode_draw(e, 2)) {
            episode_send(e, i, "%s STREAMS %s >", command, stream->key);
        } else {
            episode_send(e, i, "%s STREAMS %s %s > >", command, streams[0].key, streams[1].key);
        }
    }
    episode_sleep(e, episode_draw(e, BLOCK_MS * MS));
    for (uint32_t left = 1 + episode_draw(e, ADDED_MAX); left > 0; left--) {
        stream->last++;
        expect_reply(e, episode_retry(e, CONTROL, "XADD %s %u-0 n %u", stream->key, stream->last, stream->last), "$");
    }
    episode_await_any(e, READERS);
    for (uint32_t i = 0; i < READERS; i++) {
        episode_unblock(e, i, "TIMEOUT");
        slice_t reply = episode_receive(e, i);
        expect(e, !reply_begins(reply, "-"), "RP-result: expected no error");
        for (uint32_t k = 0; k < STREAMS; k++) {
            slice_t entries = reply_field(reply, streams[k].key);
            expect(e, reply_count(entries) <= count, "RP-result: expected at most %u entries", count);
            record_deliveries(e, &streams[k], i, entries, no_ack);
        }
    }
    /* A read of several streams gives back the entries that arrive after its reply, and others may pass those. */
    episode_sleep(e, reads_both ? PLACING_US : 0);
    for (uint32_t number = 1; !reads_both && number <= stream->delivered; number++) {
        expect_if_healthy(e, stream->entries[number].is_delivered, "RP-stream: entry %u is skipped", number);
    }
}

/* Compares a reader's pending entries with the model, and acknowledges some. After a fault, entries may be pending that
 * the reader has not received. */
static void check_pending(struct episode *e, struct stream_model *stream, uint32_t reader)
{
    slice_t reply = episode_retry(e, reader, "XREADGROUP GROUP g c%u STREAMS %s 0", reader, stream->key);
    slice_t entries = reply_field(reply, stream->key);
    bool is_listed[sizeof stream->entries / sizeof stream->entries[0]] = {0};
    for (uint32_t i = 0; i < reply_count(entries); i++) {
        is_listed[entry_number(e, stream, reply_element(entries, i))] = true;
    }
    for (uint32_t number = 1; number <= stream->last; number++) {
        struct stream_entry *entry = &stream->entries[number];
        (entry->is_delivered ? expect : expect_if_healthy)(
            e, is_listed[number] == (entry->is_pending && entry->reader == reader), "RP-stream: entry %u is wrongly %s",
            number, is_listed[number] ? "pending" : "not pending");
        if (is_listed[number] && episode_draw(e, 2)) {
            expect_integer(e, episode_retry(e, CONTROL, "XACK %s g %u-0", stream->key, number), 1);
            entry->is_pending = false;
        }
    }
}

void scenario_stream_groups(struct episode *e)
{
    struct stream_model streams[STREAMS] = {0};
    name_streams(e, streams);
    for (uint32_t i = 0; i < STREAMS; i++) {
        expect_reply(e, episode_retry(e, CONTROL, "XGROUP CREATE %s g 0 MKSTREAM", streams[i].key), "+OK");
    }
    bool reads_both = episode_draw(e, 2);
    for (uint32_t round = 0; round < ROUNDS && episode_active(e); round++) {
        struct stream_model *stream = &streams[episode_draw(e, STREAMS)];
        group_round(e, streams, stream, reads_both);
        check_pending(e, stream, episode_draw(e, READERS));
    }
    for (struct stream_model *stream = streams; stream < streams + STREAMS; stream++) {
        for (uint64_t since_us = e->sim->now_us;
             stream->delivered < stream->last && episode_poll(e, since_us, "the remaining entries");) {
            slice_t reply = episode_call(e, 0, "XREADGROUP GROUP g c0 STREAMS %s >", stream->key);
            record_deliveries(e, stream, 0, reply_field(reply, stream->key), false);
        }
    }
}
