"""Tests `synaxis backup --dir --keep`, the metric of the last backup, and the owner of restored files."""
import fcntl
import functools
import os
import pwd
import re
import shutil
import time

from harness import IN_REDIS, PBFT, Cluster, Skip, expect_error, needs_raft, released, retry, wait_for, wait_raised
from support.backups import back_up, restore, tool
from support.compat_data import speaker
from support.pbft import destroy
from traits import traits

TRAITS = traits(pbft=True)

LAST_BACKUP = 'synaxis_backup_last_success_timestamp_seconds'


def back_up_into(folder, cluster, *options, code=0):
    return tool('backup', '--dir', folder, '--nodes', f'127.0.0.1:{cluster.nodes[0].resp}', *options, code=code)


def dated(name, date):
    """Returns the name of a backup with its date replaced."""
    return re.sub(r'\d{8}T', f'{date}T', name)


def last_backup(node):
    """Returns the node's time of the last backup, or None if it exports none."""
    found = re.search(rf'^{LAST_BACKUP}{{.*}} (\d+)$', node.request('GET', '/metrics')[1], re.M)
    return found and int(found[1])


def test_retention_deletes_only_its_own_old_files():
    with Cluster(1) as cluster:
        wait_raised(cluster)
        folder = os.path.join(cluster.base, 'backups')
        back_up_into(folder, cluster)
        [first] = os.listdir(folder)
        assert re.fullmatch(r'synaxis-\d{8}T\d{6}Z(-[0-9a-f]{16})?\.backup', first), first
        path = functools.partial(os.path.join, folder)
        assert (os.stat(folder).st_mode & 0o777, os.stat(path(first)).st_mode & 0o777) == (0o700, 0o600)
        old = [dated(first, date) for date in (20200101, 20200102)]
        abandoned, running = (dated(first, date) + '.unfinished' for date in (20190101, 20190102))
        foreign = ['mine.backup', old[0] + '.gz', 'synaxis-20190101T000000Z-0123456789abcdef.backup', running]
        for name in (*old, abandoned, *foreign):
            shutil.copy(path(first), path(name))
        text, link, directory = (dated(first, date) for date in (20180101, 20180102, 20180103))
        with open(path(text), 'w', encoding='ascii') as stream:
            stream.write('This file has the name of a backup, but is none.\n')
        os.symlink('mine.backup', path(link))
        os.mkdir(path(directory))
        foreign += [text, link, directory]
        with open(path(running), 'rb') as writer:
            fcntl.flock(writer, fcntl.LOCK_EX)
            before = set(os.listdir(folder))
            assert 'deleted 1 old backup\n' in back_up_into(folder, cluster, '--keep', '3')
            [second] = set(os.listdir(folder)) - before
            assert set(os.listdir(folder)) == {second, first, old[1], *foreign}
            assert 'another backup is writing' in back_up(cluster, path(running.removesuffix('.unfinished')), code=74)
            assert os.path.getsize(path(running)) == os.path.getsize(path(first))


def test_the_new_backup_stays_if_the_clock_was_set_back():
    with Cluster(1) as cluster:
        folder = os.path.join(cluster.base, 'backups')
        back_up_into(folder, cluster)
        [first] = os.listdir(folder)
        future = dated(first, 29990101)
        os.rename(os.path.join(folder, first), os.path.join(folder, future))
        back_up_into(folder, cluster, '--keep', '1')
        [left] = os.listdir(folder)
        assert left != future and 'backup_of' in tool('inspect', os.path.join(folder, left))


def test_a_failed_backup_deletes_nothing_and_is_not_reported():
    with Cluster(1) as cluster:
        folder, node = os.path.join(cluster.base, 'backups'), cluster.nodes[0]
        back_up_into(folder, cluster)
        [first] = os.listdir(folder)
        for date in (20200101, 20200102):
            shutil.copy(os.path.join(folder, first), os.path.join(folder, dated(first, date)))
        os.remove(os.path.join(folder, first))
        before = sorted(os.listdir(folder))
        node.terminate()
        node.start()
        cluster.wait_ready()
        # With a limit on file sizes, the backup fails after it has opened its file.
        limited = ('sh', '-c', 'trap "" XFSZ; ulimit -f 0; exec "$@"', 'sh')
        said = tool('backup', '--dir', folder, '--keep', '1', '--nodes', f'127.0.0.1:{node.resp}', code=74, wrapper=limited)
        assert 'File too large' in said and sorted(os.listdir(folder)) == before and last_backup(node) is None
        assert 'cannot create the directory' in back_up_into(os.path.join(folder, 'no', 'parent'), cluster, code=74)


def test_wrong_arguments_are_explained():
    for words, advice in (((), 'name a file'), (('file', '--keep', '2'), '--keep needs --dir'), (('file', '--dir', 'd'), 'not both'),
                          (('--dir', 'd', '--keep', '0'), 'a number from 1')):
        assert advice in tool('backup', *words, code=2)


