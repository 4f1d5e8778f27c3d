"""Installs the Node.js library outside the checkout, from a tarball and from a git URL, and uses it from TypeScript."""
import json
import pathlib
import shutil
import subprocess
import tempfile

from harness import BINARY, ROOT, SLOW
from support import node_library
from traits import traits

TRAITS = traits(tier='extended')

APPLICATION = """
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import * as imported from 'synaxis';
import { connect, type Lock } from 'synaxis';
import { startServer } from 'synaxis/testing';

const required = createRequire(import.meta.url)('synaxis');
assert.equal(required.connect, connect);
for (const name of Object.keys(required)) assert.equal(Reflect.get(imported, name), required[name], name);

const server = await startServer({ binary: process.argv[2] });
const client = await connect(server.url);
const token: number = await client.withLock('packed', (lock: Lock) => lock.token);
// @ts-expect-error A TTL is a number.
await assert.rejects(client.lock('packed', { ttl: '1s' }), TypeError);
await client.queue('ticks').schedule('tick', { every: 100, payload: { json: { token } } });
let received = 0;
await client.queue('ticks').work<{ token: number }>((message) => {
  received = message.json().token;
  return client.close();
});
await server.close();
console.log(received === token);
"""
COMMONJS = """
import synaxis = require('synaxis');
import testing = require('synaxis/testing');
console.log(new synaxis.Retry(5).delay.toFixed(), testing.startServer.name);
"""


def run(*command, cwd=None):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=120 * SLOW, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def copy_sources(checkout):
    """Copies the working tree's sources, which may be uncommitted. Packing in place would rebuild files that other tests load."""
    shutil.copytree(node_library.PACKAGE, checkout / 'clients/node', ignore=shutil.ignore_patterns('node_modules', 'dist'))
    shutil.copytree(f'{ROOT}/share', checkout / 'share')
    for name in ('package.json', '.gitignore', 'LICENSE', 'README.md'):
        shutil.copy(f'{ROOT}/{name}', checkout)


def as_tarball(checkout):
    (checkout / 'clients/node/node_modules').symlink_to(node_library.PACKAGE / 'node_modules')
    run('npm', 'pack', '--ignore-scripts=false', '--pack-destination', checkout, cwd=checkout / 'clients/node')
    return '--ignore-scripts', next(checkout.glob('synaxis-*.tgz'))


def as_git_url(checkout):
    for arguments in (['init'], ['add', '.'], ['commit', '--no-gpg-sign', '--message', 'Add the sources']):
        run('git', '-c', 'user.name=test', '-c', 'user.email=test@example.org', *arguments, cwd=checkout)
    return '--ignore-scripts=false', '--omit=dev', f'git+file://{checkout}'


def install_and_use(publish, readme):
    """publish(checkout) returns the arguments of `npm install`. `readme` is the path of the library's README in the package."""
    modules = pathlib.Path(node_library.build(), 'node_modules')
    with tempfile.TemporaryDirectory() as folder:
        base = pathlib.Path(folder)
        for name, text in {'package.json': '{}', 'application.mts': APPLICATION, 'common.cts': COMMONJS}.items():
            (base / name).write_text(text)
        with tempfile.TemporaryDirectory() as checkout:
            copy_sources(pathlib.Path(checkout))
            run('npm', 'install', '--prefer-offline', '--no-audit', '--no-fund', *publish(pathlib.Path(checkout)), cwd=base)
        package = base / 'node_modules/synaxis'
        assert json.loads((package / 'package.json').read_text())['version'] in run(BINARY, '--version').split()
        assert (package / readme).read_bytes() == (node_library.PACKAGE / 'README.md').read_bytes()
        others = {path.name for path in package.rglob('*') if path.is_file() and path.parent.name != 'dist'}
        assert others == {'package.json', 'LICENSE', 'README.md'}, others
        run('node', modules / 'typescript/bin/tsc', '--strict', '--module', 'node16', '--target', 'es2022', '--lib', 'es2022', '--skipDefaultLibCheck',
            '--typeRoots', modules / '@types', '--types', 'node', 'application.mts', 'common.cts', cwd=base)
        assert run('node', base / 'common.cjs') == '5 startServer\n'
        assert run('node', base / 'application.mjs', BINARY) == 'true\n'


def test_the_tarball_installs_with_its_types_and_its_script():
    install_and_use(as_tarball, 'README.md')


@traits(tier='full')
def test_a_git_url_installs_the_same_library():
    install_and_use(as_git_url, 'clients/node/README.md')


def test_the_root_manifest_mirrors_that_of_the_library():
    root = json.loads(pathlib.Path(ROOT, 'package.json').read_text())
    expected = json.loads((node_library.PACKAGE / 'package.json').read_text().replace('dist/', 'clients/node/dist/'))
    expected['files'].append('clients/node/README.md')
    assert expected.pop('type') == 'commonjs'  # It is the default. At the root, it would also apply to the console's modules.
    for name in {*root, *expected} - {'//', 'scripts', 'devDependencies'}:
        assert root.get(name) == expected.get(name), f'set "{name}" in package.json to {json.dumps(expected.get(name))}'


def test_the_lock_file_names_no_registry():
    """Whoever installs from a git URL builds with this file, and must be able to use their own registry."""
    packages = json.loads((node_library.PACKAGE / 'package-lock.json').read_text())['packages']
    assert not [name for name, package in packages.items() if 'resolved' in package]
