"""Checks what the Helm chart renders. test_kubernetes.py runs it."""
import json
import pathlib
import re
import subprocess
import sys
import tempfile

from deployment.control_plane import tool
from harness import BINARY, ROOT
from support.manifests import read
from traits import traits

TRAITS = traits(tier='full')

CHART = f'{ROOT}/deploy/helm/synaxis'
CHOICES = 'unsafe.noTls=true,unsafe.noBackups=true,upgrade.finalize=false'


def helm(*arguments):
    return subprocess.run([tool('helm', 'helm'), *arguments], capture_output=True, text=True, check=False)


def render(*values):
    """Returns the documents of the release `orders`, keyed by (kind, name)."""
    done = helm('template', 'orders', CHART, '--namespace', 'shop', '--set', CHOICES, '--set', ','.join(values))
    assert done.returncode == 0, done.stderr
    with tempfile.NamedTemporaryFile('w') as file:
        print(done.stdout, file=file, flush=True)
        return {(document['kind'], document['metadata']['name']): document for document in read(file.name) if document}


def files_of(directory):
    return {str(path.relative_to(directory)): path.read_text() for path in pathlib.Path(directory).rglob('*') if path.is_file()}


@traits(tier='default')
def test_the_plain_manifests_are_generated_from_the_chart():
    tool('helm', 'helm')
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([sys.executable, f'{ROOT}/tools/codegen/manifests.py', directory], check=True)
        assert files_of(directory) == files_of(f'{ROOT}/deploy/kubernetes'), 'run tools/codegen/manifests.py'


def test_only_names_that_the_certificate_has_are_announced():
    def announced(*values):
        [container] = render(*values)['StatefulSet', 'orders-synaxis']['spec']['template']['spec']['containers']
        return [variable['value'] for variable in container['env'] if variable['name'] == 'SYNAXIS_ANNOUNCE_HOST']
    assert announced('tls.secret=tls') == []
    assert announced('tls.secret=tls', 'tls.namespacedNames=true') == ['$(SYNAXIS_NODE_ID).orders-synaxis-nodes.$(POD_NAMESPACE).svc']
    assert announced('settings.ANNOUNCE_HOST=example.com') == ['example.com']


@traits(tier='default')
def test_the_chart_has_the_version_of_the_program():
    version = subprocess.run([BINARY, '--version'], capture_output=True, text=True, check=True).stdout.split()[1]
    assert re.findall(r'^(?:appV|v)ersion: (.*)', pathlib.Path(CHART, 'Chart.yaml').read_text(), re.M) == [version] * 2
    assert f'image: synaxis:{version}\n' in pathlib.Path(ROOT, 'deploy/kubernetes/tls/statefulset.yaml').read_text()


def test_unsafe_and_mistyped_values_are_refused():
    assert helm('lint', '--strict', CHART, '--set', CHOICES).returncode == 0
    for value, named in {'image.tag=latest': 'tag', 'replicas=2': 'replicas', 'tls.secrets=a': 'secrets', 'tls.authClients=true': 'tls.secret',
                         'settings.REQUIREPASS=a': 'REQUIREPASS', 'settings.CONSENSUS_TYPE=pbft': 'Raft', 'backup.keep=0': 'keep',
                         'settings.GATEWAY_SECRET=a': 'GATEWAY_SECRET', 'archive.retain=7': 'retain', 'archive.directory=../a': 'directory',
                         'restore.until=latest': 'restore.file', 'archive.enabled=true,restore.file=archive,restore.until=latest': 'a new name',
                         'zones.topologyKey=rack': 'zones.lookup', r'podLabels.app\.kubernetes\.io/name=a': 'podLabels'}.items():
        done = helm('template', 'orders', CHART, '--set', CHOICES, '--set', value)
        assert done.returncode != 0 and named in done.stderr, (value, done.stderr)


