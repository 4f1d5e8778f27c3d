"""Tests `synaxis restore --check`, the flushes that a restore lists, and its pause of lock grants."""
import re
import time
from pathlib import Path

from harness import Cluster, acquire, expect_error, needs_raft, wait_raised
from support.archiver import Archiver
from support.backups import back_up, fill, flip, tool
from support.compat_data import speaker
from support.pbft import destroy
from traits import traits


def source() -> Cluster:
    needs_raft('PBFT has no archive')
    return Cluster(1, sharded=True)


def test_a_check_beside_a_running_node_changes_nothing() -> None:
    with source() as cluster:
        node, path, scratch = cluster.nodes[0], f'{cluster.base}/backup', Path(cluster.base, 'scratch')
        env = {**node.env, 'TMPDIR': str(scratch)}
        fill(speaker(node))
        back_up(cluster, path)
        assert 'set TMPDIR' in tool('restore', path, '--check', env=env, code=74)
        scratch.mkdir()
        for data_dir in (node.data, f'{scratch}/absent'):
            said = tool('restore', path, '--check', '--data-dir', data_dir, env=env)
            assert 'the check passed' in said and 'no new lock for 30 s' in said, said
        assert 'GROUPS' in tool('restore', path, '--check', env={**env, 'GROUPS': '37'}, code=2)
        assert 'promote' in tool('restore', cluster.base, '--check', '--follow', env=env, code=2)
        flip(path, 500)
        assert 'passed' not in tool('restore', path, '--check', env=env, code=65)
        assert not list(scratch.iterdir()) and speaker(node)('GET', 'key7') == 'value7'


def test_a_restored_backup_does_not_grant_a_lock_that_was_taken_after_it() -> None:
    with source() as old, Cluster(1, start=False, env={'LOCK_TTL': '1h'}) as new:
        path = f'{old.base}/backup'
        back_up(old, path)
        acquire(old.nodes[0].client(), 'payroll')
        said = tool('restore', path, env=new.nodes[0].env)
        assert 'no new lock for 3600 s' in said and 'warning' not in said, said
        new.start()
        assert 'was restored' in expect_error('LOCKED', acquire, new.nodes[0].client(), 'payroll')


def test_a_restore_lists_its_flushes_and_delays_only_new_grants() -> None:
    with source() as old, Archiver(old) as archive, Cluster(1, start=False, env={'LOCK_TTL': '1h'}) as new:
        client, env = old.nodes[0].client(), {**new.nodes[0].env, 'TMPDIR': old.base}
        archive.catch_up()
        session = speaker(old.nodes[0])('SESSION.CREATE', 'TTL', 600000)
        held = acquire(client, 'payroll', 'SESSION', session)
        archive.catch_up()
        for command in ('FLUSHALL', 'SELECT 2', 'FLUSHDB'):
            client.cmd(*command.split())
        archive.stop()

        said = tool('restore', archive.path, '--check', env=env)
        flushes = re.findall(r'replayed (FLUSH.*) at .* before it is (\S+)', said)
        assert sorted(name for name, _ in flushes) == ['FLUSHALL', 'FLUSHDB of database 2'], said
        said = tool('restore', archive.path, '--until', '2999-01-01', env=env, code=65)
        assert 'is in the future' in said and '--until' not in said, said
        assert 'FLUSH' not in tool('restore', archive.path, '--until', flushes[0][1], env=env)

        new.start()
        say, client = speaker(new.nodes[0]), new.nodes[0].client()
        say('SESSION.KEEPALIVE', session)
        assert acquire(client, 'payroll', 'SESSION', session)['token'] == held['token']
        for command in ('LOCK.RENEW', 'LOCK.RELEASE', 'LOCK.RELEASE'):
            assert say(command, 'payroll', held['lock_id']) == 1
        for name in ('payroll', '{a}', '{b}', '{c}'):
            assert 'was restored' in expect_error('LOCKED', acquire, client, name)


@traits(tier='extended')
def test_the_pause_is_counted_from_the_start() -> None:
    for count in (1, 4):
        with Cluster(count, pbft=count > 1) as cluster:
            path = f'{cluster.base}/backup'
            wait_raised(cluster)
            back_up(cluster, path)
            words = ['restore', path, '--lock-pause', '2s', '--cluster-time', str(int(time.time()))]
            tool(*words, '--check', env={**cluster.nodes[0].env, 'TMPDIR': cluster.base})
            destroy(cluster.nodes)
            for node in cluster.nodes:
                tool(*words, env=node.env)
            time.sleep(2.5)  # The downtime must exceed the pause.
            started = time.monotonic()
            cluster.start()
            acquire(cluster.nodes[0].client(timeout=90), 'payroll', 'WAIT', 60000)
            assert time.monotonic() - started >= 2
