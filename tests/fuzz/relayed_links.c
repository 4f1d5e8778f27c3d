/* Fuzzes the messages of relayed links and of flow control, which a gateway and a member send to a whole member.
 *
 * Each step is a u8 with the flags below, the numbers of a struct relay_message, and a record (fuzz_input.h). */
#include "fuzz_input.h"
#include "fuzz_node.h"
#include "relay_peers.h"

enum { FROM_MEMBER = 1, RAW_RELAY = 2, RAW_FLOW = 4, WITH_HANDSHAKE = 8, ENDS_TURN = 16, STEPS_MAX = 64, TURN_MS = 50 };

static struct one_node o;

static void run_step(struct reader *r, link_id_t link, uint8_t flags)
{
    struct relay_message m = {.type = reader_u8(r)};
    uint64_t uuid = reader_u8(r);
    m.gateway = id_of_gateway(uuid);
    m.member = (node_id_t)take_number(r);
    uint64_t *numbers[] = {&m.number, &m.carrier_total, &m.carrier_acknowledged, &m.total, &m.acknowledged};
    for (size_t i = 0; i < COUNT(numbers); i++) {
        *numbers[i] = take_number(r);
    }
    struct buf bytes = {0};
    if (flags & WITH_HANDSHAKE) {
        put_handshake(&bytes, hello_of_gateway(&o, uuid));
    }
    buf_append_slice(&bytes, take_record(r));
    m.bytes = buf_slice(&bytes);
    m.total += bytes.len;
    if (flags & (RAW_RELAY | RAW_FLOW)) {
        say_notice(&o, link, flags & RAW_RELAY ? ADMIN_RELAY : ADMIN_FLOW, m.bytes);
    } else {
        say_relay(&o, link, m);
    }
    buf_fini(&bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size));
    fuzz_node_start(&o, 1, 0);
    link_id_t member = link_other_member(&o), gateway = link_gateway(&o, 1);
    for (int i = 0; i < STEPS_MAX && r.ok && reader_left(&r) > 0; i++) {
        uint8_t flags = reader_u8(&r);
        run_step(&r, flags & FROM_MEMBER ? member : gateway, flags);
        if (flags & ENDS_TURN) {
            one_run(&o, TURN_MS);
        }
    }
    one_run(&o, 5 * (uint64_t)o.options.election_ms_max); /* No channel may outlive its silent carrier. */
    syn_assert(o.node->relay->by_key.count == 0 && o.node->links.count == 0);
    node_check(o.node);
    one_stop(&o);
    return 0;
}
