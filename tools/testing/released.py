#!/usr/bin/env python3
"""Builds the synaxis binary of an earlier commit, unless it is cached, and prints its path.

  tools/testing/released.py [COMMIT]    default: the last release
  tools/testing/released.py --optimised [COMMIT]    builds it as bench/ builds this checkout, which takes longer

If the clone's history does not contain the commit, the script prints the reason and exits with 77. Binaries are cached
in .run/released/ or $SYN_TEST_CACHE/released/, where a lock file makes concurrent calls safe.
"""
import fcntl
import os
import shutil
import subprocess
import sys
import tempfile

LAST_RELEASE = 'd033241'
UNKNOWN = 77
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
STORE = os.path.join(os.environ.get('SYN_TEST_CACHE') or os.path.join(ROOT, '.run'), 'released')


def commit_id(name: str) -> str:
    """Returns the full hash of a commit, or exits if the repository does not contain it."""
    asked = subprocess.run(['git', 'rev-parse', '--verify', '--quiet', name + '^{commit}'], cwd=ROOT, capture_output=True, text=True, check=False)
    if asked.returncode != 0:
        why = asked.stderr.strip() or 'the history here does not reach back to it (a shallow clone? git fetch --unshallow)'
        print(f'released: no commit {name}: {why}', file=sys.stderr)
        sys.exit(UNKNOWN)
    return asked.stdout.strip()


def unpack(commit: str, folder: str) -> None:
    """Extracts a commit's files into the folder. Unlike a git worktree, this leaves nothing to unregister."""
    with subprocess.Popen(['git', 'archive', '--format=tar', commit], cwd=ROOT, stdout=subprocess.PIPE) as archive:
        subprocess.run(['tar', '-x', '-C', folder], stdin=archive.stdout, check=True)
    if archive.returncode != 0:
        sys.exit(f'released: git archive ended with {archive.returncode}')


def fast_options(folder: str) -> list[str]:
    """Returns the Meson options that build this source tree quickly. Tests depend on a release's behaviour, not on its speed."""
    with open(os.path.join(folder, 'meson_options.txt'), encoding='utf-8') as options:
        has_unity_build = "option('together'" in options.read()
    return ['-Doptimization=g', '-Ddebug=false', '-Dwerror=false'] + (['-Dtogether=true'] if has_unity_build else [])


def build(commit: str, binary: str, is_optimised: bool) -> None:
    with tempfile.TemporaryDirectory(prefix='build-', dir=STORE) as folder:
        unpack(commit, folder)
        options = ['--buildtype=release', '-Dtests=disabled'] if is_optimised else fast_options(folder)
        for words in (['meson', 'setup', 'build', *options], ['ninja', '-C', 'build', 'synaxis']):
            # Show the output, because the build takes a minute.
            done = subprocess.run(words, cwd=folder, stdout=sys.stderr, check=False)
            if done.returncode != 0:
                sys.exit(f'released: {" ".join(words)} failed for {commit[:12]}')
        shutil.move(os.path.join(folder, 'build', 'synaxis'), binary)


def main() -> None:
    is_optimised = sys.argv[1:2] == ['--optimised']
    names = sys.argv[1 + is_optimised:]
    commit = commit_id(names[0] if names else LAST_RELEASE)
    os.makedirs(STORE, exist_ok=True)
    binary = os.path.join(STORE, 'synaxis-' + commit[:12] + '-optimised' * is_optimised)
    if not os.path.exists(binary):  # A binary appears by an atomic rename, so a cached one needs no lock.
        with open(os.path.join(STORE, 'lock'), 'ab') as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not os.path.exists(binary):
                print(f'released: building {commit[:12]}', file=sys.stderr)
                build(commit, binary, is_optimised)
    print(binary)


if __name__ == '__main__':
    main()
