"""Tests what reads an archive: `synaxis inspect`, `restore --until`, the standby and `promote`."""
import datetime
import json
import os
import pathlib
import re
import shutil
import struct
import subprocess

from harness import BINARY, Cluster, acquire, expect_error, needs_raft, wait_for
from support.archive_sizes import uncompressed
from support.archiver import Archiver, mark_times
from support.backups import consume_all, fill, tool
from support.compat_data import speaker
from support.deployment import nodes_in_redis
from traits import traits

TRAITS = traits(tier='full')


def source(count=1, **options):
    needs_raft('PBFT has no archive')
    return Cluster(count, **options)


def iso(time_ms):
    return f'{datetime.datetime.fromtimestamp(time_ms // 1000, datetime.UTC):%FT%T}.{time_ms % 1000:03}Z'


def address(cluster):
    return ['--nodes', f'127.0.0.1:{cluster.nodes[0].resp}', *cluster.nodes[0].tls_options()]


def inspect(path, code=0):
    return json.loads(tool('inspect', path, '--json', code=code))


class Standby:
    """Runs `synaxis restore --follow` with a node's settings, within a `with` block."""

    def __init__(self, path, node, *options, wrapper=()):
        self.node, self.words, self.proc = node, ['restore', path, '--follow', *options], None
        self.wrapper = wrapper

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.kill()

    def start(self):
        with open(self.node.log_path, 'ab') as log:
            # pylint: disable-next=consider-using-with
            self.proc = subprocess.Popen([*self.wrapper, BINARY, *self.words], stdout=log, stderr=log, env={**os.environ, **self.node.env})
        return self

    def kill(self):
        self.proc.kill()
        self.proc.wait()

    def wait(self, condition):
        """Returns the first status that meets the condition."""
        def check():
            assert self.proc.poll() is None, self.node.log()
            done = subprocess.run([BINARY, 'inspect', self.node.data, '--json'], capture_output=True, check=False)
            status = json.loads(done.stdout or '{}')
            return status.get('running') and 'standby' in status and condition(status) and status
        return wait_for('the status of the standby', check, timeout=60)

    def reach(self, time_ms):
        return self.wait(lambda status: status['replayed_until_ms'] >= time_ms)

    def promote(self, *options, code=0):
        said = tool('promote', *options, code=code, env=self.node.env)
        assert code != 0 or self.proc.wait(60) == 0
        return said


@traits(tier='default')
def test_a_restore_goes_back_to_before_the_deletions_that_inspect_lists():
    with source(sharded=True) as old, Archiver(old) as archive, Cluster(1, start=False) as new:
        say, client, env = speaker(old.nodes[0]), old.nodes[0].client(), new.nodes[0].env
        archive.catch_up()
        _, done, taken = fill(say)
        say('ACL', 'SETUSER', 'alice', 'on', 'nopass', '+get', '~*')
        held = acquire(client, 'payroll', 'OWNER', 'alice', 'TTL', 600000)
        script = say('SCRIPT', 'LOAD', "if ARGV[1] == 'yes' then redis.call('flu' .. 'shdb') end")
        archive.catch_up()
        for command in ('FLUSHALL', 'QUEUE.DELETE jobs', 'SELECT 2', 'MULTI', 'FLUSHDB', 'EXEC', 'SELECT 3',
                        f'EVALSHA {script} 0 no', f'EVALSHA {script} 0 yes'):
            client.cmd(*command.split())
        archive.stop()

        found = inspect(archive.path)
        assert sorted((row['command'], row['database'], row['topic']) for row in found['deletions']) == [
            ('FLUSHALL', None, ''), ('FLUSHDB', 2, ''), ('FLUSHDB', 3, ''), ('QUEUE.DELETE', 0, 'jobs')], found
        assert found['restorable'][0]['from'] in tool('restore', archive.path, '--until', '1d ago', env=env, code=65)
        assert 'in the future' in tool('restore', archive.path, '--until', '2999-01-01', env=env, code=65)
        assert 'write a time' in tool('restore', archive.path, '--until', 'soon', env=env, code=2)
        before = found['deletions'][0]['restore_until']
        assert before in tool('restore', archive.path, '--until', before, '--lock-pause', '0', env=env)
        new.start()
        say = speaker(new.nodes[0])
        assert [say('GET', f'key{i}') for i in range(200)] == [f'value{i}' for i in range(200)]
        came = {message['payload'] for message in consume_all(say, 'jobs', 'billing')}
        assert came | {message['payload'] for message in taken} == {f'job{i}' for i in range(60)} and not came & done
        assert 'alice' in say('ACL', 'USERS')
        assert say('LOCK.INFO', 'payroll')['holders'][0]['owner'] == 'alice'
        assert int(acquire(new.nodes[0].client(), 'other')['token']) > int(held['token'])


