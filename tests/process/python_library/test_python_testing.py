"""Tests synaxis.testing and its pytest fixtures."""
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

from harness import BINARY, Skip, wait_for
from support.leftovers import processes_using
from support.python_client_help import PACKAGE, raises, synaxis
from traits import traits

TRAITS = traits(tier='full')

PYTHON = '/usr/bin/python3'  # This interpreter sees Debian's pytest and build tools.
APPLICATION_TESTS = '''
import asyncio, pytest, synaxis

@pytest.mark.parametrize('run', range(2))
def test_each_test_has_an_empty_server(synaxis_client, run):
    with synaxis_client.semaphore('exports', permits=1):
        assert synaxis_client.command('INCR', 'runs') == 1

def test_asyncio(synaxis_server):
    async def main():
        async with synaxis.asyncio.connect(synaxis_server.url) as client:
            assert await client.cache.get('runs') is None
    asyncio.run(main())
'''
# The forked child inherits every pipe, and outlives its parent until its standard input is closed.
FORKING_PROGRAM = '''
import os, sys, synaxis.testing
server = synaxis.testing.Server()
if os.fork():
    print('ready', flush=True)
sys.stdin.read()
'''


def test_servers_are_separate_and_leave_nothing_behind():
    with tempfile.TemporaryDirectory() as folder, mock.patch('tempfile.tempdir', folder), mock.patch.dict(os.environ, RESP_PORT='1', SYNAXIS_USER='ann'):
        with synaxis.testing.Server(BINARY) as first, synaxis.testing.Server(BINARY, requirepass='a password that is long') as second:
            first.connect().cache.set('key', 'value')
            assert second.connect().cache.get('key') is None
        with raises(RuntimeError, 'CACHE_MEMORY'):
            synaxis.testing.Server(BINARY, CACHE_MEMORY='plenty')
        first.close()  # Closing twice is harmless.
        with raises(RuntimeError, 'exit code 1'):
            synaxis.testing.Server('/bin/false')
        with raises(FileNotFoundError, 'SYNAXIS_BINARY'):
            synaxis.testing.Server(f'{folder}/missing')
        assert not os.listdir(folder)
        Path(folder, 'empty').touch(0o755)
        with raises(OSError, 'Exec format error'):
            synaxis.testing.Server(f'{folder}/empty')


def check_killed_program(kill):
    with tempfile.TemporaryDirectory() as folder:
        env = {**os.environ, 'TMPDIR': folder, 'SYNAXIS_BINARY': os.path.abspath(BINARY)}
        with subprocess.Popen([sys.executable, '-c', FORKING_PROGRAM], cwd=PACKAGE, env=env, stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, start_new_session=True) as child:
            assert child.stdout.readline() == b'ready\n'
            assert os.listdir(folder) and processes_using(f'DATA_DIR={folder}')
            kill(child.pid, signal.SIGKILL)
            wait_for('the directory to be deleted', lambda: not os.listdir(folder))
        wait_for('the server and its supervisor to end', lambda: not processes_using(folder))


def test_a_killed_program_leaves_nothing_behind():
    check_killed_program(os.kill)
    check_killed_program(os.killpg)


def test_the_installed_package_gives_pytest_its_fixtures():
    if subprocess.run([PYTHON, '-c', 'import setuptools, wheel, pip, pytest'], capture_output=True, check=False).returncode:
        raise Skip('pip or pytest is not installed: run tools/setup.sh wheel frameworks')
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(PACKAGE, f'{folder}/source', ignore=shutil.ignore_patterns('__pycache__', 'build', '*.egg-info'))
        Path(folder, 'test_application.py').write_text(APPLICATION_TESTS)
        for command in ([PYTHON, '-m', 'venv', '--without-pip', '--system-site-packages', 'venv'],
                        ['venv/bin/python', '-I', '-m', 'pip', 'install', '--no-index', '--no-build-isolation', '--no-cache-dir', './source'],
                        ['venv/bin/python', '-I', '-m', 'pytest', 'test_application.py']):
            done = subprocess.run(command, cwd=folder, env={**os.environ, 'SYNAXIS_BINARY': os.path.abspath(BINARY)},
                                  capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stdout + done.stderr
        assert '3 passed' in done.stdout
