"""Packs the Node.js library, installs the tarball outside the checkout, and uses it from TypeScript."""
import json
import pathlib
import shutil
import subprocess
import tempfile

from harness import BINARY, CALM, ROOT, SLOW, Cluster, needs_one_program, wait_raised
from support import node_library

APPLICATION = """
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import * as imported from 'synaxis';
import { connect, type Lock } from 'synaxis';

const required = createRequire(import.meta.url)('synaxis');
assert.equal(required.connect, connect);
for (const name of Object.keys(required)) assert.equal(Reflect.get(imported, name), required[name], name);

const client = await connect(process.argv[2]);
const token: number = await client.withLock('packed', (lock: Lock) => lock.token);
// @ts-expect-error A TTL is a number.
await assert.rejects(client.lock('packed', { ttl: '1s' }), TypeError);
await client.queue('ticks').schedule('tick', { every: 100, payload: { json: { token } } });
let received = 0;
await client.queue('ticks').work<{ token: number }>((message) => {
  received = message.json().token;
  return client.close();
});
console.log(received === token);
"""
COMMONJS = "import synaxis = require('synaxis');\nconsole.log(new synaxis.Retry(5).delay.toFixed());\n"


def run(*command, cwd=None):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=120 * SLOW, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def pack(base, modules):
    """Packs a copy of the sources, because packing rebuilds the files that other tests are loading."""
    source = base / 'checkout/clients/node'
    shutil.copytree(node_library.PACKAGE, source, ignore=shutil.ignore_patterns('node_modules', 'dist'))
    (source / 'node_modules').symlink_to(modules)
    (base / 'checkout/share').symlink_to(f'{ROOT}/share')
    run('npm', 'pack', '--ignore-scripts=false', '--pack-destination', base, cwd=source)
    shutil.rmtree(base / 'checkout')
    return next(base.glob('synaxis-*.tgz'))


def test_the_tarball_installs_with_its_types_and_its_script():
    needs_one_program('the library needs the newest cluster version')
    modules = pathlib.Path(node_library.build(), 'node_modules')
    with tempfile.TemporaryDirectory() as folder:
        base = pathlib.Path(folder)
        for name, text in {'package.json': '{}', 'application.mts': APPLICATION, 'common.cts': COMMONJS}.items():
            (base / name).write_text(text)
        run('npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts', pack(base, modules), cwd=base)
        assert json.loads((base / 'node_modules/synaxis/package.json').read_text())['version'] in run(BINARY, '--version').split()
        run('node', modules / 'typescript/bin/tsc', '--strict', '--module', 'node16', '--target', 'es2022', '--lib', 'es2022', '--skipDefaultLibCheck',
            '--typeRoots', modules / '@types', '--types', 'node', 'application.mts', 'common.cts', cwd=base)
        assert run('node', base / 'common.cjs') == '5\n'
        with Cluster(1, env=CALM) as cluster:
            wait_raised(cluster)
            assert run('node', base / 'application.mjs', f'127.0.0.1:{cluster.nodes[0].resp}') == 'true\n'
