"""A rolling upgrade from cluster version 8 under load. That version's limits hold until the cluster version is raised."""
from harness import BINARY, CALM, Cluster, cluster_version, needs_one_program, released, wait_for, wait_raised
from resp import RespError, encode
from support.all_clients import Clients
from support.upgrades import fill_logs, start_as, stop
from traits import traits

TRAITS = traits(tier='full', long_timeout=True)

PART, LARGE = 'x' * 700000, 'x' * 1100000
FILL_LIST = ['EVAL', "for i = 1, 5 do redis.call('RPUSH', KEYS[1], string.rep('x', 700000)) end", 1, 'k']
# Each of these pipelines exceeds one limit of version 8.
OVERSIZED = {
    'element': [['RPUSH', 'k', LARGE]],
    'stream entry': [['XADD', 'k', '1-1', 'f', LARGE]],
    'message': [['PUBLISH', 'channel', LARGE]],
    'string': [['SETRANGE', 'k', len(LARGE), 'x']],
    'command': [['RPUSH', 'k', *[PART] * 4]],
    'transaction': [['MULTI'], *[['RPUSH', 'k', PART]] * 4, ['EXEC']],
    'commands': [['MULTI'], *[['INCR', 'k']] * 10001, ['EXEC']],
    'watched keys': [['WATCH', *range(1100)]],
    'reply': [FILL_LIST, ['LPOP', 'k', 5]],
    'script reply': [FILL_LIST, ['EVAL', "return redis.call('LPOP', KEYS[1], 2)", 1, 'k']],
    'script text': [['EVAL', f'return 1 -- {PART[:70000]}', 0]],
    'script memory': [['EVAL', "local s, t = string.rep('x', 1e5), {} for i = 1, 200 do t[i] = i .. s end", 0]],
    'script work': [['EVAL', "for i = 1, 1e3 do for j = 1, 1e4 do end redis.call('INCR', KEYS[1]) end", 1, 'k'], ['GET', 'k']],
    'stream read': [['XADD', 'k', '1-1', 'f', PART[:40000]], ['MULTI'], ['XRANGE', 'k', '-', '+'], ['EXEC']],
    'key name': [['SET', PART[:2000], 1]],
    'consumer name': [['XGROUP', 'CREATE', 'k', 'g', 0, 'MKSTREAM'], ['XGROUP', 'CREATECONSUMER', 'k', 'g', PART[:200]]],
    'channel name': [['PUBLISH', PART[:3000], 'x']],
}


def errors_in(reply):
    if isinstance(reply, list):
        return [word for item in reply for word in errors_in(item)]
    return [reply.word] if isinstance(reply, RespError) else []


def outcome(node, commands):
    """Returns the first words of a pipeline's errors, its last reply unless that has an error, and the type of the key afterwards."""
    with node.client(timeout=60) as client:
        client.cmd('DEL', 'k')
        client.send(b''.join(encode(*command) for command in commands))
        replies = [client.read() for _ in commands]
        return errors_in(replies), errors_in(replies[-1]) or replies[-1], client.cmd('TYPE', 'k')


def outcomes(node):
    return {name: outcome(node, commands) for name, commands in OVERSIZED.items()}


def upgrade(pbft):
    needs_one_program('this test has its own')
    old = released('68e3423')
    with Cluster(4 if pbft else 3, env={**CALM, 'GROUPS': '2', 'REQUEST_TIMEOUT': '30s'}, start=False, pbft=pbft) as cluster:
        start_as(cluster, old)
        wait_raised(cluster)
        refusals = outcomes(cluster.nodes[0])
        assert all(errors for errors, _, _ in refusals.values()), refusals
        with Clients(cluster.nodes) as clients:
            def restart(node, binary):
                stop(node)
                node.start(binary)
                cluster.wait_ready()
                clients.go_on(f'the restart of {node.name}')

            def check_refusals(node):
                changed = {name: (refusals[name], got) for name, got in outcomes(node).items() if got != refusals[name]}
                assert cluster_version(node) == 8 and not changed, f'{node.name}: {changed!r:.2000}'

            clients.go_on('the start')
            first, *middle, last = cluster.nodes
            restart(first, BINARY)
            check_refusals(first)
            fill_logs(cluster)
            restart(first, old)  # The release opens what this binary has stored at version 8.
            for node in (first, *middle):
                restart(node, BINARY)
            check_refusals(last)
            restart(last, BINARY)
            if not pbft:  # Under PBFT, the version rises by itself.
                check_refusals(last)
                with first.client() as client:
                    wait_for('the cluster to be raised', lambda: client.cmd('CLUSTER.UPGRADE') == 'OK')
            wait_for('a new cluster version', lambda: all(cluster_version(node) > 8 for node in cluster.nodes))
            clients.go_on('the new version')
            refused = {name: errors for name, (errors, _, _) in outcomes(last).items() if errors}
            assert not refused, f'refused after the upgrade: {refused}'
            restart(first, BINARY)
            clients.check()


def test_upgrade_from_version_8():
    upgrade(pbft=False)


def test_upgrade_from_version_8_under_pbft():
    upgrade(pbft=True)
