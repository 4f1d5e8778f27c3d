"""Writes and reads values that take several parts."""
from harness import CALM, PBFT, SLOW
from resp import RespError, encode

MB = 1 << 20
# On a busy disk, large writes can exceed the default request timeout, and under PBFT the default CLOCK_SLACK.
PATIENT = {**CALM, 'REQUEST_TIMEOUT': '60000', **({'CLOCK_SLACK': '30000'} if PBFT else {})}
MIB = 1 << 20


def value_of(size, seed=1):
    """Returns `size` deterministic bytes in which no two megabytes are equal."""
    line = b''.join(b'%08x' % (i * 2654435761 + seed & 0xffffffff) for i in range(12345))
    return (line * (size // len(line) + 1))[:size]


def read_bulk(client):
    """Reads one bulk string into a preallocated buffer, to avoid repeated copying."""
    while b'\r\n' not in client.buffer:
        client.buffer += client.sock.recv(65536)
    if client.buffer[:1] == b'>':
        client.pushes.append(client.read_push())
        return read_bulk(client)
    head, _, rest = client.buffer.partition(b'\r\n')
    assert head[:1] == b'$', head[:200]
    size = int(head[1:])
    if size < 0:
        client.buffer = rest
        return None
    whole = bytearray(size + 2)
    have = min(len(rest), len(whole))
    whole[:have] = rest[:have]
    client.buffer = rest[have:]
    view = memoryview(whole)
    while have < len(whole):
        got = client.sock.recv_into(view[have:])
        assert got > 0, f'closed after {have} of {size} bytes'
        have += got
    assert whole[-2:] == b'\r\n'
    return bytes(whole[:-2])


def get(client, *command):
    client.sock.settimeout(60 * SLOW)
    client.send(encode(*command))
    return read_bulk(client)


def owed(client):
    """Returns the number of clients on this node that have unread replies."""
    return sum(' omem=0 ' not in line for line in client.cmd('CLIENT', 'LIST').splitlines())


def put(client, *command):
    client.sock.settimeout(60 * SLOW)
    client.send(encode(*command))
    return client.cmd_reply(150 * SLOW)


def error_of(call, *args):
    try:
        answer = call(*args)
    except RespError as error:
        return error.text
    raise AssertionError(f'no error, but {answer!r}')


def comparable(reply):
    if isinstance(reply, list):
        return [comparable(item) for item in reply]
    return reply.text if isinstance(reply, RespError) else reply


def pipeline(client, commands):
    client.send(b''.join(encode(*command) for command in commands))
    return [comparable(client.read()) for _ in commands]


def transaction(client, commands):
    return pipeline(client, [('MULTI',), *commands, ('EXEC',)])[-1]
