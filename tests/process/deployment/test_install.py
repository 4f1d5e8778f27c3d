"""`meson install` installs the expected files, and the server runs without its source tree.

tests/packages/e2e.py tests the Debian package.
"""
import glob
import json
import os
import re
import shutil
import subprocess
import tempfile

from harness import BINARY, IN_REDIS, PBFT, ROOT, SLOW, Cluster, Skip, retry
from traits import traits

TRAITS = traits(starts_first=True)

EXAMPLE = os.path.join(ROOT, 'deploy', 'synaxis.conf')


def run(*words, cwd='/', **options):
    done = subprocess.run([str(word) for word in words], cwd=cwd, capture_output=True, text=True, check=False, timeout=500 * SLOW, **options)
    assert done.returncode == 0, f"{' '.join(map(str, words))}: exit code {done.returncode}\n{done.stdout[-1500:]}{done.stderr[-1500:]}"
    return done.stdout


def test_the_example_configuration_is_good():
    """The example is valid as shipped, and also with all its commented-out settings enabled."""
    with open(EXAMPLE, encoding='utf-8') as stream:
        example = stream.read()
    suggested = re.findall(r'^#([A-Z_]+=.*)', example, re.M)
    assert len(suggested) > 6, example
    folder = tempfile.mkdtemp(prefix='synaxis-test-')
    run(BINARY, 'keygen', '--tls', 'n1', 'n2', 'n3', '--out', f'{folder}/tls')
    with open(f'{folder}/password', 'w', encoding='utf-8') as stream:
        stream.write('what clients must know\n')
    for text in (example, re.sub(r'^#([A-Z_]+=)', r'\1', example, flags=re.M)):
        with open(f'{folder}/synaxis.conf', 'w', encoding='utf-8') as stream:
            stream.write(text.replace('/etc/synaxis', folder).replace('/var/lib/synaxis', f'{folder}/data').replace('10.0.0.1', '127.0.0.2'))
        said = run(BINARY, 'server', '--config', f'{folder}/synaxis.conf', '--check-config', env={'PATH': os.environ['PATH']})
        assert 'the settings are good' in said, said
    shutil.rmtree(folder)


def installed_from_a_clone(folder):
    """Clones, builds and installs, then deletes the clone. Returns the prefix. The build is unoptimized, for speed."""
    if not os.path.exists(os.path.join(ROOT, '.git')) or not shutil.which('meson'):
        raise Skip('only a git checkout can be cloned, and meson builds it')
    clone, prefix = f'{folder}/clone', f'{folder}/prefix'
    run('git', 'clone', '--quiet', '--depth', 1, f'file://{ROOT}', clone)
    run('meson', 'setup', 'build', '--buildtype=release', '-Doptimization=0', '-Dtests=disabled', f'--prefix={prefix}', cwd=clone)
    run('meson', 'install', '-C', 'build', cwd=clone)
    shutil.rmtree(clone)
    return prefix


def check_files(prefix):
    for name in ('share/man/man1/synaxis.1', 'share/man/man1/synaxis-lock.1', 'share/man/man5/synaxis.conf.5', 'share/doc/synaxis/LICENSE',
                 'share/doc/synaxis/CHANGELOG.md',
                 'share/doc/synaxis/examples/synaxis.conf', 'share/doc/synaxis/examples/backup.env', 'share/synaxis/ship-archive.sh',
                 'share/synaxis/prometheus/synaxis.yml', 'share/synaxis/grafana/dashboards/overview.json',
                 'share/bash-completion/completions/synaxis', 'share/zsh/site-functions/_synaxis', 'share/fish/vendor_completions.d/synaxis.fish'):
        assert os.path.getsize(f'{prefix}/{name}') > 500, name
    for name in ('include/synaxis.h', 'lib*/**/libsynaxis.so.0', 'lib*/**/libsynaxis.a', 'lib*/**/pkgconfig/synaxis.pc'):
        assert glob.glob(f'{prefix}/{name}', recursive=True), name
    with open(f'{prefix}/lib/systemd/system/synaxis.service', encoding='utf-8') as unit:
        started = re.findall('^ExecStart=(.*)', unit.read(), re.M)
    assert len(started) == 1 and started[0].startswith(f'{prefix}/bin/synaxis server'), started
    with open(f'{prefix}/lib/systemd/system/synaxis-backup.service', encoding='utf-8') as unit:
        assert f'ExecStart={prefix}/bin/synaxis backup' in unit.read()
    with open(f'{prefix}/lib/systemd/system/synaxis-archive.service', encoding='utf-8') as unit:
        assert f'ExecStart={prefix}/bin/synaxis backup --follow' in unit.read()
    with open(f'{prefix}/lib/systemd/system/synaxis-standby.service', encoding='utf-8') as unit:
        assert f'ExecStart={prefix}/bin/synaxis restore' in unit.read()
    assert os.path.isfile(f'{prefix}/lib/systemd/system/synaxis-backup.timer')
    typed = 'COMP_WORDS=(synaxis lock run --t); COMP_CWORD=3; _synaxis; echo "${COMPREPLY[@]}"'
    completed = run('bash', '-c', f'source {prefix}/share/bash-completion/completions/synaxis; {typed}')
    assert completed.split() == ['--timeout', '--ttl', '--tls', '--tls-server-name'], completed


@traits(tier='full', long_timeout=True, all_cores=True)
def test_a_clone_is_installed_and_works_without_its_sources():
    if PBFT or IN_REDIS:
        raise Skip('once is enough: the same files are installed')
    folder = tempfile.mkdtemp(prefix='synaxis-test-')
    prefix = installed_from_a_clone(folder)
    check_files(prefix)
    program = f'{prefix}/bin/synaxis'
    with Cluster(3, start=False) as cluster:
        for node in cluster.all:
            node.program = program
        cluster.start()
        first, second = cluster.nodes[:2]
        held = run(program, 'lock', 'run', 'nightly', '--nodes', f'127.0.0.1:{first.resp}', '--', 'sh', '-c', 'echo token $SYNAXIS_TOKEN')
        assert re.match(r'token \d+\n', held), held
        with first.client() as one, second.client() as other:
            assert retry(one.cmd, 'SET', 'price', '10') == 'OK' and retry(other.cmd, 'GET', 'price') == '10'
            assert retry(one.cmd, 'QUEUE.PUBLISH', 'mail', 'to berlin')
        assert first.request('GET', '/docs/operating.md')[1].startswith('# ')
        with open(f'{prefix}/share/synaxis/openapi.json', encoding='utf-8') as stream:
            assert json.load(stream) == first.request('GET', '/openapi.json')[1]
    shutil.rmtree(folder)
