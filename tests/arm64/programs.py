"""Builds the arm64 programs, and returns commands that run them under the emulator."""
import functools
import os
import shlex
import shutil
import subprocess
import tempfile

import harness
import released

RELEASE = '68e3423'
NEWEST_VERSION = 13  # the cluster version of this build
SYSROOT = os.path.join(harness.ROOT, '.run', 'tools', 'sysroot-aarch64')
BUILD = os.path.join(harness.ROOT, 'build-arm64')
CROSS = ('--cross-file', os.path.join(SYSROOT, 'cross.ini'))


def run(*words, **options):
    done = subprocess.run(words, capture_output=True, text=True, check=False, **{'cwd': harness.ROOT, **options})
    assert done.returncode == 0, f'{shlex.join(words)} failed:\n{done.stdout[-6000:]}{done.stderr[-2000:]}'
    return done.stdout


@functools.cache
def configure():
    run('tools/sysroot.sh', 'aarch64', SYSROOT)
    if not os.path.exists(os.path.join(BUILD, 'build.ninja')):
        run('meson', 'setup', BUILD, *CROSS, '--buildtype=release', '-Dtests=enabled', '-Dwerror=true')


def emulated(program):
    script = f'{program}.sh'
    with open(script, 'w', encoding='utf-8') as stream:
        stream.write(f'#!/bin/sh\nexec {shlex.join([os.path.join(SYSROOT, "run"), program])} "$@"\n')
    os.chmod(script, 0o755)
    return script


@functools.cache
def arm64():
    configure()
    run('ninja', '-C', BUILD, 'synaxis')
    return emulated(os.path.join(BUILD, 'synaxis'))


@functools.cache
def arm64_release():
    """That release knows no cross tools, so it finds them through PATH. It is optimised, or nothing would be fused."""
    program = f'{harness.released(RELEASE)}-arm64'
    if not os.path.exists(program):
        configure()
        with tempfile.TemporaryDirectory(dir=released.STORE) as folder:
            released.unpack(RELEASE, folder)
            run('meson', 'setup', 'build', *CROSS, '--buildtype=release', '-Dtests=disabled', cwd=folder)
            run('ninja', '-C', 'build', 'synaxis', cwd=folder, env={**os.environ, 'PATH': f'/usr/aarch64-linux-gnu/bin:{os.environ["PATH"]}'})
            shutil.move(os.path.join(folder, 'build', 'synaxis'), program)
    return emulated(program)
