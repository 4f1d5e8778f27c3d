"""Runs docs/archive-copy.md and deploy/ship-archive.sh with rclone, whose storage is a local directory."""
import os
import re
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from backups.test_archiver import check_restores, say, started
from harness import BINARY, ROOT, wait_for
from support.archiver import Archiver
from support.backups import flip
from test_drivers import need
from traits import traits

TRAITS = traits(tier='full')


class Operator:
    """Runs commands in the folder that holds the archive, with an rclone configuration of its own."""

    def __init__(self, folder: str) -> None:
        self.folder = Path(folder)
        for name in 'bin', 'storage':
            (self.folder / name).mkdir()
        (self.folder / 'bin/synaxis').symlink_to(os.path.abspath(BINARY))
        (self.folder / 'rclone.conf').write_text(f'[storage]\ntype = alias\nremote = {folder}/storage\n')
        self.env = {'PATH': f"{folder}/bin:{ROOT}/deploy:{os.environ['PATH']}", 'RCLONE_CONFIG': f'{folder}/rclone.conf',
                    'HOME': folder, 'TMPDIR': folder}

    def run(self, script: str, code: int = 0) -> str:
        script = script.replace('/usr/share/synaxis/', '').replace('/var/backups/synaxis/', '')
        done = subprocess.run(['bash', '-c', script], cwd=self.folder, env=self.env, capture_output=True, text=True, check=False)
        assert done.returncode == code, f'{script}: {done.returncode}: {done.stdout}{done.stderr}'
        return done.stdout + done.stderr

    def stored(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.folder.glob('storage/synaxis/*')}


def test_the_copy_is_encrypted_outlasts_local_losses_and_is_pruned_only_to_a_restorable_base() -> None:
    need('rclone')
    page = Path(ROOT, 'docs/archive-copy.md').read_text('utf-8')
    set_up, fetch = re.findall(r'```sh\n(.*?)```', page, re.S)
    copy, prune = re.findall(r'\* +root (.*)', page)
    prune_all = prune.replace(' 30 ', ' 0 ')
    with started(1) as cluster, Archiver(cluster) as archiver:
        say(cluster.nodes[0], 'SET', 'first', 'write')
        archiver.catch_up()
        archiver.proc.send_signal(signal.SIGUSR1)
        wait_for('a second base', lambda: len(archiver.files('base-*')) == 2, 60)
        say(cluster.nodes[0], 'SET', 'last', 'write')
        archiver.stop()
        operator = Operator(cluster.base)
        assert 'would not be encrypted' in operator.run(copy.replace('offsite:', 'storage:'), 1)

        base = Path(archiver.files('base-*')[-1])
        whole = base.read_bytes()
        base.write_bytes(whole[:-1])  # The copy then looks like that of an interrupted upload.
        operator.run(set_up)
        before = operator.stored()
        assert before and not any(b'synaxis' in content or '-' in path.name for path, content in before.items())
        assert 'nothing was deleted' in operator.run(prune_all, 1)
        assert operator.stored() == before

        base.write_bytes(whole)
        oldest, *_, newest = archiver.files('log-*')
        os.remove(oldest)
        flip(newest, 10)
        os.truncate(archiver.files('base-*')[0], 10)
        assert operator.run(copy) == ''
        shutil.rmtree(archiver.path)
        os.mkdir(archiver.path)
        assert 'has no base' in operator.run(copy, 1)
        assert operator.run(prune) == ''
        assert set(before.values()) < set(operator.stored().values())

        assert operator.run(prune_all) == ''
        operator.run(fetch)
        os.rename(operator.folder / 'fetched', archiver.path)
        assert archiver.files('base-*.backup') == [str(base)] and not os.path.exists(oldest)
        check_restores(archiver, first='write', last='write')


def test_the_copy_of_an_earlier_cluster_is_not_pruned() -> None:
    need('rclone')
    set_up = re.findall(r'```sh\n(.*?)```', Path(ROOT, 'docs/archive-copy.md').read_text('utf-8'), re.S)[0]
    with tempfile.TemporaryDirectory() as folder:
        operator = Operator(folder)
        for _ in range(2):
            with started(1) as cluster, Archiver(cluster) as archiver:
                archiver.catch_up()
                archiver.stop()
                shutil.rmtree(f'{folder}/archive', ignore_errors=True)
                shutil.copytree(archiver.path, f'{folder}/archive')
            operator.run(set_up)
        both = operator.stored()
        assert 'an earlier cluster' in operator.run('ship-archive.sh prune 0 offsite:', 1)
        assert operator.stored() == both


def test_only_one_run_a_day_lists_the_copy() -> None:
    need('rclone')
    set_up = re.findall(r'```sh\n(.*?)```', Path(ROOT, 'docs/archive-copy.md').read_text('utf-8'), re.S)[0]
    copy = 'ship-archive.sh copy archive offsite:'
    with tempfile.TemporaryDirectory() as folder:
        operator = Operator(folder)
        operator.run('''mkdir archive; for name in base-10-1.backup log-{10..29}.segment; do echo $name >archive/$name; done
                        printf '#!/bin/sh\\ncat today' >bin/date; chmod +x bin/date; echo 2030-01-01 >today''')
        operator.run(set_up)
        shipped = operator.stored()
        operator.run(set_up)  # A repeated set-up must keep the password.
        assert len(shipped) == 21 and operator.stored() == shipped

        # rclone reports a name that it cannot decrypt whenever it reads the directory.
        operator.run('touch storage/synaxis/marker')

        def lists() -> int:
            return operator.run(f'RCLONE_LOG_LEVEL=DEBUG {copy}').count('Skipping undecryptable')

        assert lists() == 0
        operator.run('echo new >archive/log-30.segment')
        assert lists() == 0 and operator.run('rclone cat offsite:log-30.segment') == 'new\n'

        operator.run('rclone deletefile offsite:log-15.segment; echo 2030-01-02 >today')
        assert [lists(), lists()] == [1, 0] and len(operator.stored()) == 23

        operator.run('echo newer >archive/log-31.segment; mv storage/synaxis storage/away; touch storage/synaxis')
        operator.run(f'! RCLONE_RETRIES=1 {copy}')
        operator.run(f'rm storage/synaxis; mv storage/away storage/synaxis; {copy}')
        assert operator.run('rclone cat offsite:log-31.segment') == 'newer\n'

        assert operator.run(f'rm -r storage/synaxis; {copy}') == '' and len(operator.stored()) == 23
        assert 'the copy is complete' in operator.run(f'XDG_CACHE_HOME=/dev/null {copy}')
