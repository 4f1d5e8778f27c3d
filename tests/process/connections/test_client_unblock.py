"""CLIENT UNBLOCK on every blocking command: the client continues, and no lock or message is lost or orphaned."""
import select

from harness import SLOW, Cluster, acquire, expect_error, wait_for
from resp import Client, RespError, as_map, encode
from streams_compare import Redis
from support.blocking import waits
from traits import traits

TRAITS = traits(pbft=True, tls=True)

ERROR = 'UNBLOCKED client unblocked via CLIENT UNBLOCK'


def unblocked(client, other, *words, how=()):
    """Blocks `other` on the command `words`, unblocks it through `client`, and returns the reply that `other` gets."""
    who = other.cmd('CLIENT', 'ID')
    other.send(' '.join(map(str, words)).encode() + b'\r\n')
    wait_for(f'{words[0]} to wait', lambda: waits(client, who))
    assert client.cmd('CLIENT', 'UNBLOCK', who, *how) == 1, words
    reply = other.read()
    assert other.cmd('PING') == 'PONG' and not waits(client, who) and client.cmd('CLIENT', 'UNBLOCK', who) == 0, words
    return reply


def test_as_redis():
    """Compares with Redis the replies to an unblocked stream reader, and to malformed CLIENT UNBLOCK commands."""
    said = []
    with Redis() as redis, Cluster(1) as cluster:
        for port in redis.port, cluster.nodes[0].resp:
            with Client(port, timeout=20 * SLOW) as one, Client(port, timeout=20 * SLOW) as other:
                one.cmd('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM')
                heard = []
                for how in (), ('timeout',), ('ERROR',):
                    heard.append(str(unblocked(one, other, 'XREAD', 'BLOCK', 0, 'STREAMS', 's', '$', how=how)))
                    heard.append(str(unblocked(one, other, 'XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 100000, 'STREAMS', 's', '>', how=how)))
                for words in ([], ['x'], ['1', 'x'], ['x', 'x'], ['1', 'ERROR', 'x'], ['99999'], ['-1'], ['01'], ['9223372036854775808'], ['']):
                    one.send(b'*%d\r\n$6\r\nCLIENT\r\n$7\r\nUNBLOCK\r\n' % (2 + len(words)) + b''.join(b'$%d\r\n%s\r\n' % (len(w), w.encode()) for w in words))
                    heard.append(str(one.read()))
                said.append(heard)
    assert said[0] == said[1], said


def test_every_command_that_waits():
    with Cluster(3) as cluster, cluster.nodes[0].client() as one, cluster.nodes[0].client() as other:
        held = {name: acquire(one, name, 'TTL', 100000) for name in ('a', '{t}1')}
        read = acquire(other, 'r', 'TTL', 100000, mode='SHARED')
        acquire(one, 'r', 'TTL', 100000, mode='SHARED')
        one.cmd('QUEUE.CREATE', 'q')
        locks = [['LOCK.ACQUIRE', 'a', 'X', 'WAIT', 100000], ['LOCK.ACQUIRE', 'a', 'X', 'WAIT', 'FOREVER', 'IDEM', 'i'],
                 ['LOCK.ACQUIREALL', 'X', 2, '{t}1', '{t}2', 'WAIT', 100000], ['LOCK.CONVERT', 'r', read['lock_id'], 'X', 'WAIT', 100000]]
        cases = {'TIMEOUT not granted': locks,
                 '[]': [['QUEUE.CONSUME', 'q', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 100000]]}
        for begins, commands in cases.items():
            for words in commands:
                assert str(unblocked(one, other, *words)).startswith(begins), words
                assert str(unblocked(one, other, *words, how=['ERROR'])) == ERROR, words
        for name, lock in held.items():
            assert one.cmd('LOCK.RELEASE', name, lock['lock_id']) == 1
            acquire(one, name)
        assert other.cmd('LOCK.RELEASE', 'r', read['lock_id']) == 1, 'who did not get more keeps what it had'


def test_unblocking_a_wait_for_a_fill_lease():
    with Cluster(3) as cluster, cluster.nodes[0].client() as one, cluster.nodes[0].client() as other:
        right = as_map(one.cmd('CACHE.LEASE', 'k', 'FILL', 100000))
        assert as_map(unblocked(one, other, 'CACHE.LEASE', 'k', 'WAIT', 50000))[b'result'] == b'wait'
        assert str(unblocked(one, other, 'CACHE.LEASE', 'k', 'WAIT', 50000, how=['ERROR'])) == ERROR
        assert one.cmd('SET', 'k', 'v', 'FILL', right['token']) == 'OK'


def test_unblock_races_with_a_lock_grant():
    """A grant races with CLIENT UNBLOCK. Either the client holds the lock, or it gets an error and the lock is free."""
    seen = set()
    with Cluster(3) as cluster, cluster.nodes[1].client() as one, cluster.nodes[0].client() as other, cluster.nodes[0].client() as third:
        who = other.cmd('CLIENT', 'ID')
        for turn in range(60):
            name, mode = f'l{turn}', ('TIMEOUT', 'ERROR')[turn % 2]
            held = acquire(one, name, 'TTL', 100000)
            other.send(f'LOCK.ACQUIRE {name} X TTL 100000 WAIT 50000\r\n'.encode())
            wait_for('it to wait', lambda: waits(third, who))
            if turn % 3:
                one.send(f"LOCK.RELEASE {name} {held['lock_id']}\r\n".encode())
                third.cmd('CLIENT', 'UNBLOCK', who, mode)
            else:
                third.send(f'CLIENT UNBLOCK {who} {mode}\r\n'.encode())
                one.send(f"LOCK.RELEASE {name} {held['lock_id']}\r\n".encode())
                third.read()
            assert one.read() == 1
            try:
                assert other.cmd('LOCK.RELEASE', name, as_map(other.cmd_reply())['lock_id']) == 1
                seen.add('granted')
            except RespError as refused:
                assert refused.word == {'TIMEOUT': 'TIMEOUT', 'ERROR': 'UNBLOCKED'}[mode], refused
                seen.add(mode)
            acquire(one, name)
    assert len(seen) > 1, seen


@traits(tier='extended')
def test_unblock_races_with_a_stream_entry():
    """XADD races with CLIENT UNBLOCK. A NOACK entry cannot be redelivered, so this read or the next must return it."""
    with Cluster(3) as cluster, cluster.nodes[0].client() as one, cluster.nodes[0].client() as other, cluster.nodes[2].client() as writer:
        who = other.cmd('CLIENT', 'ID')
        one.cmd('XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM')
        read, got = ('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 1000, 'NOACK', 'STREAMS', 's', '>'), []
        for turn in range(150):
            other.send(encode(*read))
            wait_for('it to wait, or to have what the last turn left', lambda: waits(one, who) or select.select([other.sock], [], [], 0)[0])
            asked = [(writer, encode('XADD', 's', '*', 'turn', turn)), (one, encode('CLIENT', 'UNBLOCK', who, 'ERROR'))]
            for client, words in asked[::-1 if turn % 4 == 0 else 1]:
                client.send(words)
            writer.read(), one.read()
            reply = other.read()
            got += reply[0][1] if isinstance(reply, list) else []
        got += (other.cmd(*read) or [[None, []]])[0][1]
        assert sorted(int(fields[1]) for _, fields in got) == list(range(150)), len(got)


def test_unblock_affects_only_the_first_blocked_command_of_a_pipeline():
    with Cluster(1) as cluster, cluster.nodes[0].client() as one, cluster.nodes[0].client() as other:
        for name in 'a', 'b':
            acquire(one, name, 'TTL', 100000)
        who = other.cmd('CLIENT', 'ID')
        other.send(b'PING\r\nLOCK.ACQUIRE a X WAIT 90000\r\nLOCK.ACQUIRE b X WAIT 90000\r\nPING\r\n')
        assert other.cmd_reply() == 'PONG'
        wait_for('it to wait', lambda: waits(one, who))
        assert one.cmd('CLIENT', 'UNBLOCK', who, 'ERROR') == 1
        expect_error('UNBLOCKED', other.cmd_reply)
        assert waits(one, who) and one.cmd('CLIENT', 'UNBLOCK', who) == 1
        expect_error('TIMEOUT', other.cmd_reply)
        assert other.cmd_reply() == 'PONG'
