"""Builds the Node.js library, and makes it available to programs under its name, `synaxis`."""
import contextlib
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess

from harness import ROOT, SLOW, Skip

PACKAGE = pathlib.Path(ROOT, 'clients', 'node')


def npm(*arguments, cwd=PACKAGE):
    """Runs npm, and returns the completed process."""
    return subprocess.run(['npm', *arguments, '--no-audit', '--no-fund', '--fetch-retries=1'], cwd=cwd, capture_output=True, text=True,
                          timeout=120 * SLOW, check=False)


def _install():
    done = npm('ci', '--ignore-scripts')
    if done.returncode:
        assert 'EUSAGE' not in done.stderr, done.stderr  # The lock file does not match package.json.
        raise Skip('npm cannot fetch the packages: ' + (done.stderr.strip().splitlines() or ['no reason given'])[-1])


def _compile():
    done = npm('run', 'build')
    assert done.returncode == 0, done.stdout + done.stderr


def _update(folder, inputs, make):
    """Calls make(), unless the folder has been made from the same inputs."""
    stamp = PACKAGE / folder / '.inputs'
    digest = hashlib.sha256(b'\0'.join(path.read_bytes() for path in sorted(inputs))).hexdigest()
    if not stamp.exists() or stamp.read_text() != digest:
        stamp.unlink(missing_ok=True)
        make()
        stamp.write_text(digest)


def build():
    """Builds the package if it is out of date, and returns its folder, which require() accepts."""
    if not shutil.which('node') or not shutil.which('npm'):
        raise Skip('Node.js or npm is not installed')
    lock_file = PACKAGE / 'package-lock.json'
    with lock_file.open() as guard:
        fcntl.flock(guard, fcntl.LOCK_EX)
        _update('node_modules', [lock_file], _install)
        script = [PACKAGE / 'embed_script.mjs', pathlib.Path(ROOT, 'share', 'schedule.lua')]
        _update('dist', [*PACKAGE.glob('*.json'), *PACKAGE.glob('src/*'), *script], _compile)
    return str(PACKAGE)


def unpack_libraries(commit, folder):
    """Extracts a release's client libraries into the folder, and builds the one for Node.js. Returns the path of `clients`."""
    archive = subprocess.check_output(['git', 'archive', commit, 'clients', 'share'], cwd=ROOT)
    subprocess.run(['tar', '-x', '-C', folder], input=archive, check=True)
    if (package := pathlib.Path(folder, 'clients', 'node')).exists():
        (package / 'node_modules').symlink_to(f'{build()}/node_modules')
        done = npm('run', 'build', cwd=package)
        assert done.returncode == 0, done.stdout + done.stderr
    return os.path.join(folder, 'clients')


def link(folder):
    """Builds the package, and lets programs in the folder and below it import or require 'synaxis'."""
    package, modules = build(), os.path.join(os.path.realpath(folder), 'node_modules')
    os.makedirs(modules, exist_ok=True)
    with contextlib.suppress(FileExistsError):
        os.symlink(os.path.relpath(package, modules), os.path.join(modules, 'synaxis'))
