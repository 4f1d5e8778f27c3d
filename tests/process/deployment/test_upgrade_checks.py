"""The Debian package and the Helm chart do not restart a node whose cluster is too old for this release."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from deployment.test_chart import CHART, CHOICES, helm
from harness import BINARY, RELEASE_VERSIONS, ROOT, SLOW, Cluster, Skip, cluster_version, released, wait_for
from support.manifests import read
from support.redis_state import RedisState
from traits import traits

TRAITS = traits(tier='extended')

LAST_RELEASE, ONE_BEFORE = 'd033241', '5c298e9'
PASSWORD = 'the password'


def needs(*programs):
    for program in programs:
        if not shutil.which(program):
            raise Skip(f'{program} is not installed')


def write(path, text):
    """Creates an executable file and its folders."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


@contextlib.contextmanager
def running(*releases, env=None, **options):
    """Yields a node that the first release has created, and that the last one now runs."""
    with Cluster(1, {'REQUIREPASS': PASSWORD, **(env or {})}, start=False, **options) as cluster:
        node, version = cluster.nodes[0], RELEASE_VERSIONS[releases[0]]
        for release in releases:
            if node.alive():
                node.terminate()
            node.start(released(release))
            wait_for('the node', lambda: node.ready() and (version == 1 or cluster_version(node) == version))  # 0.3.0 reports none.
            with node.client() as client:
                client.cmd('SET', 'key', 'value')
        yield node


def test_both_checks_have_the_floor_of_the_server():
    newest = int(re.search(r'CLUSTER_VERSION_NEWEST = (\d+)', pathlib.Path(ROOT, 'src/nodes/replicated/cluster_features.h').read_text())[1])
    for script in f'{ROOT}/debian/synaxis.preinst', f'{CHART}/files/upgrade.sh':
        assert f'\nfloor={newest - 1} ' in pathlib.Path(script).read_text()


# --- The package

def upgrade_package(settings, state='active'):
    """Lets dpkg upgrade a package in an empty root, in which the service has this state. Returns the refusal, or None."""
    def install(version):
        write(base / 'package/usr/bin/synaxis', version)
        write(base / 'package/DEBIAN/control', f'Package: synaxis\nVersion: {version}\nArchitecture: all\nMaintainer: a test\nDescription: a test\n')
        (base / 'package/DEBIAN').chmod(0o755)
        subprocess.run(['dpkg-deb', '-Znone', '--build', base / 'package', base / 'synaxis.deb'], capture_output=True, check=True)
        return subprocess.run(['dpkg', f'--root={root}', f'--log={base}/log', '--force-not-root,script-chrootless,unsafe-io', '-i', base / 'synaxis.deb'],
                              env={'PATH': f"{base}/bin:{os.environ['PATH']}:/usr/sbin:/sbin"}, capture_output=True, text=True, check=False)

    needs('dpkg', 'dpkg-deb')
    with tempfile.TemporaryDirectory() as folder:
        base, root = pathlib.Path(folder), pathlib.Path(folder, 'root')
        for name in 'run/systemd/system', 'var/lib/dpkg/updates', 'var/lib/dpkg/info':
            (root / name).mkdir(parents=True)
        write(root / 'etc/synaxis/synaxis.conf', settings)
        write(base / 'bin/systemctl', f'#!/bin/sh\n[ "$1" = show ] && [ -n "{state}" ] && echo {state}\n')
        write(base / 'package/DEBIAN/preinst', pathlib.Path(ROOT, 'debian/synaxis.preinst').read_text())
        assert (done := install('1')).returncode == 0, done.stderr
        done = install('2')
        assert (root / 'usr/bin/synaxis').read_text() == ('1' if done.returncode else '2')
        return done.stderr if done.returncode else None


def test_the_package_upgrades_a_node_of_the_last_release():
    with running('d033241', tls=True) as node:
        wait_for('the version to be stored', lambda: upgrade_package(f'DATA_DIR={node.data}\n') is None)
        node.freeze()
        assert upgrade_package(f'DATA_DIR=/overridden\n export SYNAXIS_DATA_DIR = "{node.data}" # a comment\r\n#DATA_DIR=/unused') is None

        # A directory that no node holds may be a leftover, which says nothing about the running one.
        node.kill()
        for state in 'active', 'activating', '':
            assert 'stop only this node' in upgrade_package(f'DATA_DIR={node.data}\n', state)
        for state in 'inactive', 'failed':
            assert upgrade_package(f'DATA_DIR={node.data}\n', state) is None


@traits(tier='full')
def test_the_package_refuses_a_running_node_of_an_older_cluster():
    for releases in [(release,) for release, version in RELEASE_VERSIONS.items() if version < 12] + [(ONE_BEFORE, LAST_RELEASE)]:
        with running(*releases) as node:
            version, settings = RELEASE_VERSIONS[releases[0]], f'DATA_DIR={node.data}\n'
            reason = f'in a cluster at version {version}.' if version > 1 else 'cannot be read'
            refusal = wait_for(f'"{reason}"', lambda: reason in (text := upgrade_package(settings)) and text)
            assert 'synaxis cluster upgrade' in refusal and 'stop ALL nodes' in refusal and node.ready()
            node.terminate()
            assert upgrade_package(settings, 'inactive') is None


