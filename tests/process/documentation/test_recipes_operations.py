"""Runs the recipes that replace or delete data, with failing steps and twice at once (tests/recipes.md).

Shell scripts stand in for ssh, scp, systemctl, apt-get, docker, helm and kubectl.
"""
import fcntl
import os

from harness import free_port, wait_for
from support.recipes import finish, help_example, manual, shell
from traits import traits


def test_concurrent_backups_do_not_delete_each_other():
    with shell() as sh:
        runs = []
        for number in (1, 2):
            # A full pipe stops each run at its report, which it prints before it deletes old backups.
            os.mkfifo(sh.home / f'errors{number}')
            pipe = sh.running.enter_context(open(sh.home / f'errors{number}', 'r+b', buffering=0))
            size = pipe.write(bytes(fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ)))
            runs.append((sh.start(help_example('backup', '--keep').replace('7', f'1 2>errors{number}')), pipe))
            wait_for('the backup', lambda: len(list(sh.home.glob('backups/*.backup'))) == len(runs))
        for run, pipe in runs:
            pipe.read(size)
            finish(run)
        sh.run('synaxis inspect backups/*.backup')


@traits(tier='extended')
def test_a_failed_backup_keeps_the_previous_copy():
    with shell() as sh:
        sh.script('bin/ssh', 'exec sh -c "$2"')
        sh.script('bin/docker', 'shift 4; exec "$@"')
        for recipe in (help_example('backup', 'ssh'), manual('docs/containers.md', 'synaxis backup -')):
            for run in [sh.start(recipe) for _ in range(2)]:
                finish(run)
            sh.run(f'export SYNAXIS_USER=nobody SYNAXIS_PASSWORD=wrong; {recipe}', succeeds=False)
            sh.run('synaxis inspect synaxis.backup && rm synaxis.backup')
        sh.script('bin/scp', 'echo $copy >"$3/a.backup"; [ $copy = whole ]')
        sh.script('bin/ssh', 'echo $copy; [ $copy = whole ]')
        for fragment, name in (('root@n1:/var/backups/synaxis/', 'a.backup'), ('tar -c cluster', 'settings.tar')):
            for copy in ('whole', 'partial'):
                sh.run(f'export copy={copy}\n' + manual('docs/backup.md', fragment), succeeds=copy == 'whole')
                assert sh.lines(f'backups/{name}') == ['whole']


@traits(tier='extended')
def test_copying_a_missing_daily_backup_keeps_the_previous_copy():
    with shell() as sh:
        sh.script('bin/docker', 'shift 4; cd volume && exec "$@"')
        recipe = manual('docs/containers.md', 'ls -t')
        sh.run('mkdir volume; echo whole >volume/synaxis-1.backup\n' + recipe)
        sh.run('rm volume/*; exec </dev/null\n' + recipe, succeeds=False)
        assert sh.lines('synaxis.backup') == ['whole']


@traits(tier='extended')
def test_the_nine_nodes_keep_their_backups_and_secrets_after_a_failure() -> None:
    with shell() as sh:
        sh.script('bin/docker', '[ "$4" != "$down" ] || { echo partial; exit 1; }; shift 4; exec "$@"')
        recipe = 'export down=$down\n' + manual('docker/README.md', 'synaxis backup -')
        for run in [sh.start(recipe) for _ in range(2)]:
            finish(run)
        sh.run('for cluster in lock queue cache; do synaxis inspect $cluster.backup || exit; done')
        good = {path: path.read_bytes() for path in sh.home.glob('*.backup')}
        sh.send('SET', 'later', 'write')
        for node in 'lock-1', 'queue-1', 'cache-1':
            assert f'{node} failed' in sh.run(f'down={node}; {recipe}', succeeds=False)
        sh.run(f'export SYNAXIS_USER=nobody SYNAXIS_PASSWORD=wrong; {recipe}', succeeds=False)
        assert {path: path.read_bytes() for path in sh.home.glob('*.backup')} == good and not list(sh.home.glob('*.new.*'))

        recipe = 'sudo() { :; }; docker() { :; }\n' + manual('docker/README.md', 'mkdir secrets')
        sh.run(recipe)
        password = sh.lines('secrets/requirepass')
        sh.run(recipe, succeeds=False)
        assert password and sh.lines('secrets/requirepass') == password


def test_a_second_rescue_does_not_use_the_data_of_the_first():
    with shell() as sh:
        sh.run('mkdir lib lib.lost; touch lib/new lib.lost/old')
        for recipe in (help_example('rescue'), manual('docs/backup.md', 'synaxis rescue /var')):
            sh.run('systemctl() { :; }; synaxis() { :; }\n' + recipe, succeeds=False)
            assert (sh.home / 'lib/new').exists()


