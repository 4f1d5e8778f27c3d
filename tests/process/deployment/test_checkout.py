"""Checks that a checkout with the defaults of Git for Windows, which are CRLF and no symbolic links, is usable."""
import glob
import os
import pathlib
import re
import subprocess
import tempfile

from harness import ROOT, Skip
from traits import traits


def git(*arguments: str, stdin: str = '') -> list[str]:
    if not os.path.exists(f'{ROOT}/.git'):
        raise Skip('this is not a Git checkout')
    return subprocess.check_output(['git', '-c', 'core.quotePath=false', *arguments], cwd=ROOT, input=stdin, text=True).splitlines()


def check_out(folder: str, names: list[str]) -> None:
    git('-c', 'core.autocrlf=true', '-c', 'core.symlinks=false', 'checkout-index', f'--prefix={folder}/', '--stdin', stdin='\n'.join(names))


def test_windows_can_represent_every_file() -> None:
    assert [line for line in git('ls-files', '--stage') if line.startswith('120000')] == [], 'Git for Windows makes no symbolic links'
    names = git('ls-files')
    assert len({name.lower() for name in names}) == len(names), 'two names differ only in case'
    assert [name for name in names if re.search(r'(?i)[<>:"|?*\\]|[. ](/|$)|(^|/)(con|prn|aux|nul|com\d|lpt\d)([./]|$)', name)] == []


@traits(tier='full')
def test_windows_gets_the_same_bytes() -> None:
    stored = {line.split('\t')[1]: line.split()[1] for line in git('ls-files', '--stage')}
    with tempfile.TemporaryDirectory() as folder:
        check_out(folder, list(stored))
        hashes = git('hash-object', '--no-filters', '--stdin-paths', stdin='\n'.join(f'{folder}/{name}' for name in stored))
    changed = [name for name, found in zip(stored, hashes, strict=True) if found != stored[name]]
    assert not changed, changed[:10]
    unprotected = [line for line in git('ls-files', '--eol') if line.startswith(('i/crlf', 'i/mixed')) and 'attr/-text' not in line]
    assert not unprotected, f'mark test data with -text in .gitattributes: {unprotected}'


def contents(pattern: str) -> list[bytes]:
    return [path.read_bytes() for path in sorted(pathlib.Path(ROOT).glob(pattern))]


def test_copies_equal_their_originals() -> None:
    assert set(contents('clients/*/LICENSE')) == set(contents('LICENSE'))
    for copy, original in ('rules.yml', 'rules/synaxis.yml'), ('dashboards/*', 'grafana/dashboards/*'):
        assert contents(f'deploy/helm/synaxis/files/{copy}') == contents(f'docker/monitoring/{original}') != [], 'run tools/codegen/manifests.py'


def test_the_changelogs_begin_with_this_release() -> None:
    patterns = {'meson.build': rb"version : '(.*?)'", 'CHANGELOG.md': rb'\n## (.*)', 'debian/changelog': rb'synaxis \((.*?)\)'}
    releases = {name: re.findall(pattern, *contents(name))[0] for name, pattern in patterns.items()}
    assert len(set(releases.values())) == 1, releases


@traits(tier='full')
def test_the_context_of_the_image_has_all_inputs_and_licences() -> None:
    patterns = re.findall(r'(?m)^!(.*)', pathlib.Path(ROOT, '.dockerignore').read_text(encoding='utf-8'))
    with tempfile.TemporaryDirectory() as folder:
        def run(*command: str) -> str:
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done
            return done.stdout
        check_out(folder, git('ls-files', *(name for pattern in patterns for name in glob.glob(pattern, root_dir=ROOT))))
        run('meson', 'setup', 'build', '-Dtests=disabled')
        run('ninja', '-C', 'build', *re.findall(r'(?m)^(\S+\.c): CUSTOM_COMMAND', run('ninja', '-C', 'build', '-t', 'targets', 'all')))
        run('ninja', '-C', 'build', '-n', 'synaxis')
        run('tools/licenses.sh', 'licenses')
        linked = set(re.findall(r' (/usr/\S+\.[ac])(?=\s)', run('ninja', '-C', 'build', '-t', 'commands', 'synaxis')))
        assert {line.split(':')[0] for line in run('dpkg-query', '-S', *linked).splitlines()} == set(os.listdir(f'{folder}/licenses'))