@traits(tier='full')
def test_the_package_refuses_a_running_node_whose_state_is_in_redis():
    with tempfile.TemporaryDirectory() as folder, RedisState(folder) as redis, running(ONE_BEFORE, env=redis.of_node('n1')) as node:
        assert 'cannot be read' in upgrade_package(f'DATA_DIR={node.data}\n')


def test_the_package_starts_no_unit_and_stops_all_when_it_is_removed():
    needs('make', 'dh_installsystemd')
    with tempfile.TemporaryDirectory() as folder:
        debian = shutil.copytree(f'{ROOT}/debian', pathlib.Path(folder, 'debian'))
        units = shutil.copytree(f'{ROOT}/deploy/systemd', debian / 'synaxis/lib/systemd/system')
        subprocess.run(['make', '-f', 'debian/rules', 'override_dh_installsystemd'], cwd=folder, capture_output=True, check=True)
        subprocess.run(['dh_installdeb', '-psynaxis'], cwd=folder, capture_output=True, check=True)
        postinst, prerm = ((debian / 'synaxis/DEBIAN' / name).read_text() for name in ('postinst', 'prerm'))
        assert re.findall(r"deb-systemd-invoke (\S+) .*'synaxis.service'", postinst) == ['try-restart']
        assert all(unit.name in prerm for unit in units.iterdir())


# --- The chart

def run_job(template, node, state='running', image='synaxis:old', password=PASSWORD):
    """Runs a job of `helm upgrade` against one pod, which is `node`. Returns its exit code, output and changes to Kubernetes.

    Stand-ins for curl and cat play the API server and the service account, and one for synaxis replaces the pod's address.
    """
    needs('jq')
    rendered = helm('template', 'synaxis', CHART, '--is-upgrade', '--set', f'{CHOICES},replicas=3,upgrade.timeoutSeconds=2', '-s', f'templates/{template}.yaml')
    with tempfile.TemporaryDirectory() as folder:
        base = pathlib.Path(folder)
        write(base / 'job.yaml', rendered.stdout)
        [job] = filter(None, read(str(base / 'job.yaml')))
        assert ('pre-upgrade' in job['metadata']['annotations']['helm.sh/hook']) == (template == 'shrink')
        [container] = job['spec']['template']['spec']['containers']
        pod = {'metadata': {'name': 'synaxis-0'}, 'spec': {'containers': [{'name': 'synaxis', 'image': image or container['image']}]},
               'status': {'containerStatuses': [{'name': 'synaxis', 'state': {state: {}}}]}}
        broken = {**pod, 'metadata': {'name': 'synaxis-1'}, 'status': {}}
        statefulset = {'spec': {'replicas': 2, 'template': {'spec': {'containers': [{'name': 'synaxis', 'image': container['image']}]}}},
                       'status': {'updateRevision': 'new'}}
        write(base / 'pods', json.dumps({'items': [pod, broken]}))
        write(base / 'sets', json.dumps({'items': [statefulset]}))
        write(base / 'password', password)
        write(base / 'changes', '')
        write(base / 'cat', '#!/bin/sh\necho default\n')
        write(base / 'curl', '#!/bin/sh\ncase $* in *GET*statefulsets*) head sets;; *GET*) head pods;; *) echo "$*" >>changes;; esac\n')
        address = f"{'rediss' if node.tls() else 'redis'}://127.0.0.1:{node.resp}"
        write(base / 'synaxis', f'#!/bin/sh\nexec {os.path.abspath(BINARY)} "$1" "$2" --nodes {address}\n')
        env = {**{variable['name']: variable['value'] for variable in container['env']}, 'PATH': f"{base}:{os.environ['PATH']}",
               'PASSWORD_FILE': 'password', 'KUBERNETES_SERVICE_HOST': '127.0.0.1', 'KUBERNETES_SERVICE_PORT': '0',
               **({'SYNAXIS_TLS_CA': node.env['TLS_CA']} if node.tls() else {})}
        done = subprocess.run(container['command'], cwd=base, env=env, capture_output=True, text=True, timeout=100 * SLOW, check=False)
        return done.returncode, done.stdout + done.stderr, (base / 'changes').read_text()


def test_the_chart_upgrades_the_last_release_only_if_it_learns_the_version():
    with running('d033241', tls=True) as node:
        assert run_job('shrink', node) == (0, 'done: no member has to be removed\n', '')
        code, output, _ = run_job('shrink', node, password='wrong')
        assert code == 1 and 'cannot be read' in output and 'WRONGPASS' in output, output


@traits(tier='full')
def test_the_chart_refuses_an_older_cluster_while_it_runs():
    for releases, reason in ((ONE_BEFORE, LAST_RELEASE), 'runs at version 11'), ((ONE_BEFORE,), 'too old'), (('3d04532',), 'too old'):
        with running(*releases) as node:
            for template in 'shrink', 'upgrade':
                code, output, changes = run_job(template, node)
                assert code == 1 and reason in output and 'stop ALL nodes' in output and not changes, output
    with running(ONE_BEFORE) as node:
        assert run_job('shrink', node, state='waiting')[0] == run_job('shrink', node, image=None)[0] == 0
        assert 'pods/synaxis-1' in run_job('upgrade', node, state='waiting')[2]