@traits(tier='extended')
def test_tls_backups_and_the_cluster_version_must_be_chosen():
    def open_choices(*values):
        done = helm('template', 'orders', CHART, *(word for value in values for word in ('--set', value)))
        found = re.findall(r'^- (TLS|Backups|The cluster version):', done.stderr, re.M)
        assert (done.returncode == 0) == (not found), done.stderr
        return found
    assert open_choices() == ['TLS', 'Backups', 'The cluster version']
    # These are the values of release 0.10.0, as --reuse-values passes them on.
    assert open_choices('unsafe=null', 'upgrade.finalize=true') == ['TLS', 'Backups', 'The cluster version']
    assert open_choices('tls.secret=certificate', 'upgrade.finalize=false') == ['Backups']
    assert open_choices('archive.enabled=true', 'upgrade.finalize=0.11.0') == ['TLS']
    assert not open_choices('tls.secret=certificate', 'backup.enabled=true', 'upgrade.finalize=false')


@traits(tier='default')
def test_the_cluster_version_is_raised_only_for_the_release_that_is_named():
    for finalize, tag, raises in ('false', '1.0.0', 'false'), ('1.0.0', '1.0.0', 'true'), ('1.0.0', '1.1.0', 'false'):
        done = helm('template', 'orders', CHART, '--set', CHOICES, '--set', f'upgrade.finalize={finalize},image.tag={tag}')
        assert re.findall(r'FINALIZE, value: "(.*)"', done.stdout) == [raises], done.stderr


@traits(tier='extended')
def test_the_service_monitor_logs_in_with_the_nodes_password_for_metrics():
    documents = render('monitoring.serviceMonitor=true', 'auth.secret=own')
    login = documents['ServiceMonitor', 'orders-synaxis']['spec']['endpoints'][0]['basicAuth']
    assert documents['Secret', login['username']['name']]['stringData'][login['username']['key']] == 'metrics'
    [container] = pods_of(documents)['orders-synaxis']['spec']['containers']
    assert login['password'] == {'name': 'own', 'key': 'metrics-password'}
    assert {'name': 'SYNAXIS_METRICS_PASSWORD', 'valueFrom': {'secretKeyRef': {**login['password'], 'optional': True}}} in container['env']


def test_selectors_find_the_nodes_and_not_the_jobs():
    documents = render('tls.secret=certificate', 'backup.enabled=true', 'monitoring.serviceMonitor=true', 'networkPolicy.clients[0].ipBlock.cidr=10.0.0.0/8')
    nodes = documents['StatefulSet', 'orders-synaxis']['spec']['selector']['matchLabels']
    backup = documents['CronJob', 'orders-synaxis-backup']['spec']['jobTemplate']['spec']['template']['metadata']['labels']
    assert backup == documents['Job', 'orders-synaxis-upgrade']['spec']['template']['metadata']['labels']
    for labels in (backup, documents['PersistentVolumeClaim', 'orders-synaxis-backups']['metadata']['labels']):
        assert not nodes.items() <= labels.items()

    policy = documents['NetworkPolicy', 'orders-synaxis']['spec']

    def admitted(port):
        return [peer for rule in policy['ingress'] if {'port': port} in rule['ports'] for peer in rule.get('from', ['everybody'])]
    node, job, client = {'podSelector': {'matchLabels': nodes}}, {'podSelector': {'matchLabels': backup}}, {'ipBlock': {'cidr': '10.0.0.0/8'}}
    gateway = {'podSelector': {'matchLabels': {'orders-synaxis-gateway': 'true'}}}
    assert policy['podSelector'] == node['podSelector']
    assert [admitted(port) for port in (7380, 7379, 8000, 8001)] == [[node, gateway], [node, job, client], [client], ['everybody']]

    monitor = documents['ServiceMonitor', 'orders-synaxis']['spec']
    [service] = [document['spec'] for (kind, _), document in documents.items()
                 if kind == 'Service' and monitor['selector']['matchLabels'].items() <= document['metadata']['labels'].items()]
    [endpoint] = monitor['endpoints']
    assert service['publishNotReadyAddresses'] and endpoint['port'] in [port['name'] for port in service['ports']]
    assert endpoint['scheme'] == 'https' and endpoint['tlsConfig']['ca'] == {'secret': {'name': 'certificate', 'key': 'ca.crt'}}