def test_the_least_user_backs_up_and_all_nodes_export_the_time():
    with Cluster(3) as cluster:
        wait_raised(cluster)
        folder, login = os.path.join(cluster.base, 'backups'), ('--user', 'backup', '--password', 'secret')
        with cluster.nodes[0].client() as client:
            retry(client.cmd, 'ACL', 'SETUSER', 'backup', 'on', '>secret', '+cluster.backup')
            assert 'NOPERM' in back_up_into(folder, cluster, *login, code=1)
            expect_error('ERR', client.cmd, 'CLUSTER.BACKUP', 'DONE', 'twice')
            retry(client.cmd, 'ACL', 'SETUSER', 'backup', '%R~*')
        assert [last_backup(node) for node in cluster.nodes] == [None] * len(cluster.nodes)
        began = int(time.time())
        # Under PBFT a node does not believe its peers, so each must be listed.
        nodes = ','.join(f'127.0.0.1:{node.resp}' for node in (cluster.nodes if PBFT else cluster.nodes[:1]))
        assert 'will not show' not in tool('backup', '--dir', folder, '--nodes', nodes, *login)
        for node in cluster.nodes:
            assert began - 1 <= wait_for('the time of the backup', lambda node=node: last_backup(node)) <= time.time() + 1


@traits(tier='extended')
def test_a_reinstalled_pbft_cluster_keeps_its_predecessors_backups():
    with Cluster(4, pbft=True) as cluster:
        folder = os.path.join(cluster.base, 'backups')

        def back_up_through(node):
            tool('backup', '--dir', folder, '--keep', '1', '--nodes', f'127.0.0.1:{node.resp}')
            return set(os.listdir(folder))

        wait_identity(cluster)
        first = back_up_through(cluster.nodes[0])
        rebuilt = cluster.nodes[3]  # It gets the identity with the snapshot that the backup has caused.
        destroy([rebuilt])
        rebuilt.start()
        wait_identity(cluster)
        old = back_up_through(rebuilt)
        assert len(old) == 1 and old != first

        destroy(cluster.nodes)
        cluster.start()
        wait_identity(cluster)
        both = back_up_through(cluster.nodes[0])
        assert len(both) == 2 and old < both


@traits(tier='extended')
def test_an_upgraded_pbft_cluster_deletes_no_backup_without_an_id():
    with Cluster(4, pbft=True, start=False) as cluster:
        folder = os.path.join(cluster.base, 'backups')
        for node in cluster.nodes:
            node.start(released('d033241'))
        cluster.wait_ready()
        wait_for('version 12', lambda: backup_settings(cluster.nodes[0])['version'] == 12)
        for _ in range(2):
            assert 'old files remain' in back_up_into(folder, cluster, '--keep', '1', code=74)
        unnamed = set(os.listdir(folder))
        for node in cluster.nodes:
            node.terminate()
            node.start()
            cluster.wait_ready()
        wait_for('the upgrade', lambda: speaker(cluster.nodes[0])('CLUSTER.UPGRADE'))
        wait_identity(cluster)
        for _ in range(2):
            back_up_into(folder, cluster, '--keep', '1')
        assert len(unnamed) == 2 and len(os.listdir(folder)) == 3 and unnamed < set(os.listdir(folder))


def backup_settings(node):
    return speaker(node)('CLUSTER.BACKUP', 'SETTINGS')


def wait_identity(cluster):
    """Waits until all nodes report the same ID for their backups."""
    def agree():
        ids = {backup_settings(node)['cluster_id'] for node in cluster.nodes}
        return len(ids) == 1 and ids != {''}
    wait_for('the identity', agree, 60)


def owners(folder):
    return {os.stat(os.path.join(folder, name)).st_uid for name in ('.', *os.listdir(folder))}


def test_root_leaves_files_that_the_service_can_open():
    needs_raft('one node alone cannot be rescued')
    if os.geteuid() != 0 or IN_REDIS:
        raise Skip('only root can give the files of a data directory away')
    service = pwd.getpwnam('daemon')
    with Cluster(1) as old, Cluster(1, start=False) as new:
        path, settings, node = os.path.join(old.base, 'file.backup'), os.path.join(old.base, 'synaxis.conf'), new.nodes[0]
        back_up(old, path)
        assert 'belongs to user root: if the node runs as another user' in restore(path, new)

        shutil.rmtree(node.data)
        os.mkdir(node.data)
        os.chown(node.data, service.pw_uid, service.pw_gid)
        assert 'belongs to user daemon\n' in restore(path, new) and owners(node.data) == {service.pw_uid}

        os.rename(node.data, node.data + '.lost')
        tool('rescue', node.data + '.lost', '--yes', env=node.env)
        assert owners(node.data) == {service.pw_uid}

        shutil.rmtree(node.data)
        with open(settings, 'w', encoding='ascii'):
            os.chown(settings, 0, service.pw_gid)
        tool('restore', path, '--config', settings, env=node.env)
        assert owners(node.data) == {service.pw_uid}
        new.start()
        node.terminate()
        assert owners(node.data) == {service.pw_uid}, 'a node that root started left files to root'
