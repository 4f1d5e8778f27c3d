#!/usr/bin/env python3
"""Chooses the server that the benchmarks measure. As a script, it prints the server's path."""
import os
import pathlib
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The build of ./run and ./test, in build/, is not fully optimised.
BUILD = ROOT / 'build-release'


def path() -> str:
    """Returns SYNAXIS. If that is not set, sets it to a fully optimised build, which is first brought up to date."""
    if not os.environ.get('SYNAXIS') and {'-h', '--help'}.isdisjoint(sys.argv):
        configure = [['tools/setup.sh', 'run'], ['meson', 'setup', BUILD.name, '-Dtests=disabled']]
        for command in [*([] if (BUILD / 'build.ninja').exists() else configure), ['ninja', '-C', BUILD.name, 'synaxis']]:
            if subprocess.run(command, cwd=ROOT, stdout=sys.stderr, check=False).returncode != 0:
                sys.exit(f'bench: {command[0]} failed. To measure an existing program, set SYNAXIS')
        os.environ['SYNAXIS'] = str(BUILD / 'synaxis')
    return os.environ.get('SYNAXIS', '')


if __name__ == '__main__':
    print(path())