def forged(segment, old, new, record_type=b''):
    """Replaces bytes in a segment's records, or only in those of one type, and corrects their checksums."""
    rest, out = segment, b''
    while rest:
        size, crc = 5 + struct.unpack_from('<I', rest, 1)[0], 0xffffffff
        record = rest[:size].replace(old, new) if rest.startswith(record_type) else rest[:size]
        for byte in record:
            crc ^= byte
            for _ in range(8):
                crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
        out, rest = out + record + struct.pack('<I', crc ^ 0xffffffff), rest[size + 4:]
    return out


@traits(tier='extended')
def test_damage_is_named_with_the_last_time_that_can_be_restored():
    with source() as old, Archiver(old) as archive, Cluster(1, start=False) as new:
        env = new.nodes[0].env
        for value in ('first', 'second', 'third'):  # Each run of the archiver has its own segments.
            archive.catch_up()
            speaker(old.nodes[0])('SET', 'key', value)
            archive.stop()
            archive.start()
        archive.kill()
        base = pathlib.Path(archive.files('base-*.backup')[-1])
        prefix, time_ms = base.stem.rsplit('-', 1)
        broken = base.with_stem(f'{prefix}-{int(time_ms) + 1}')
        broken.write_bytes(base.read_bytes()[:-1])
        assert broken.name in inspect(archive.path, code=65)['problems'][0]['problem']
        with Cluster(1, start=False) as other:  # The older base leads to the end too.
            assert broken.name in tool('restore', archive.path, env=other.nodes[0].env)
        broken.unlink()

        segment, = (path for path in map(pathlib.Path, archive.files('*.segment')) if b'second' in uncompressed(path))
        whole = uncompressed(segment)
        for problem, content in (('digest', forged(whole, b'second', b'forged')), ('damaged', whole.replace(b'second', b'broken')),
                                 ('cut short', whole[:whole.index(b'second')]), ('missing', None)):
            segment.unlink()
            if content:
                segment.write_bytes(content)
            said = tool('restore', archive.path, env=env, code=65)
            last = re.search(r'--until (\S+Z)', said)[1]
            assert problem in said and segment.name in said, said
            if problem != 'digest':
                found = inspect(archive.path, code=65)
                assert segment.name in found['problems'][0]['problem'] and found['restorable'][-1]['until'] == last, found
        with Standby(archive.path, new.nodes[0]) as standby:
            standby.wait(lambda status: segment.name in status['problem'])
            assert last in standby.promote('--old-cluster-stopped', code=65)
            standby.promote('--old-cluster-stopped', '--until', last)
        new.start()
        assert speaker(new.nodes[0])('GET', 'key') == 'first'


