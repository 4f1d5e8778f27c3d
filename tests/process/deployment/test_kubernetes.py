"""Installs, upgrades, scales and restores clusters as docs/kubernetes.md describes, against a real API server and controller manager."""
import json
import pathlib
import re
import signal
import ssl
import subprocess

from deployment.control_plane import ControlPlane
from deployment.test_chart import CHOICES
from harness import BINARY, FLOOR, ROOT, SLOW, released, retry, wait_for
from resp import Client, as_map
from traits import traits

TRAITS = traits(tier='long', long_timeout=True)

CHART, PLAIN = f'{ROOT}/deploy/helm/synaxis', f'{ROOT}/deploy/kubernetes/no-tls'
RELEASED_MANIFESTS = f'{ROOT}/tests/process/deployment/manifests/released'
IMAGE = 'synaxis:' + subprocess.run([BINARY, '--version'], capture_output=True, text=True, check=True).stdout.split()[1]
PASSWORD, PEER_SECRET = 'the password', 'the secret of the peers'
METRICS = '--from-literal=metrics-password=for Prometheus'
NODES = ['synaxis-0', 'synaxis-1', 'synaxis-2']
KEYS = {f'key:{number}': f'value {number}' for number in range(50)}


class Deployment(ControlPlane):
    """A Kubernetes cluster that has the Secret of the release `synaxis`."""

    password, client_tls = PASSWORD, None

    def __init__(self, images=None):
        super().__init__({IMAGE: BINARY, 'synaxis:next': BINARY, **(images or {})})

    def __enter__(self):
        super().__enter__()
        self.put_secret('synaxis', f'--from-literal=requirepass={PASSWORD}', f'--from-literal=peer-secret={PEER_SECRET}', METRICS)
        return self

    def put_secret(self, name, *sources):
        self.kubectl('apply', '-f', '-', stdin=self.kubectl('create', 'secret', 'generic', name, *sources, '--dry-run=client', '-o', 'yaml'))

    def put_certificate(self):
        hosts = ['synaxis.default.svc', *(f'synaxis-{number}.synaxis-nodes' for number in range(7))]
        subprocess.run([BINARY, 'keygen', '--tls', *(f'synaxis@{host}' for host in hosts), '--out', 'tls'], cwd=self.base, capture_output=True, check=True)
        self.put_secret('synaxis-tls', '--from-file=tls.crt=tls/synaxis.crt', '--from-file=tls.key=tls/synaxis.key', '--from-file=tls/ca.crt')
        self.client_tls = ssl.create_default_context(cafile=self.base / 'tls/ca.crt')
        self.client_tls.load_cert_chain(self.base / 'tls/synaxis.crt', self.base / 'tls/synaxis.key')
        self.client_tls.check_hostname = False  # The test connects to the addresses of pods.

    @staticmethod
    def helm_arguments(verb, *values):
        settings = [CHOICES, 'upgrade.minReadySeconds=1', 'settings.ELECTION_TIMEOUT_MIN=1s', 'settings.ELECTION_TIMEOUT_MAX=2s', *values]
        return [verb, 'synaxis', CHART, '--timeout', f'{200 * SLOW:.0f}s', *(word for value in settings for word in ('--set', value))]

    def helm(self, verb, *values, flags=(), fails=False):
        return self.run('helm', *self.helm_arguments(verb, *values), *flags, fails=fails)

    def client(self, name='synaxis-1'):
        return Client(7379, host=self.kubelet.pod(name).address, password=self.password, tls=self.client_tls, timeout=20 * SLOW)

    def command(self, *arguments):
        with self.client() as client:
            return retry(client.cmd, *arguments)

    def write_keys(self):
        for key, value in KEYS.items():
            self.command('SET', key, value)

    def check_keys(self, name='synaxis-1'):
        with self.client(name) as client:
            assert {key: retry(client.cmd, 'GET', key) for key in KEYS} == KEYS

    def cluster_version(self):
        return int(re.search(r'cluster_version:(\d+)', self.command('INFO', 'server'))[1])

    def members(self):
        return sorted(as_map(row)['id'] for row in self.command('CLUSTER.NODES'))

    def images_of_nodes(self):
        return [self.kubelet.pod(name).container['image'] for name in NODES]

    def wait_ready(self):
        wait_for('all pods to be ready', lambda: all((pod := self.kubelet.pod(name)) and pod.ready for name in NODES), 60)

    def wait_for_job_log(self, pattern):
        """Waits until the current upgrade job has logged a match, and returns the job's pod."""
        def logged():
            pod = self.kubelet.pod('synaxis-upgrade')
            return pod and not pod.deleted.is_set() and re.search(pattern, pod.log()) and pod
        return wait_for(f'the upgrade job to log "{pattern}"', logged, 120)

    def wait_for_job(self, name):
        self.kubectl('wait', '--for=condition=complete', f'job/{name}', f'--timeout={200 * SLOW:.0f}s')

    def run_plain_upgrade(self, finalize='true', folder=PLAIN):
        job = pathlib.Path(folder, 'jobs/upgrade.yaml').read_text().replace('FINALIZE, value: "false"', f'FINALIZE, value: "{finalize}"')
        self.kubectl('replace', '--force', '-f', '-', stdin=job)

    def break_pod(self, name):
        self.kubelet.broken.add(name)
        self.kubelet.pod(name).kill()
        wait_for(f'{name} to be unready', lambda: not self.kubelet.pod(name).ready)

    def take_stopped(self):
        stopped, self.kubelet.stopped = self.kubelet.stopped, []
        return stopped

    def install_released_manifests(self, *flags):
        self.kubectl('apply', *flags, '-f', RELEASED_MANIFESTS)
        self.wait_ready()
        wait_for("the release's cluster version", lambda: self.cluster_version() == FLOOR)
        self.write_keys()