def test_the_chart_carries_the_alert_rules_and_the_dashboards():
    documents = render('monitoring.rules=true', 'monitoring.dashboards=true')
    assert [documents['PrometheusRule', 'orders-synaxis']['spec']] == read(f'{ROOT}/docker/monitoring/rules/synaxis.yml')
    carried = {name: json.loads(text) for (kind, _), document in documents.items() if kind == 'ConfigMap' for name, text in document['data'].items()}
    assert carried == {f'synaxis-{name}': json.loads(text) for name, text in files_of(f'{ROOT}/docker/monitoring/grafana/dashboards').items()} != {}


def pods_of(documents):
    """Returns the pod templates of all documents that have one, by the document's name."""
    specs = {name: document['spec'].get('jobTemplate', document)['spec'] for (kind, name), document in documents.items()
             if kind in ('StatefulSet', 'Job', 'CronJob')}
    return {name: spec['template'] for name, spec in specs.items()}


def test_pods_are_spread_over_zones_and_told_their_own():
    zone = 'topology.kubernetes.io/zone'
    pod = pods_of(render('zones.whenUnsatisfiable=DoNotSchedule'))['orders-synaxis']['spec']
    assert {rule['topologyKey']: rule['whenUnsatisfiable'] for rule in pod['topologySpreadConstraints']} == {
        'kubernetes.io/hostname': 'ScheduleAnyway', zone: 'DoNotSchedule'}
    assert {'name': 'SYNAXIS_NODE_ZONE', 'valueFrom': {'fieldRef': {'fieldPath': f"metadata.labels['{zone}']"}}} in pod['containers'][0]['env']
    # Kubernetes refuses two constraints with one key.
    assert len(pods_of(render(f'spread.topologyKey={zone}'))['orders-synaxis']['spec']['topologySpreadConstraints']) == 1


def test_the_user_the_affinity_and_the_labels_of_pods_can_be_set():
    term = 'DuringSchedulingIgnoredDuringExecution'
    values = ['backup.enabled=true', 'podSecurityContext.runAsUser=1000680000', 'podSecurityContext.fsGroup=null', 'podLabels.team=7',
              f'affinity.nodeAffinity.preferred{term}[0].weight=1', f'affinity.podAntiAffinity.required{term}[0].topologyKey=rack']
    documents = render(*values)
    pods = {**pods_of(documents), **pods_of(render(*values, 'restore.file=latest'))}
    assert len(pods) == 6
    for name, pod in pods.items():
        security = pod['spec']['securityContext']
        assert security['runAsUser'] == 1000680000 and security['runAsNonRoot'] and 'fsGroup' not in security, name
        assert pod['metadata']['labels']['team'] == '7' and len(pod['metadata']['labels']) == 2, name
        assert pod['spec']['affinity'].pop('nodeAffinity') == {f'preferred{term}': [{'weight': 1}]}, name
        assert pod['spec']['affinity'] == ({'podAntiAffinity': {f'required{term}': [{'topologyKey': 'rack'}]}} if name == 'orders-synaxis' else {})
    assert 'team' not in documents['StatefulSet', 'orders-synaxis']['spec']['selector']['matchLabels']


def test_every_claim_has_a_consumer_before_helm_waits_for_it():
    for values in ('backup.enabled=true', 'restore.file=latest'):
        documents = render(values)
        at_once = {key: document for key, document in documents.items()
                   if key[0] == 'Job' and 'helm.sh/hook' not in document['metadata'].get('annotations', {})}
        mounted = {volume['persistentVolumeClaim']['claimName'] for pod in pods_of(at_once).values() for volume in pod['spec']['volumes']}
        assert set() < {name for kind, name in documents if kind == 'PersistentVolumeClaim'} <= mounted, values