def test_marks_from_the_future_neither_commit_a_switch_nor_stand_for_earlier_times():
    with source() as old, Archiver(old) as archive, Cluster(1, start=False) as new:
        archive.catch_up()
        tool('switch', *address(old))
        archive.catch_up()
        archive.stop()
        segment = pathlib.Path(archive.files('log-*')[-1])
        last_ms = mark_times(segment)[-1]
        segment.write_bytes(forged(segment.read_bytes(), struct.pack('<Q', last_ms), struct.pack('<Q', last_ms + 3600000), b'M'))
        assert 'interrupted' in tool('restore', archive.path, '--until', iso(last_ms + 60000), env=new.nodes[0].env, code=65)
        with Standby(archive.path, new.nodes[0]) as standby:
            standby.wait(lambda status: 'from the future' in status['problem'])
            for options in (address(old), ['--old-cluster-stopped']):
                assert 'from the future' in standby.promote(*options, code=1)
        tool('switch', '--abandon', *address(old))


def test_a_standby_survives_a_crash_and_a_gap_and_is_promoted_after_a_disaster():
    with source() as old, Cluster(1, start=False, env={'LOCK_TTL': '1h'}) as new:
        say, node, copy = speaker(old.nodes[0]), new.nodes[0], os.path.join(old.base, 'copy')
        with Standby(copy, node) as standby:
            number = standby.wait(lambda status: status['problem'])['standby']
            assert 'another standby' in tool(*standby.words, env=node.env, code=69)
            for name in ('before', 'after'):
                say('RPUSH', 'list', name)
                with Archiver(old, name=name) as archive:
                    end_ms = archive.catch_up()
                    archive.stop()
                shutil.copytree(archive.path, copy, dirs_exist_ok=True)
                assert 'lag_ms' in standby.reach(end_ms)
            assert len(inspect(copy, code=65)['restorable']) >= 2
            standby.kill()
            assert not inspect(node.data, code=1)['running']
            assert 'no standby is running' in standby.promote('--old-cluster-stopped', code=69)
            assert node.start().wait() != 0 and 'synaxis promote' in node.log()
            assert standby.start().reach(end_ms)['standby'] == number

            assert 'may still grant locks' in standby.promote('--timeout', '1ms', code=1)
            unarchived = acquire(old.nodes[0].client(), 'payroll')
            old.nodes[0].kill()
            shutil.rmtree(copy)  # The standby now has the only copy, and must keep it.
            standby.promote('--old-cluster-stopped', '--until', '1h ago', code=74)
            standby.promote('--old-cluster-stopped')
        new.start()
        assert speaker(node)('LRANGE', 'list', 0, -1) == ['before', 'after']
        expect_error('LOCKED', acquire, node.client(), 'payroll')
        assert int(speaker(node)('SESSION.CREATE')) > int(unarchived['token'])


@traits(tier='extended')
def test_a_switch_promotes_only_one_of_two_standbys():
    with source() as old, Archiver(old) as archive, Cluster(2, start=False) as new:
        with Standby(archive.path, new.nodes[0]) as first, Standby(archive.path, new.nodes[1]) as second:
            first.reach(1)
            tool('switch', *address(old))
            first.wait(lambda status: status['switch'] == 'sealed')
            assert 'may still grant locks' in first.promote('--timeout', '1ms', code=1)
            tool('switch', '--abandon', *address(old))
            assert 'still serves clients' in first.promote(*address(old), code=1)
            speaker(old.nodes[0])('SET', 'key', 'last')
            tool('switch', *address(old))
            second.reach(archive.catch_up())
            archive.stop()
            first.promote(*address(old))
            assert 'has already been promoted' in first.promote(*address(old), code=69)
            assert 'standby' in second.promote(*address(old), code=1)
            archive.start()
            second.wait(lambda status: status['switch'] == 'committed')
            assert 'was committed to standby' in second.promote('--old-cluster-stopped', code=1)
        shutil.rmtree(new.nodes[1].data)
        new.start()
        assert speaker(new.nodes[1])('GET', 'key') == 'last'
        acquire(new.nodes[1].client(), 'payroll')