def test_released_manifests_lose_the_majority_in_a_rolling_update():
    """This is the failure that the upgrade job exists for. It also shows that the stand-in kubelet would reveal it."""
    with Deployment({'synaxis:latest': released()}) as cluster:
        cluster.install_released_manifests()
        cluster.break_pod('synaxis-0')
        cluster.kubectl('set', 'image', 'statefulset/synaxis', 'synaxis=synaxis:next')
        assert wait_for('a pod to be deleted', cluster.take_stopped) == ['synaxis-2']


def test_a_released_cluster_is_upgraded_with_the_plain_manifests_and_adopted_by_helm():
    with Deployment({'synaxis:latest': released()}) as cluster:
        cluster.install_released_manifests()
        cluster.break_pod('synaxis-0')
        cluster.kubectl('apply', '-f', PLAIN)
        cluster.run_plain_upgrade()
        job = cluster.wait_for_job_log('waiting: synaxis-0 is not running')
        assert cluster.take_stopped() == ['synaxis-0'] and cluster.cluster_version() == FLOOR
        cluster.write_keys()

        # The job's pod dies, and Kubernetes starts another.
        job.kill()
        wait_for('a new pod of the job', lambda: cluster.kubelet.pod('synaxis-upgrade') is not job, 60)
        cluster.kubelet.broken.clear()
        cluster.wait_for_job('synaxis-upgrade')
        assert cluster.take_stopped() == ['synaxis-2', 'synaxis-1'] and cluster.images_of_nodes() == [IMAGE] * 3
        assert cluster.cluster_version() == as_map(cluster.command('CLUSTER.NODES')[0])['newest_version'] > FLOOR
        cluster.check_keys()
        assert '3 of 3 nodes up' in cluster.kubelet.pod('synaxis-0').execute('synaxis', 'status').stdout

        cluster.run('helm', 'install', 'synaxis', CHART, '--set', f'{CHOICES},backup.enabled=true', '--take-ownership', '--force-conflicts')
        assert not cluster.take_stopped()


def test_an_older_cluster_is_upgraded_only_after_all_nodes_have_stopped():
    with Deployment({'synaxis:0.9.0': released('5c298e9')}) as cluster:
        chart = subprocess.check_output(['git', 'archive', '5c298e9', 'deploy/helm'], cwd=ROOT)
        subprocess.run(['tar', '-x', '-C', cluster.base], input=chart, check=True)
        cluster.run('helm', 'install', 'synaxis', f'{cluster.base}/deploy/helm/synaxis', '--set', 'upgrade.minReadySeconds=1')
        cluster.write_keys()
        assert 'pre-upgrade' in cluster.helm('upgrade', fails=True)
        stop_all = re.search('kubectl (.*)', cluster.wait_for_job_log('runs a release that is too old').log())[1]
        assert IMAGE not in cluster.kubectl('get', 'statefulset/synaxis', '-o', 'jsonpath={.spec.template}') and not cluster.take_stopped()

        cluster.kubectl(*stop_all.split())
        cluster.helm('upgrade')
        cluster.check_keys()
        assert cluster.images_of_nodes() == [IMAGE] * 3 and cluster.cluster_version() == 12


