"""Tests that damaged requests from a gateway abort no member."""
import contextlib
import itertools
import struct

from harness import free_port, wait_for
from resp import RespError
from support.command_table import all_calls
from support.gateways import FrameRelay, behind_gateways
from traits import traits

TRAITS = traits(tier='full')

FORWARD, PUBSUB, SERVICE_ENGINE = 3, 13, 12
GATEWAY_REPORT = 62
REQUEST, NUMBER_ON_LINK = 3, 5  # These are fields of a FORWARD message.
INTEGER_BYTES, LENGTH_BYTES, COUNT_BYTES = {0xcc: 1, 0xcd: 2, 0xce: 4, 0xcf: 8}, {0xc4: 1, 0xc5: 2, 0xc6: 4}, {0xdc: 2, 0xdd: 4}


def unpack(data, at=0):
    """Returns the MessagePack value at an offset, and the offset after it. Frames have only integers, byte strings and arrays."""
    tag, at = data[at], at + 1
    size = {**INTEGER_BYTES, **LENGTH_BYTES, **COUNT_BYTES}.get(tag, 0)
    number, at = int.from_bytes(data[at:at + size], 'big') if size else tag if tag < 0x80 else tag & 0xf, at + size
    if tag < 0x80 or tag in INTEGER_BYTES:
        return number, at
    if tag in LENGTH_BYTES:
        return data[at:at + number], at + number
    items = []
    for _ in range(number):
        item, at = unpack(data, at)
        items.append(item)
    return items, at


def pack(value):
    if isinstance(value, list):
        return struct.pack('>BI', 0xdd, len(value)) + b''.join(map(pack, value))
    return struct.pack('>BI', 0xc6, len(value)) + value if isinstance(value, bytes) else struct.pack('>BQ', 0xcf, value)


def payload_of(message):
    return next(value for value in message if isinstance(value, bytes))


def kind_of(message):
    payload = payload_of(message)
    return message[0] == FORWARD and message[1], payload[:1 if payload[0] == SERVICE_ENGINE else 2], len(payload) // 16


def damaged_copies(messages):
    """Yields the messages with each of their first bytes changed, and cut off there.

    A copy of a request has a new number, so that it is no duplicate. The headers come last, because damage there can make the member
    ignore the gateway's later requests."""
    for number, (at, change, message) in enumerate(itertools.product(reversed(range(120)), (0x01, 0xff, None), messages), 1_000_000):
        copy, payload = list(message), payload_of(message)
        if message[0] == FORWARD:
            copy[REQUEST] = copy[NUMBER_ON_LINK] = number
            payload = payload.replace(struct.pack('<Q', message[REQUEST]), struct.pack('<Q', number), 1)
        if at < len(payload):
            damaged = payload[:at + 1] if change is None else payload[:at] + bytes([payload[at] ^ change]) + payload[at + 1:]
            yield [damaged if isinstance(value, bytes) else value for value in copy]


def next_new_messages(gateway, relay, calls, kinds):
    """Makes calls until the gateway has sent messages of a new kind, and returns those."""
    new = {}
    while calls and not new:
        call = calls.pop(0)
        # Earlier damage may have changed the data so that a command fails or waits.
        with gateway.client(timeout=1) as client, contextlib.suppress(TimeoutError):
            for command in [*call.before, call.words]:
                with contextlib.suppress(RespError):
                    client.cmd(*command)
        while relay.bodies:
            sent = unpack(relay.bodies.pop())[0]
            new.update({kind_of(m): m for m in sent if m[0] in (FORWARD, PUBSUB) and kind_of(m) not in kinds})
    kinds.update(new)
    return new.values()


def test_damaged_requests_abort_no_member():
    with behind_gateways(0, members=1) as (cluster,):
        member, kinds = cluster.all[0], set()
        with member.client() as client:
            calls = [call for call in all_calls(client) if call.name != 'shutdown']
        while calls:
            with FrameRelay(free_port(), member) as relay:
                gateway = cluster.gateway(CLUSTER_NODES=f'127.0.0.1:{relay.port}')
                messages = next_new_messages(gateway, relay, calls, kinds)
                gateway.freeze()
                for message in damaged_copies(messages):
                    relay.inject(pack([message]))
                gateway.kill()
        assert len(kinds) > 50 and member.refused('forward') > 1000, (len(kinds), member.refused('forward'))
        with cluster.gateway().client() as client:
            assert wait_for('a write', lambda: client.cmd('SET', 'k', 1)) == 'OK'


def test_damaged_polls_for_changed_keys_abort_no_member() -> None:
    with behind_gateways(0, members=1) as (cluster,), FrameRelay(free_port(), cluster.all[0]) as relay, cluster.all[0].client() as writer:
        gateway = cluster.gateway(CLUSTER_NODES=f'127.0.0.1:{relay.port}')
        with gateway.client(proto=3) as client:
            client.cmd('CLIENT', 'TRACKING', 'ON')
            client.cmd('GET', 'k')
            gateway.freeze()
        requests = {kind_of(m): m for body in list(relay.bodies) for m in unpack(body)[0] if m[0] == FORWARD}
        for message in damaged_copies(requests.values()):
            relay.inject(pack([message]))
            assert writer.cmd('SET', 'k', 1) == 'OK'
        gateway.kill()


def test_false_reports_add_few_series_and_no_lines() -> None:
    numbers = itertools.count(1_000_000)

    def claim(relay: FrameRelay, release: bytes) -> None:
        """Sends a report with 255 broken links. Its high number makes the member ignore the gateway's own."""
        sent = (message for body in relay.bodies for message in unpack(body)[0] if message[0] == FORWARD)
        for report in itertools.islice((message for message in sent if payload_of(message)[1] == GATEWAY_REPORT), 1):
            payload = payload_of(report)[:2] + struct.pack('<IQQQI', 0, 2**64 - 1, 0, 0, len(release)) + release + b'\xff' + struct.pack('<I', 1) * 255
            report[NUMBER_ON_LINK] = next(numbers)
            relay.inject(pack([[payload if isinstance(value, bytes) else value for value in report]]))

    with behind_gateways(0, members=1) as (cluster,), contextlib.ExitStack() as stack, cluster.all[0].client() as client:
        member = cluster.all[0]
        relays = [stack.enter_context(FrameRelay(free_port(), member)) for _ in range(10)]
        for relay in relays:
            cluster.gateway(CLUSTER_NODES=f'127.0.0.1:{relay.port}')

        def all_claimed() -> bool:
            for i, relay in enumerate(relays):
                claim(relay, b'%d\r\nforged:"' % i + b'x' * 100)
            shown = client.cmd('INFO', 'synaxis')
            assert 'forged:' not in shown and member.request('GET', '/metrics')[1].count('synaxis_gateway_releases{') <= 9
            return ',other=2\r\n' in shown
        wait_for('eight releases, and the others together', all_claimed)