def promote_two_machines(promote):
    with source(sharded=True) as old, Archiver(old) as archive, Cluster(2, start=False) as new:
        first, second = (Standby(archive.path, node, '--cluster-time', '1') for node in new.nodes)
        with first, second:
            assert first.reach(1)['standby'] == second.reach(1)['standby']
            fill(speaker(old.nodes[0]))
            promote(old, archive, first, second)
        new.start()
        say = speaker(new.nodes[1])
        assert [say('GET', f'key{i}') for i in range(200)] == [f'value{i}' for i in range(200)]
        acquire(new.nodes[0].client(), 'payroll', 'WAIT', 9000)


def test_the_machines_of_a_standby_agree_in_a_switch():
    def promote(old, archive, first, second):
        second.kill()
        tool('switch', *address(old))
        first.promote('--force', *address(old))
        archive.stop()
        with Archiver(old, name='later') as later:  # This base is too new for the second machine.
            later.catch_up()
            later.stop()
        shutil.copytree(later.path, archive.path, dirs_exist_ok=True)
        second.start().wait(lambda status: status['switch'] == 'committed')
        second.promote()
        os.rename(second.node.data, second.node.data + '.promoted')
        second.start().wait(lambda status: status['switch'] == 'committed')
        assert 'may already have promoted' in second.promote(code=1)
        second.kill()
        shutil.rmtree(second.node.data)
        os.rename(second.node.data + '.promoted', second.node.data)
    promote_two_machines(promote)


def test_the_machines_of_a_standby_agree_after_a_disaster():
    def promote(old, archive, first, second):
        archive.catch_up()
        times = re.search(r'--until \S+ --cluster-time \d+', first.promote('--old-cluster-stopped', code=2))[0].split()
        first.promote('--old-cluster-stopped', '--lock-pause', '0', *times)
        speaker(old.nodes[0])('FLUSHALL')  # The second machine has received more of the archive.
        second.reach(archive.catch_up())
        second.promote('--old-cluster-stopped', '--lock-pause', '0', *times)
    promote_two_machines(promote)


def test_a_standby_deletes_the_message_files_that_it_no_longer_needs():
    with source() as old, Archiver(old) as archive, Cluster(1, start=False) as new:
        client, payload = old.nodes[0].client(timeout=60), 'x' * 500000
        with Standby(archive.path, new.nodes[0]) as standby:
            standby.reach(1)
            for i in range(400):
                client.cmd('XADD', 'passing', 'MAXLEN', 60, '*', 'field', payload)
                client.cmd('XADD', 'kept', '*', 'field', i)
            standby.reach(archive.catch_up())
            files = pathlib.Path(new.nodes[0].data)
            wait_for('the deletion', lambda: sum(path.stat().st_size for path in files.glob('*back-*')) < 130e6)
            standby.promote('--old-cluster-stopped')
        new.start()
        say = speaker(new.nodes[0])
        assert [entry[1][1] for entry in say('XRANGE', 'kept', '-', '+')] == [str(i) for i in range(400)]
        assert say('XRANGE', 'passing', '-', '+', 'COUNT', 1)[0][1][1] == payload


@traits(tier='default')
def test_a_standby_in_redis_leaves_a_running_node_of_the_same_name_alone():
    with source() as old, Archiver(old) as archiver, nodes_in_redis(1, start=False) as (new, redis):
        node = new.nodes[0]
        node.env['DATA_DIR'] = node.data
        speaker(old.nodes[0])('SET', 'key', 'value')
        with Standby(archiver.path, node) as standby:
            standby.reach(archiver.catch_up())
            tool('switch', *address(old))
            tool('promote', *address(old), env=node.env)
        new.start()
        owner = redis.ask('HGET', 'synaxis:{n1}', 'owner')
        for options in ([], ['--follow']):
            assert 'already holds' in tool('restore', archiver.path, *options, code=65, env=node.env)
        assert redis.ask('HGET', 'synaxis:{n1}', 'owner') == owner
        assert node.terminate() == 0
        new.start()
        assert speaker(node)('GET', 'key') == 'value'