def test_the_plain_manifests_with_tls_start_a_cluster():
    with Deployment() as cluster:
        cluster.put_certificate()
        cluster.kubectl('apply', '-f', f'{ROOT}/deploy/kubernetes/tls')
        cluster.run_plain_upgrade(finalize='false', folder=f'{ROOT}/deploy/kubernetes/tls')
        cluster.wait_for_job('synaxis-upgrade')
        cluster.write_keys()
        cluster.kubectl('create', 'job', 'backup-now', '--from=cronjob/synaxis-backup')
        cluster.wait_for_job('backup-now')
        scrape = 'curl', '-s', '-o', '/dev/null', '-w', '%{http_code}', '--cacert', '/etc/synaxis/tls/ca.crt', 'https://synaxis-1.synaxis-nodes:8000/metrics'
        assert [cluster.kubelet.pod('synaxis-0').execute(*scrape, *login).stdout for login in ((), ('-u', 'metrics:for Prometheus'))] == ['401', '200']


def test_a_failed_upgrade_takes_one_pod_at_most_and_can_be_rolled_back():
    with Deployment() as cluster:
        cluster.helm('install')
        cluster.write_keys()

        # An image that cannot be pulled stops the first hook, before the StatefulSet changes.
        assert 'pre-upgrade' in cluster.helm('upgrade', 'image.tag=missing', flags=['--timeout=5s'], fails=True)
        assert 'missing' not in cluster.kubectl('get', 'statefulset/synaxis', '-o', 'jsonpath={.spec.template}') and not cluster.take_stopped()

        # The server exits with this setting. The first job runs out of time, and the second resumes until Helm is interrupted.
        cluster.helm('upgrade', 'settings.LOG_LEVEL=chatty', 'upgrade.timeoutSeconds=1', fails=True)
        first = cluster.wait_for_job_log('failed after 1 s')
        helm = cluster.start('helm', *cluster.helm_arguments('upgrade', 'settings.LOG_LEVEL=chatty'))
        wait_for('the first job to be deleted', first.deleted.is_set, 60)
        cluster.wait_for_job_log('waiting: synaxis-2 is not running')
        assert cluster.take_stopped() == ['synaxis-2']
        cluster.write_keys()
        helm.terminate()
        helm.wait()

        cluster.run('helm', 'rollback', 'synaxis', '1', '--timeout', f'{200 * SLOW:.0f}s')
        assert cluster.take_stopped() == ['synaxis-2']
        assert all(cluster.kubelet.pod(name).ready for name in NODES)
        cluster.check_keys('synaxis-2')


def test_an_image_that_never_starts_takes_one_pod_and_can_be_taken_back():
    with Deployment({'synaxis:latest': released()}) as cluster:
        cluster.install_released_manifests('--server-side')
        cluster.kubectl('patch', 'statefulset/synaxis', '-p', '{"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}}}')
        cluster.kubectl('apply', '--server-side', '--force-conflicts', '-f', PLAIN)
        cluster.kubectl('set', 'image', 'statefulset/synaxis', 'synaxis=synaxis:missing')
        cluster.run_plain_upgrade()
        cluster.wait_for_job_log('waiting: synaxis-2 is not running')
        assert cluster.take_stopped() == ['synaxis-2']
        cluster.write_keys()

        cluster.kubectl('rollout', 'undo', 'statefulset/synaxis', '--to-revision=1')
        cluster.wait_for_job_log('failed: the StatefulSet has changed again')
        cluster.run_plain_upgrade(finalize='false')
        cluster.wait_for_job('synaxis-upgrade')
        assert cluster.take_stopped() == ['synaxis-2'] and cluster.images_of_nodes() == ['synaxis:latest'] * 3
        cluster.check_keys('synaxis-2')

        # Without CLUSTER.UPGRADE, the way back stays open after all pods have been replaced.
        cluster.kubectl('set', 'image', 'statefulset/synaxis', f'synaxis={IMAGE}')
        cluster.run_plain_upgrade(finalize='false')
        cluster.wait_for_job('synaxis-upgrade')
        assert cluster.images_of_nodes() == [IMAGE] * 3 and cluster.cluster_version() == FLOOR


