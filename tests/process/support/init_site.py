"""Runs `synaxis init`, and installs its folders on machines that are directories with a loopback address each.

The paths in a folder are rewritten to lie in its machine's directory, and scripts stand in for systemctl and for the
commands that need root. tests/packages/e2e.py runs the same folders under a real systemd.
"""
import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import BINARY, SLOW, wait_for
from support.programs import Process

Result = subprocess.CompletedProcess[str]
STUBS = {
    'id': 'echo 0',
    'chgrp': ':',
    'getent': 'if [ "$1" = -s ]; then cat "$UNITS/../dns"; else cat "$UNITS/../addresses"; fi',
    'install': 'shift 7; mkdir -p "$1"',
    'systemctl': '''shift; verb=$1; shift; [ "$1" != --now ] || shift
        case $verb in is-active) exec test -e "$UNITS/$1";; daemon-reload) exit;; esac
        echo "$verb $*" >>"$UNITS/../calls"
        for unit; do case $verb in enable) touch "$UNITS/$unit";; stop|disable) rm -f "$UNITS/$unit";; esac; done''',
}


class Site:
    """The cluster's directory, `dir`, and the machines."""

    def __init__(self, base: Path, running: contextlib.ExitStack) -> None:
        self.base, self.running, self.dir = base, running, base / 'cluster'
        self.addresses: dict[str, str] = {}
        (base / 'bin').mkdir()
        (base / 'bin/synaxis').symlink_to(os.path.abspath(BINARY))
        for name, body in STUBS.items():
            (base / 'bin' / name).write_text(f'#!/bin/sh\n{body}\n')
            (base / 'bin' / name).chmod(0o755)
        # With RES_OPTIONS, the machines' made-up names are not sent to a name server.
        self.env = {'PATH': f'{base}/bin:{os.environ["PATH"]}', 'SYNAXIS_CLUSTER_DIR': str(self.dir), 'RES_OPTIONS': 'attempts:0'}

    def address(self, name: str) -> str:
        """Returns the machine's address. It contains the process ID, so the default ports are free on it."""
        network = f'127.{100 + os.getpid() // 256 % 100}.{os.getpid() % 256}'
        return self.addresses.setdefault(name, f'{network}.{len(self.addresses) + 1}')

    def hosts(self, *names: str) -> str:
        return ','.join(f'{name}@{self.address(name)}' for name in names)

    def run(self, *words: str | Path, code: int | None = 0, **env: str) -> Result:
        done = subprocess.run(words, env={**self.env, **env}, capture_output=True, text=True, timeout=120 * SLOW, check=False, umask=0,
                              cwd=self.base)
        assert code in (None, done.returncode), done
        return done

    def init(self, *words: str, code: int = 0) -> Result:
        return self.run('synaxis', 'init', *words, code=code)

    def on(self, name: str, *words: str | Path, code: int | None = 0) -> Result:
        """Runs a synaxis command with the machine's /etc/synaxis."""
        return self.run('synaxis', *words, code=code, SYNAXIS_CLUSTER_DIR=str(self.base / name / 'etc'))

    def files(self, folder: Path | None = None) -> dict[str, bytes]:
        folder = folder or self.dir
        return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob('*') if path.is_file()}

    def install(self, name: str, *options: str, on: str = '', systemd: bool = True, code: int = 0) -> Result:
        """Copies the folder to the machine `on`, by default its own, and runs its script."""
        root = self.base / (on or name)
        shutil.copytree(self.dir / name, root / 'folder', dirs_exist_ok=True)
        (root / 'units').mkdir(exist_ok=True)
        (root / 'calls').write_text('')
        local = {'/etc/synaxis': f'{root}/etc', '/var/lib/synaxis': f'{root}/data', '/var/backups/synaxis': f'{root}/backups',
                 '/run/systemd/system': f'{root}/{"units" if systemd else "none"}', '0.0.0.0': self.address(name),
                 '/usr/local/bin': f'{root}/local'}
        for path in (root / 'folder').iterdir():
            if path.suffix in ('.conf', '.env') or path.name == 'install':
                path.write_text(re.sub('|'.join(map(re.escape, local)), lambda found: local[found[0]], path.read_text()))
        return self.run(root / 'folder/install', *options, code=code, UNITS=str(root / 'units'))

    def calls(self, name: str) -> list[str]:
        """Returns what the last installation on the machine asked systemctl to do."""
        return (self.base / name / 'calls').read_text().splitlines()

    def start(self, name: str, **env: str) -> list[Process]:
        """Installs a machine without systemd, and starts the lasting commands that the script prints."""
        printed = self.install(name, systemd=False).stdout.splitlines()
        commands = [line.split() for line in printed if line.startswith('  synaxis') and 'once a day' not in line]
        env = {**self.env, 'SYNAXIS_CLUSTER_DIR': str(self.base / name / 'etc'), **env}
        return [self.running.enter_context(Process(command, env)) for command in commands]

    def wait_status(self, *parts: str) -> None:
        def matches() -> bool:
            said = self.run('synaxis', 'status', code=None).stdout
            return all(part in said for part in parts)
        wait_for(f'a status with {parts}', matches, 60)


@contextlib.contextmanager
def site() -> Iterator[Site]:
    with tempfile.TemporaryDirectory(prefix='synaxis-test-') as base, contextlib.ExitStack() as running:
        yield Site(Path(base), running)
