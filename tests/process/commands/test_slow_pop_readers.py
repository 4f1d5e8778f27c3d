"""A client that reads a blocking pop's reply slowly gets the element once. tests/nodes/test_slow_readers.c adds faults."""
import signal
import socket

from harness import SLOW, needs_one_program, needs_raft, retry, wait_for
from resp import ProtocolError, encode
from support.blocking import info, wait_blocked
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='full')

JOB = b'x' * 12_000_000  # This is more than the sockets' buffers hold.


def serve_without_reading(node, other, key):
    client = node.client(timeout=60)
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    client.send(encode('BLPOP', key, 0))
    wait_blocked(node, 1)
    retry(other.cmd, 'RPUSH', key, JOB)
    client.sock.settimeout(60 * SLOW)
    assert client.sock.recv(1, socket.MSG_PEEK) == b'*'
    return client


def has_received(client):
    try:
        return client.read()[1] == JOB
    except (OSError, ProtocolError):
        return False


def test_a_slow_reader_gets_its_element_once():
    needs_raft('there are no gateways')
    needs_one_program('older nodes put the element back', since=13)
    with behind_gateways(1, 1, {'REQUEST_TIMEOUT': '5000'}) as (cluster, gateway), cluster.nodes[0].client(timeout=60) as other:
        readers = {key: serve_without_reading(node, other, key) for key, node in (('direct', cluster.nodes[0]), ('relayed', gateway))}
        # An element that was popped later, with the longest lease, shows that the first leases have ended.
        serve_without_reading(gateway, other, 'abandoned').close()
        wait_for('the abandoned element', lambda: other.cmd('LLEN', 'abandoned') == 1, 60)
        for key, reader in readers.items():
            assert has_received(reader) and reader.cmd('LLEN', key) == 0, key
        wait_for('the confirmations', lambda: info(cluster.nodes[0], 'stats', 'unconfirmed_pops') == 0)
        assert other.cmd('EXISTS', *readers) == 0


def test_a_frozen_gateway_does_not_finish_a_reply_whose_element_has_returned():
    needs_raft('there are no gateways')
    needs_one_program('older nodes finish the reply', since=13)
    with behind_gateways(1, 1, {'REQUEST_TIMEOUT': '5000'}) as (cluster, gateway), cluster.nodes[0].client(timeout=60) as other:
        reader = serve_without_reading(gateway, other, 'jobs')
        gateway.freeze()
        wait_for('the element to return', lambda: other.cmd('LLEN', 'jobs') == 1, 60)
        gateway.signal(signal.SIGCONT)
        wait_for('the connection to be closed', lambda: info(gateway, 'clients', 'connected_clients') == 1)
        assert not has_received(reader)
