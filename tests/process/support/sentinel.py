"""Subscribes to the announcements of a sentinel."""
from harness import SLOW
from resp import text


def subscriber(node, command, name, proto=3):
    client = node.client(proto=proto)
    client.send(f'{command} {name}\r\n'.encode())
    assert (client.read_push(10 * SLOW) if proto == 3 else text(client.read(10 * SLOW))) == [command.lower(), name, 1]
    return client
