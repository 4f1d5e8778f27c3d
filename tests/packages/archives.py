#!/usr/bin/env python3
"""End-to-end test of the self-contained tarballs.

  tests/packages/archives.py [--archives DIRECTORY] [ARCHITECTURE...]      --archives uses what tools/archive.sh built

It builds the tarballs, by default for both architectures, and runs a cluster from each in a root without any library
(bare_root.py). With the tarball of this machine's architecture, it also follows docs/install.md under systemd.

The script prints one line per step. If this host has no namespaces, it prints the reason and exits with 77.
"""
import argparse
import glob
import os
import platform
import subprocess
import sys
import tarfile
import tempfile
import traceback

from e2e import ROOT, step  # This import also makes the modules of tests/process available.

import bare_root
from harness import Skip
from machines import Machines, NoMachine, isolated, make_base, run
from manual import administer, know_each_other
from support.programs import javascript

CONTENTS = ('bin/synaxis lib/systemd/system/synaxis.service lib/systemd/system/synaxis-backup.timer lib/systemd/system/synaxis-archive.service '
            'share/man/man1/synaxis.1 '
            'share/man/man5/synaxis.conf.5 share/bash-completion/completions/synaxis share/doc/synaxis/LICENSE '
            'share/doc/synaxis/CHANGELOG.md share/doc/synaxis/examples/synaxis.conf').split()
LICENCES = 'README LGPL-2.1 Apache-2.0 libc6-dev libssl-dev libjemalloc-dev liblua5.1-0-dev liblzf-dev zlib1g-dev'.split()


def tarball_of(folder, arch):
    [path] = glob.glob(f'{folder}/synaxis-*-linux-{arch}.tar.gz')
    return path


def check_contents(folder, arch):
    path = tarball_of(folder, arch)
    assert f'{os.path.basename(path)}: OK' in run('sha256sum', '--check', 'SHA256SUMS', cwd=folder)
    with tarfile.open(path) as tarball:
        members = tarball.getmembers()
    top = os.path.basename(path).removesuffix('.tar.gz')
    files = {member.name.removeprefix(f'{top}/') for member in members if member.size > 0}
    missing = {*CONTENTS, *(f'share/doc/synaxis/licenses/{name}' for name in LICENCES)} - files
    assert not missing, missing
    # Nothing depends on who built the tarball, or when.
    assert {(member.uid, member.gid, member.mtime, member.mode & 0o077 | 0o011) for member in members} == {(0, 0, members[0].mtime, 0o055)}


def follow_the_page(base, folder):
    with Machines(base, ['admin', 'n1', 'n2', 'n3', 'app1']) as lab:
        machines = [lab.start(name) for name in lab.names]
        know_each_other(machines)
        for machine in machines:
            machine.give(tarball_of(folder, platform.machine()), '/srv')
            machine.give(f'{folder}/SHA256SUMS', '/srv')
        administer(machines, 'docs/install.md', '## The tarball', '## The package')
        administer(machines, 'docs/install.md', '## Three machines')
        lab.all['n1'].run('systemctl start synaxis-backup && ls /var/backups/synaxis/*.backup')


def in_namespaces(*arguments):
    """Runs this script again in namespaces, which end with it."""
    code = subprocess.run(isolated(sys.executable, os.path.abspath(__file__), *arguments), check=False).returncode
    if code != 0:
        sys.exit(code)


def check_all(folder, architectures):
    for arch in architectures:
        step(f'{arch}: the tarball is complete and matches its checksum', check_contents, folder, arch)
        with tempfile.TemporaryDirectory(prefix='synaxis-root.') as root:
            in_namespaces('--archives', folder, '--root', root, arch)
    if platform.machine() in architectures:
        base = make_base()
        try:
            in_namespaces('--archives', folder, '--machines', base)
        finally:
            run('rm', '-rf', '--one-file-system', base)


def main():
    options = argparse.ArgumentParser(usage=__doc__)
    options.add_argument('--archives', type=os.path.abspath)
    options.add_argument('--root', help=argparse.SUPPRESS)
    options.add_argument('--machines', help=argparse.SUPPRESS)
    options.add_argument('architectures', nargs='*', default=['x86_64', 'aarch64'])
    given = options.parse_args()
    if given.root:
        [arch] = given.architectures
        bare_root.check(given.root, tarball_of(given.archives, arch), arch)
    elif given.machines:
        step('from the tarball to three secured nodes under systemd (docs/install.md)', follow_the_page, given.machines, given.archives)
    else:
        namespaces = subprocess.run([f'{ROOT}/tools/testing/check-namespaces.sh'], capture_output=True, text=True, check=False)
        if namespaces.returncode != 0:
            raise NoMachine(namespaces.stdout.strip())
        javascript()  # npm fetches BullMQ now, because the namespaces have no network.
        with tempfile.TemporaryDirectory(prefix='synaxis-tarballs.') as folder:
            if not given.archives:
                step('the tarballs are built', run, f'{ROOT}/tools/archive.sh', folder, *given.architectures)
            check_all(given.archives or folder, given.architectures)
        print('packages: all passed')


if __name__ == '__main__':
    try:
        main()
    except (NoMachine, Skip) as reason:
        print(f'packages: the tarballs were not run: {reason}')
        sys.exit(77)
    except AssertionError:
        traceback.print_exc(file=sys.stdout)
        sys.exit(1)