def test_the_upgrade_waits_for_a_pod_that_is_ready_but_behind():
    with Deployment() as cluster:
        cluster.helm('install')
        cluster.kubelet.unprobed.add('synaxis-0')
        cluster.kubelet.pod('synaxis-0').process.send_signal(signal.SIGSTOP)
        wait_for('the others to elect leaders', lambda: cluster.command('SET', 'first', 1), 60)
        with cluster.client() as client:
            for number in range(1500):
                retry(client.cmd, 'SET', 'counter', number)
        helm = cluster.start('helm', *cluster.helm_arguments('upgrade', 'image.tag=next'))
        cluster.wait_for_job_log('waiting: synaxis-2 may not stop: .*synaxis-0')
        assert cluster.kubelet.pod('synaxis-0').ready and not cluster.take_stopped()

        cluster.kubelet.pod('synaxis-0').process.send_signal(signal.SIGCONT)
        cluster.kubelet.unprobed.clear()
        assert helm.wait(200 * SLOW) == 0
        assert sorted(cluster.take_stopped()) == NODES and cluster.images_of_nodes() == ['synaxis:next'] * 3
        assert cluster.command('GET', 'counter') == '1499'


def test_tls_and_new_secrets_are_rolled_out():
    with Deployment() as cluster:
        cluster.helm('install')
        cluster.write_keys()
        cluster.put_certificate()
        cluster.password = 'the new password'
        new = [f'--from-literal=requirepass={cluster.password}', '--from-literal=peer-secret=the new secret of the peers']
        cluster.put_secret('synaxis', *new, f'--from-literal=requirepass-old={PASSWORD}', f'--from-literal=peer-secret-old={PEER_SECRET}')
        advice = re.search(r'kubectl -n default patch secret .*', cluster.helm('upgrade', fails=True))[0]
        assert not cluster.take_stopped()
        subprocess.run(advice.replace('kubectl', cluster.tools['kubectl']), shell=True, env=cluster.env, capture_output=True, check=True)
        cluster.helm('upgrade', 'tls.secret=synaxis-tls', 'tls.allowPlain=true', 'auth.acceptOld=true')
        cluster.helm('upgrade', 'tls.secret=synaxis-tls')
        assert sorted(cluster.take_stopped()) == sorted(NODES * 2)
        cluster.check_keys()
        pod = cluster.kubelet.pod('synaxis-1')
        assert 'WRONGPASS' in pod.execute('synaxis', 'status', '--password', PASSWORD).stdout
        assert 'TLS' in pod.execute('synaxis', 'status', '--nodes', 'redis://synaxis-1.synaxis-nodes:7379').stdout
        assert not any('secret of the peers' in value or 'password' in value for value in pod.env.values())


def test_a_cluster_grows_and_shrinks():
    with Deployment() as cluster:
        cluster.put_certificate()
        cluster.helm('install', 'tls.secret=synaxis-tls')
        cluster.write_keys()
        cluster.helm('upgrade', 'tls.secret=synaxis-tls', 'replicas=5')
        assert cluster.members() == [*NODES, 'synaxis-3', 'synaxis-4']
        cluster.check_keys('synaxis-4')
        assert 'synaxis-4' in str(cluster.command('CLUSTER.GROUPS'))

        cluster.helm('upgrade', 'tls.secret=synaxis-tls')
        assert cluster.members() == NODES and not re.search('synaxis-[34]', str(cluster.command('CLUSTER.GROUPS')))
        cluster.check_keys()

        # This node returns with the volume that it had before its removal.
        cluster.helm('upgrade', 'tls.secret=synaxis-tls', 'replicas=4')
        cluster.check_keys('synaxis-3')


def test_pods_that_never_joined_are_rolled_back():
    with Deployment() as cluster:
        cluster.helm('install')
        cluster.kubelet.broken.add('synaxis-3')
        cluster.helm('upgrade', 'replicas=4', 'upgrade.timeoutSeconds=3', fails=True)
        cluster.run('helm', 'rollback', 'synaxis', '1', '--timeout', f'{200 * SLOW:.0f}s')
        assert wait_for('the pod to be deleted', cluster.take_stopped) == ['synaxis-3'] and cluster.members() == NODES


