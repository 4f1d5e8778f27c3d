"""The audit log records who forced a lock or changed the members, even if the names contain control characters."""
import contextlib
import json

from harness import Cluster, acquire, expect_error, needs_one_program, needs_raft, wait_for
from resp import RespError


def audited(node):
    """Returns the message of each audit line in the node's JSON log."""
    lines = [json.loads(line) for line in node.log().splitlines()]
    return [line['msg'] for line in lines if line['event'] == 'audit']


def test_a_forced_lock_names_who_did_it():
    needs_one_program('it has no audit lines')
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


def test_a_change_of_members_names_who_did_it():
    needs_one_program('it has no audit lines')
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