def test_the_archiver_is_admitted_and_a_restore_reads_its_claim():
    def claims(pod):
        return {volume['persistentVolumeClaim']['claimName'] for volume in pod['spec']['volumes'] if 'persistentVolumeClaim' in volume}
    name = 'orders-synaxis-archive'
    documents = render('archive.enabled=true', 'archive.retain=2w', 'podLabels.team=7')
    archiver = documents['Deployment', name]['spec']
    labels, job_labels = (pod['metadata']['labels'].items() for pod in (archiver['template'], pods_of(documents)['orders-synaxis-upgrade']))
    selector = archiver['selector']['matchLabels'].items()
    assert job_labels < labels and selector <= labels and selector - job_labels
    assert archiver['template']['spec']['containers'][0]['command'][-1].endswith('backup --follow /archive/archive --retain 2w')
    limited = render('archive.enabled=true', 'archive.maxSize=80gb', 'archive.minFree=1gb')['Deployment', name]['spec']
    assert limited['template']['spec']['containers'][0]['command'][-1].endswith('--retain 7d --max-size 80gb --min-free 1gb')
    assert claims(archiver['template']) == {name} and ('PersistentVolumeClaim', name) in documents

    restoring = render('archive.enabled=true', 'archive.claim=own', 'restore.file=old', 'restore.until=latest')
    assert [claims(pod) for pod in pods_of(restoring).values() if claims(pod)] == [{'own', 'data-orders-synaxis-0'}] * 2
    for source in ('restore.file=latest,backup.claim=own', 'restore.file=old,restore.until=latest,archive.claim=own'):
        checking = render(source, 'restore.check=true')
        pod = pods_of(checking)['orders-synaxis-check']
        assert claims(pod) == {'own'} and pod['spec']['containers'][0]['command'][-1].endswith(' --check\n')
        assert ('PersistentVolumeClaim', 'data-orders-synaxis-0') not in checking
    # With --reuse-values, an upgrade from a release without the archive lacks the whole value.
    assert ('Deployment', name) not in {**restoring, **render('archive=null')}


def test_the_memory_request_covers_the_settings():
    [container] = pods_of(render('replicas=3'))['orders-synaxis']['spec']['containers']

    def mib(text):
        number, unit = re.fullmatch(r'(\d+)([mg])[ib]', text.lower()).groups()
        return int(number) * (1024 if unit == 'g' else 1)
    [keys] = (mib(variable['value']) for variable in container['env'] if re.search('_(MEMORY|SIZE)$', variable['name']))
    request, limit = (mib(container['resources'][kind]['memory']) for kind in ('requests', 'limits'))
    # The other limits and their peaks fit into the half that the default leaves them (tests/utils/test_config_memory.c).
    assert 1.3 * keys + limit / 2 < request <= limit


@traits(tier='extended')
def test_the_memory_request_follows_the_limit_unless_it_is_set():
    for value, request in ('resources.limits.memory=1Gi', '1Gi'), ('resources.requests.memory=2Gi', '2Gi'):
        [container] = pods_of(render('replicas=3', value))['orders-synaxis']['spec']['containers']
        assert container['resources']['requests'] == {'cpu': '500m', 'memory': request}, value


@traits(tier='extended')
def test_gateways_get_a_secret_and_the_peer_port():
    def secrets(*values):
        [container] = pods_of(render(*values))['orders-synaxis']['spec']['containers']
        return {variable['name']: variable['value'] for variable in container['env'] if 'GATEWAY' in variable['name']}
    current = {'SYNAXIS_GATEWAY_SECRET_FILE': '/etc/synaxis/secrets/gateway-secret'}
    old = {'SYNAXIS_GATEWAY_SECRET_OLD_FILE': '/etc/synaxis/secrets/gateway-secret-old'}
    # With --reuse-values, an upgrade from a release without gateways lacks the whole value.
    assert secrets('gateways=null') == {}
    assert secrets('gateways.enabled=true', 'auth.acceptOld=true') == current
    assert secrets('gateways.enabled=true', 'gateways.acceptOld=true') == {**current, **old}
    rules = render('networkPolicy.gateways[0].ipBlock.cidr=10.0.0.0/8')['NetworkPolicy', 'orders-synaxis']['spec']['ingress']
    assert [rule['ports'] for rule in rules if {'ipBlock': {'cidr': '10.0.0.0/8'}} in rule.get('from', [])] == [[{'port': 7380}]]