def test_a_backup_of_the_cronjob_is_restored():
    values = ['tls.secret=synaxis-tls', 'tls.authClients=true', 'backup.enabled=true', 'backup.keep=2']
    with Deployment() as cluster:
        cluster.put_certificate()
        cluster.helm('install', *values)
        for number in range(2):
            cluster.kubectl('create', 'job', f'backup-{number}', '--from=cronjob/synaxis-backup')
            cluster.wait_for_job(f'backup-{number}')
        cluster.write_keys()
        cluster.kubectl('patch', 'cronjob/synaxis-backup', '-p', '{"spec": {"schedule": "* * * * *"}}')
        wait_for('a scheduled backup', lambda: (pod := cluster.kubelet.pod('synaxis-backup')) and pod.process and pod.process.poll() == 0, 120)
        cluster.kubectl('patch', 'cronjob/synaxis-backup', '-p', '{"spec": {"suspend": true}}')
        assert len(list(cluster.base.glob('claims/*/synaxis-*.backup'))) == 2
        assert 'works only with `helm install`' in cluster.helm('upgrade', *values, 'restore.file=latest', fails=True) and not cluster.take_stopped()

        cluster.run('helm', 'uninstall', 'synaxis')
        assert 'the claim data-synaxis-0 exists' in cluster.helm('install', *values, 'restore.file=latest', fails=True)
        cluster.kubectl('delete', 'pvc', '-l', 'app.kubernetes.io/name=synaxis')
        cluster.helm('install', *values, 'restore.file=latest', flags=['--wait'])
        cluster.helm('upgrade', *values, 'restore.file=')
        assert cluster.members() == NODES
        for name in NODES:
            cluster.check_keys(name)
        assert '3 of 3 nodes up' in cluster.kubelet.pod('synaxis-0').execute('synaxis', 'status').stdout


def test_the_archive_is_restored_to_before_a_flush():
    def inspected(directory):
        pod = cluster.kubelet.pod('synaxis-archive')
        return json.loads(pod.execute('synaxis', 'inspect', f'/archive/{directory}', '--json').stdout) if pod and pod.process else {}

    def next_mark(after):
        return wait_for('a mark', lambda: [row['until'] for row in inspected('archive').get('restorable', []) if row['until'] > after], 60)[-1]
    values = ['tls.secret=synaxis-tls', 'tls.authClients=true', 'archive.enabled=true']
    with Deployment() as cluster:
        cluster.put_certificate()
        cluster.helm('install', *values, flags=['--wait'])
        cluster.write_keys()
        next_mark(next_mark(next_mark('')))  # The first two may have been requested before the last write.
        cluster.command('FLUSHALL')
        until = wait_for('the flush to be listed', lambda: inspected('archive')['deletions'])[0]['restore_until']

        cluster.run('helm', 'uninstall', 'synaxis')
        cluster.kubectl('delete', 'pvc', '-l', 'app.kubernetes.io/name=synaxis')
        values.append('archive.directory=second')
        cluster.helm('install', *values, 'restore.file=archive', f'restore.until={until}', flags=['--wait'])
        cluster.helm('upgrade', *values, 'restore.file=', flags=['--wait'])
        cluster.check_keys()
        wait_for('the new archive', lambda: inspected('second').get('restorable'), 60)


def test_a_lost_volume_and_a_restore_without_helm():
    with Deployment() as cluster:
        cluster.kubectl('apply', '-f', PLAIN)
        cluster.wait_ready()
        cluster.write_keys()
        lost = cluster.kubelet.pod('synaxis-1')
        cluster.kubectl('delete', 'pvc', 'data-synaxis-1', '--wait=false')
        cluster.kubectl('delete', 'pod', 'synaxis-1')
        wait_for('the pod to return', lambda: (pod := cluster.kubelet.pod('synaxis-1')) is not lost and pod.ready, 60)
        cluster.check_keys('synaxis-1')

        cluster.kubectl('create', 'job', 'backup-now', '--from=cronjob/synaxis-backup')
        cluster.wait_for_job('backup-now')
        cluster.command('FLUSHALL')
        cluster.kubectl('delete', 'statefulset,pvc', '-l', 'app.kubernetes.io/name=synaxis')
        [backup] = cluster.base.glob('claims/*/synaxis-*.backup')
        restore = cluster.run('helm', 'template', 'synaxis', CHART, '--set', f'{CHOICES},restore.file={backup.name}', '-s', 'templates/restore.yaml')
        cluster.kubectl('create', '-f', '-', stdin=restore)
        cluster.wait_for_job('synaxis-restore')
        cluster.kubectl('apply', '-f', PLAIN)
        cluster.wait_ready()
        cluster.check_keys()


