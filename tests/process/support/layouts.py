"""Starts clusters whose nodes serve different services."""
import contextlib

from harness import Cluster, acquire, expect_error, needs_raft, retry, wait_raised
from resp import RespError, as_map, encode, text

THREE = ('lock_manager', 'queue_node', 'cache_node')
WITH_CACHE = {'STREAMS_WITH': 'cache'}
CALL = 'return redis.call(unpack(ARGV))'


def cluster_of(types, env=None, **options):
    if len(types) == 1:
        return Cluster(1, env={'NODE_TYPE': types[0], **(env or {})}, **options)
    needs_raft('all nodes serve the same')
    return Cluster(len(types), env=env, per_node={f'n{i}': {'NODE_TYPE': word} for i, word in enumerate(types, 1)}, **options)


@contextlib.contextmanager
def started(types=THREE, env=None):
    with cluster_of(types, env) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            yield cluster, client


def transaction(client, *commands):
    client.cmd('MULTI')
    for command in commands:
        client.cmd(*command.split())
    return client.cmd('EXEC')


def pipelined(client, commands):
    """Returns the replies, with an error's first word in its place, and without the values that depend on the server."""
    client.send(b''.join(encode(*command) for command in commands))
    replies = []
    for name, *_ in commands:
        reply = client.read()
        reply = reply.word if isinstance(reply, RespError) else text(reply)
        replies.append(sorted(reply) if name == 'KEYS' else min(reply, 1) if name in ('TTL', 'EXPIRETIME') else reply)
    return replies


def typed(types, **options):
    """Returns a cluster in which each node has the NODE_TYPE that `types` gives for its name."""
    return Cluster(len(types), names=list(types), per_node={name: {'NODE_TYPE': word} for name, word in types.items()}, **options)


def types_of(node):
    with node.client() as client:
        return {as_map(row)['id']: as_map(row)['node_type'] for row in client.cmd('CLUSTER.NODES')}


def fill(node):
    """Stores a lock, keys and messages through one node. Returns the lock's fencing token."""
    with node.client() as client:
        token = acquire(client, 'payroll', 'OWNER', 'alice', 'TTL', 600000)['token']
        for i in range(20):
            retry(client.cmd, 'SET', f'key{i}', f'value{i}')
            retry(client.cmd, 'QUEUE.PUBLISH', 'mail', f'letter {i}')
    return token


def check(node, token):
    """Checks that everything stored by fill() is visible through this node."""
    with node.client() as client:
        text = expect_error('LOCKED', retry, client.cmd, 'LOCK.ACQUIRE', 'payroll', 'EXCLUSIVE', 'OWNER', 'bob')
        assert f'token {token}' in text, text
        assert [retry(client.cmd, 'GET', f'key{i}') for i in range(20)] == [f'value{i}' for i in range(20)]
        assert retry(client.cmd, 'DBSIZE') == 20
        assert len(retry(client.cmd, 'KEYS', '*')) == 20
        info = as_map(retry(client.cmd, 'QUEUE.INFO', 'mail'))
        assert info['messages'] == 20, info
