"""Help that fits a screen, addresses without a port, ambiguous values, confirmations and ignored options."""
import json
import os
import re

from harness import Cluster, expect_error, wait_raised
from test_cli import synaxis
from traits import traits


def test_help_for_every_group_fits_one_screen():
    with Cluster(1, start=False) as cluster:
        paths = re.findall(r'^  ([a-z]+) ([a-z]+) +[A-Z]', synaxis(cluster, 'help').stdout, re.M)
        groups = {group for group, _ in paths}
        assert groups >= {'cluster', 'lock', 'session', 'queue', 'cache', 'user', 'bench'}, groups
        for words in [['--help'], *([group, '--help'] for group in groups), ['help', 'queue']]:
            done = synaxis(cluster, *words)
            lines = done.stdout.splitlines()
            assert done.returncode == 0 and len(lines) < 24 and max(map(len, lines)) <= 80, done.stdout
            assert done.stdout.count('--cacert') == (words != ['--help']), done.stdout
            for group, name in paths:
                assert (group not in words and words != ['--help']) or re.search(rf' {name}\b', done.stdout), (words, name)
        for words in ['queue', 'create', '--help'], ['help', 'queue', 'create']:
            assert re.search(r'--max-age TIME +keep', synaxis(cluster, *words).stdout)
        assert synaxis(cluster, 'help', 'queue', 'crate').returncode == 2


def test_cluster_status_and_a_node_without_a_port():
    with Cluster(1) as cluster:
        done = synaxis(cluster, 'cluster', 'status', '--nodes', 'localhost', '--json')
        assert (done.returncode, done.stderr) == (0, ''), done
        assert json.loads(done.stdout).keys() == json.loads(synaxis(cluster, 'status', '--json').stdout).keys()


def test_an_ambiguous_value_changes_nothing():
    with Cluster(1) as cluster:
        for words in (['queue', 'create', 't', '--max-age', 3600], ['queue', 'create', 't', '--retention', 10],
                      ['cache', 'set', 'k', 'v', '--ttl', 5000000]):
            done = synaxis(cluster, *words)
            assert done.returncode == 2 and f'{words[-2]} {words[-1]} is ambiguous: write' in done.stderr, done
        assert synaxis(cluster, 'queue', 'info', 't').returncode != 0 and synaxis(cluster, 'cache', 'get', 'k').returncode == 6


def test_config_set_refuses_an_ambiguous_value() -> None:
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for name, text, clear, advice in ('work-ceiling', '2M', '2min', 'write 2min'), ('maxmemory-db3', '10', '10b', 'b for bytes'):
            before = client.cmd('CONFIG', 'GET', name)
            assert advice in expect_error('ERR', client.cmd, 'CONFIG', 'SET', name, text)
            assert client.cmd('CONFIG', 'GET', name) == before and client.cmd('CONFIG', 'SET', name, clear) == 'OK'


def test_a_subcommand_that_drops_unnamed_messages_asks_first() -> None:
    with Cluster(1) as cluster:
        def run(*words):
            return synaxis(cluster, 'queue', *words)

        assert run('create', 't').returncode == run('seek', 't', 'BEGIN', '-g', 'g').returncode == run('publish', 't', 'm').returncode == 0
        destructive = ('seek', 't', 'END', '-g', 'g'), ('forget', 't', '-g', 'g'), ('purge', 't'), ('delete', 't')
        for words in destructive:
            done = run(*words)
            assert done.returncode == 2 and 'use --yes' in done.stderr, done
            assert json.loads(run('lag', 't', '-g', 'g', '--json').stdout)['ready'] == 1
        assert [run(*words, '--yes').returncode for words in destructive] == [0] * 4 and run('info', 't').returncode != 0


@traits(tier='extended')
def test_an_ignored_option_gets_a_warning_and_the_command_still_runs():
    with Cluster(1) as cluster:
        path = os.path.join(cluster.base, 'all.backup')
        for words, ignored in ((['backup', path, '--json', '-t', '9s'], ['json']),
                               (['inspect', path, '--nodes', 'localhost', '--json'], ['nodes']),
                               (['status', '--interval', '1s'], ['interval']),
                               (['lock', 'run', 'a', '--json', '--warn', '--grace', '1s', 'true'], ['json']),
                               (['lock', 'run', 'a', '--db', 3, '--grace', '1s', 'true'], [])):
            done = synaxis(cluster, *words)
            assert done.returncode == 0 and re.findall(r'ignores --(\w+): ', done.stderr) == ignored, done
        assert synaxis(cluster, 'backup', path + '2', '--json', '--quiet').stderr == ''


def test_an_ignored_option_that_would_narrow_the_effect_is_refused():
    with Cluster(1) as cluster:
        path = os.path.join(cluster.base, 'never')
        for line in (f'backup {path} --quiet --db 3', f'restore {path} --db 3', f'rescue {path} --db 3', 'promote --db 3',
                     'switch --db 3', 'status --db 3', 'session end 1 --db 3', 'user remove shop --db 3', 'cache stats --db 3',
                     'healthcheck --nodes localhost', f'keygen n1 --out {path} --days 1', 'bench lock --hold 1 --seconds 1',
                     'bench queue consume --rate 1'):
            done = synaxis(cluster, *line.split())
            assert done.returncode == 2 and f'cannot honour {line.split()[-2]}' in done.stderr, done
        assert not os.path.exists(path)