def test_nodes_learn_their_zones_and_helm_does_not_wait_for_a_backup():
    def zones():
        return [as_map(row)['zone'] for row in cluster.command('CLUSTER.NODES')]

    values = ['backup.enabled=true', 'podSecurityContext.runAsUser=20002', 'podSecurityContext.fsGroup=20002', 'podLabels.team=shop']
    with Deployment() as cluster:
        for name, zone in zip(NODES, 'abc'):
            labels = {'topology.kubernetes.io/zone': f'zone-{zone}', 'example.com/rack': f'rack-{zone}'}
            cluster.call('POST', '/api/v1/nodes', {'metadata': {'name': f'machine-{zone}', 'labels': labels}})
            cluster.kubelet.machines[name] = f'machine-{zone}'
        cluster.helm('install', *values, flags=['--wait'])
        assert cluster.kubelet.pod('synaxis-0').execute('id', '-u').stdout == '20002\n'
        wait_for('the zones of the pods', lambda: zones() == ['zone-a', 'zone-b', 'zone-c'])

        cluster.helm('upgrade', *values, 'image.tag=next', 'zones.lookup=true', 'zones.topologyKey=example.com/rack', flags=['--wait'])
        wait_for('the racks of the machines', lambda: zones() == ['rack-a', 'rack-b', 'rack-c'])

        # A node restarts although it cannot read its Node.
        cluster.kubectl('delete', 'clusterrolebinding', 'default:synaxis-zone')
        pod = cluster.kubelet.pod('synaxis-0')
        pod.kill()
        wait_for('the saved zone', lambda: "the zone is still 'rack-a'" in pod.log() and pod.ready, 60)


def test_jobs_log_in_as_their_own_user():
    with Deployment() as cluster:
        cluster.put_secret('users', f'--from-literal=requirepass={PASSWORD}', f'--from-literal=peer-secret={PEER_SECRET}', '--from-literal=admin=letmein',
                           METRICS, '--from-literal=users.acl=user default off\nuser admin on >letmein ~* &* +@all\n')
        cluster.helm('install', 'auth.secret=users', 'auth.jobUser=admin', 'auth.jobPasswordKey=admin', 'backup.enabled=true',
                     'settings.ACL_FILE=/etc/synaxis/secrets/users.acl')
        cluster.kubectl('create', 'job', 'backup-now', '--from=cronjob/synaxis-backup')
        cluster.wait_for_job('backup-now')
        assert 'WRONGPASS' in cluster.kubelet.pod('synaxis-0').execute('synaxis', 'status').stdout


def test_the_api_server_accepts_every_option_of_the_chart():
    with Deployment() as cluster:
        peers = '[{"podSelector": {"matchLabels": {"role": "client"}}}]'
        rendered = cluster.run('helm', 'template', 'orders', CHART, '--no-hooks', '--set-json', f'networkPolicy={{"clients": {peers}, "monitoring": {peers}}}',
                               '--set', CHOICES, '--set', 'tls.secret=t,auth.acceptOld=true,backup.enabled=true,backup.className=slow,storage.className=fast',
                               '--set', 'monitoring.dashboards=true,image.pullSecrets={p},priorityClassName=high,nodeSelector.disk=ssd',
                               '--set', 'tolerations[0].operator=Exists,podAnnotations.number=1,podLabels.number=1,zones.lookup=true,settings.GROUPS=6')
        accepted = cluster.kubectl('apply', '--dry-run=server', '--validate=strict', '--warnings-as-errors', '-f', '-', stdin=rendered)
        assert 'networkpolicy.networking.k8s.io/orders-synaxis' in accepted and 'orders-synaxis-dashboard-overview' in accepted
        cluster.kubectl('apply', '--dry-run=server', '--validate=strict', '--warnings-as-errors', '-R', '-f', f'{ROOT}/deploy/kubernetes')