@traits(tier='extended')
def test_procedures_stop_at_a_failed_step():
    procedures = [manual(f'docs/{page}.md', fragment) for page, fragment in (
        ('backup', 'synaxis.old-'), ('backup', 'synaxis rescue /var'), ('backup', 'user add backup'), ('containers', 'n1 restore'),
        ('kubernetes', 'helm uninstall synaxis'), ('kubernetes', '--wait=false'), ('operating', 'until synaxis status'),
        ('upgrading', 'until synaxis status'), ('scaling', 'init --nodes n4'), ('scaling', 'init --remove n3'))]
    stubs = 'step() { case $1 in status|healthcheck) return;; esac; echo "$*" >>steps; [ $(wc -l <steps) != $failing ]; }\n'
    stubs += ''.join(f'{name}() {{ step "$@"; }}\n' for name in 'synaxis ./cluster/push mv ssh scp systemctl apt-get docker helm kubectl'.split())
    with shell() as sh:
        for procedure in (*procedures, manual('docker/README.md', 'restore --check'), manual('docker/README.md', 'volume rm'),
                          help_example('cluster remove')):
            sh.run(f'{stubs}failing=0; >steps\n{procedure}')
            for failing in range(1, len(sh.lines('steps')) + 1):
                sh.run(f'{stubs}failing={failing}; >steps\n{procedure}', succeeds=False)
                assert len(sh.lines('steps')) == failing, procedure


def test_setting_up_rescued_machines_reports_a_failure_within_a_pipeline() -> None:
    with shell() as sh:
        recipe = 'synaxis() { :; }; ssh() { :; }\n' + manual('docs/install-by-hand.md', 'node=n4')
        sh.run('tar() { :; }; ' + recipe)
        sh.run('tar() { [[ $* != *n4.key* ]]; }; ' + recipe, succeeds=False)


@traits(tier='extended')
def test_an_unfinished_removal_does_not_stop_the_node():
    with shell(3) as sh:
        sh.script('bin/ssh', 'echo "$1" >>stopped')
        recipe = help_example('cluster remove')
        sh.run(recipe.replace('n1', 'n7'), succeeds=False)
        for node in sh.cluster.all[1:]:
            node.kill()
        sh.run(f'timeout --preserve-status 1 {recipe}', succeeds=False)
        assert not sh.lines('stopped')
        for node in sh.cluster.all[1:]:
            node.start()
        sh.cluster.wait_ready(sh.cluster.all[1:])
        for run in [sh.start(recipe) for _ in range(2)]:
            finish(run)
        sh.cluster.all[0].kill()
        sh.run('synaxis cache set key value --timeout 30s')


def test_the_installed_cluster_admits_the_installed_gateway() -> None:
    """Follows docs/install-by-hand.md with one node. Both machines share a directory."""
    def block(fragment: str) -> str:
        return manual('docs/install-by-hand.md', fragment)

    with shell() as sh:
        sh.local = {'n1@n1:7380,n2@n2:7380,n3@n3:7380': f'n1@127.0.0.1:{free_port()}', '0.0.0.0': '127.0.0.1',
                    '7379': str(free_port()), '7381': str(free_port()), '/etc/synaxis': f'{sh.home}/etc',
                    '/var/lib/synaxis': f'{sh.home}/lib', '~/ca': f'{sh.home}/ca'}
        sh.script('bin/ssh', 'shift; exec "$@"')
        for name in ('chown', 'systemctl'):
            sh.script(f'bin/{name}', ':')
        sh.run('set -e; mkdir etc\n' + block('keygen --tls n1') + 'cp -r tls ~/ca\n' + block('keygen --tls app1'))
        sh.start('synaxis server --config etc/synaxis.conf --tls-cert etc/tls/n1.crt --tls-key etc/tls/n1.key '
                 f'--resp-port {free_port()} --node-port {free_port()} --request-timeout 30s')
        sh.start('synaxis gateway --config etc/gateway.conf --resp-port 7379')
        login = 'password=$(cat etc/password)\n'
        write = login + 'REDISCLI_AUTH=$password redis-cli -p 7379 SET price 10; true'
        wait_for('the gateway to serve', lambda: sh.run(write).strip() == 'OK')
        assert sh.run(login + block('enable --now synaxis-gateway')).strip() == 'PONG'
        assert 'NOAUTH' in sh.run('redis-cli -p 7379 GET price; true')
