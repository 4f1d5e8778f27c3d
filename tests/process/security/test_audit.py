"""The audit log records who forced a lock, deleted data or changed the members, even if the names contain control characters."""
import contextlib
import json

from harness import Cluster, acquire, expect_error, needs_raft, wait_for
from resp import RespError, encode
from support.gateways import behind_gateways


def audited(node):
    """Returns the message of each audit line in the node's JSON log."""
    lines = [json.loads(line) for line in node.log().splitlines()]
    return [line['msg'] for line in lines if line['event'] == 'audit']


def test_a_forced_lock_names_who_did_it():
    with Cluster(3, env={'LOG_FORMAT': 'json'}) as cluster:
        node = cluster.nodes[1]
        with node.client() as client:
            port = client.sock.getsockname()[1]
            client.cmd('CLIENT', 'SETNAME', 'deploy')
            acquire(client, 'stuck\n\x1b[31m\x00', 'OWNER', 'a')
            client.cmd('LOCK.FORCE', 'stuck\n\x1b[31m\x00', 'REASON', 'it hangs')
        wait_for('the audit line', lambda: audited(node))
        assert audited(node) == [f'done user=default addr=127.0.0.1:{port} name=deploy: LOCK.FORCE "stuck\n\x1b[31m\x00" REASON "it hangs"']
        assert node.request('POST', '/lock/force', {'resource_id': 'web', 'reason': 'test'})[0] == 200
        assert wait_for('its line', lambda: audited(node)[1:])[0].endswith(': LOCK.FORCE web REASON test')
        assert not audited(cluster.nodes[0]), 'the node that was asked says it, and no other'


def test_bulk_deletions_name_who_did_them_at_members_and_gateways():
    commands = ['QUEUE.SEEK t GROUP g BEGIN', 'QUEUE.DISCARD t GROUP g', 'QUEUE.CANCEL t t:0:7 t:0:8', 'XTRIM t MAXLEN 0',
                'XGROUP SETID t g $', 'QUEUE.FORGET t GROUP g', 'QUEUE.ALTER t MAXAGE 100000', 'QUEUE.PURGE t',
                'QUEUE.DELETE t', 'FLUSHDB', 'FLUSHALL', 'CONFIG SET maxmemory-policy allkeys-lru']
    routine = ['QUEUE.CREATE t PARTITIONS 1', 'QUEUE.PUBLISH t x', 'XGROUP CREATE t g 0', 'QUEUE.CANCEL t t:0:7',
               'XADD s * f v', 'XTRIM s MAXLEN 0', 'CONFIG GET port', 'QUEUE.CREATE web']
    with behind_gateways(members=1, env={'LOG_FORMAT': 'json'}) as (cluster, gateway):
        for node in (gateway, cluster.nodes[0]):
            with node.client() as client:
                who = f'done user=default addr=127.0.0.1:{client.sock.getsockname()[1]}'
                for command in routine + commands:
                    client.cmd(*command.split())
                client.send(encode('EVAL', "redis.call('FLUSHDB')", 0) + encode('CLIENT', 'SETNAME', 'later'))
                assert [client.cmd_reply() for _ in range(2)] == [None, 'OK']
            assert node.request('DELETE', '/topic/web')[0] == 200
            wait_for('the last line', lambda: ': QUEUE.DELETE web' in node.log())
            assert audited(node)[:-1] == [f'{who}: {command}' for command in [*commands, 'FLUSHDB']], audited(node)


def test_a_change_of_members_names_who_did_it():
    needs_raft('the members are fixed')
    with Cluster(3, env={'LOG_FORMAT': 'json'}) as cluster:
        node = cluster.nodes[0]
        with node.client() as client:
            expect_error('ERR', client.cmd, 'CLUSTER.ADD', 'nonsense')
            while not any(line.startswith('done') for line in audited(node)):
                with contextlib.suppress(RespError):
                    client.cmd('CLUSTER.REMOVE', 'n3')
        first, *_, last = audited(node)
        assert first.startswith('refused user=default addr=127.0.0.1:') and 'error="ERR ' in first and first.endswith(': CLUSTER.ADD nonsense'), first
        assert last.startswith('done ') and last.endswith(': CLUSTER.REMOVE n3'), last
