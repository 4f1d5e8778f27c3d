"""Tests the throwaway server of the Node.js library, synaxis/testing."""
import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from harness import BINARY, SLOW, wait_for
from support import node_library
from support.leftovers import processes_using
from traits import traits

TRAITS = traits(tier='extended')

IMPORTS = """
import assert from 'node:assert/strict';
import { startServer } from 'synaxis/testing';
"""


@contextlib.contextmanager
def program(code, **variables):
    """Yields a running program and its temporary directory, and then checks that it leaves nothing behind."""
    with tempfile.TemporaryDirectory() as project, tempfile.TemporaryDirectory() as folder:
        node_library.link(project)
        Path(project, 'program.mjs').write_text(IMPORTS + code)
        env = {**os.environ, 'TMPDIR': folder, 'SYNAXIS_BINARY': os.path.abspath(BINARY), **variables}
        with subprocess.Popen(['node', 'program.mjs'], cwd=project, env=env, stdout=subprocess.PIPE, start_new_session=True) as child:
            try:
                yield child, folder
            finally:
                child.kill()
        wait_for('the server and its supervisor to end', lambda: not processes_using(folder))
        assert not os.listdir(folder)


def test_servers_are_separate_and_ignore_the_environment():
    code = """
    const [first, second] = await Promise.all([startServer(), startServer({ settings: { requirepass: 'a password that is long' } })]);
    const client = await first.connect();
    await client.queue('mail').create({ partitions: 1 });
    await client.queue('mail').limit({ concurrency: 1 }); // This needs the newest cluster version.
    await client.cache.set('key', 'value');
    await new (await import('synaxis')).Tasks({ nodes: first.url }).remote('receipt').enqueue();
    assert.equal(await (await second.connect()).cache.get('key'), null);
    assert.equal((await fetch(`${first.httpUrl}/readyz`)).status, 200);
    await assert.rejects(startServer({ settings: { NODE_PORT: first.httpPort } }), /in use/);
    await Promise.all([first.close(), first.close(), second.close()]);
    await assert.rejects(first.connect(), /closed/);
    """
    with program(code, CACHE_MEMORY='plenty', SYNAXIS_USER='ann', SYNAXIS_TLS_CA='missing.crt') as (child, folder):
        assert child.wait(60 * SLOW) == 0
        assert not os.listdir(folder)


def test_a_failed_start_says_why():
    code = """
    await assert.rejects(startServer({ settings: { CACHE_MEMORY: 'plenty' } }), /did not start.*CACHE_MEMORY/s);
    await assert.rejects(startServer({ binary: 'no-synaxis' }), /'no-synaxis' was not found.*SYNAXIS_BINARY/);
    await assert.rejects(startServer({ binary: './program.mjs' }), /cannot be run/);
    await assert.rejects(startServer({ binary: '/bin/false' }), /did not start.*exit code 1/);
    await assert.rejects(startServer({ CACHE_MEMORY: '16mb' }), TypeError);
    const stop = new AbortController();
    const starting = startServer({ signal: stop.signal });
    stop.abort(new Error('given up'));
    await assert.rejects(starting, /given up/);
    """
    with program(code) as (child, _):
        assert child.wait(60 * SLOW) == 0


def test_a_forgotten_server_ends_with_the_program():
    with program('await startServer();') as (child, _):
        assert child.wait(60 * SLOW) == 0


def test_a_killed_program_leaves_nothing_behind():
    for kill in (os.kill, os.killpg):
        with program("await (await startServer()).connect(); console.log('ready');") as (child, folder):
            assert child.stdout.readline() == b'ready\n'
            assert os.listdir(folder) and len(processes_using(folder)) >= 2
            kill(child.pid, signal.SIGKILL)


def test_a_program_that_is_killed_during_the_start_leaves_nothing_behind():
    with program('startServer(); setInterval(() => {}, 1000);') as (child, folder):
        wait_for('the data directory', lambda: os.listdir(folder))
        child.kill()
