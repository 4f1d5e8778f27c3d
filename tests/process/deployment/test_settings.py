"""Settings: host names as node names, reporting all errors at once, and --check-config agreeing with a real start."""
import os
import shutil
import subprocess
import tempfile

from harness import BINARY, PBFT, Cluster, acquire, needs_namespaces, needs_one_program, needs_raft, released, retry, wait_for, wait_raised
from resp import as_map
from support.deployment import Hosts, host_cluster
from support.redis_state import RedisState
from support.upgrades import replace_all
from traits import traits

TRAITS = traits(pbft=True)

GOOD = 'the settings are good'


def run_server(env, *flags):
    """Runs the server and returns (exit code, output). If it starts, it is killed and the exit code is None."""
    settings = {'PATH': os.environ['PATH'], 'HOME': '/', **env}
    with tempfile.TemporaryFile('w+') as written:
        proc = subprocess.Popen([BINARY, 'server', *flags], env=settings, stdin=subprocess.DEVNULL, stdout=written, stderr=written)
        try:
            def read():  # The server shares the file's offset, so a seek would make it overwrite its first lines.
                return os.pread(written.fileno(), 1 << 20, 0).decode()
            wait_for('the server to say something or end', lambda: proc.poll() is not None or 'synaxis 0' in read(), 20)
            return proc.poll(), read()
        finally:
            proc.kill()
            proc.wait()


def table(base, ports):
    """Returns pairs of (exit code, settings) for both --check-config and a real start. None marks valid settings."""
    file = os.path.join(base, 'a-file')
    open(file, 'w', encoding='ascii').close()
    invalid_acl = os.path.join(base, 'invalid.acl')
    with open(invalid_acl, 'w', encoding='ascii') as stream:
        stream.write('user app on +@nothing\n')
    secrets = {'REQUIREPASS': 'x', 'PEER_SECRET': 16 * 'x'}
    three = 'CLUSTER_NODES', f'n1@127.0.0.1:{ports["PEER_PORT"]},n2@127.0.0.1:2,n3@127.0.0.1:3'
    made = os.path.join(base, 'made')
    code, text = run_server({**ports, 'DATA_DIR': made, 'GROUPS': '3'})
    assert code is None, text
    nameless, unreadable, dangling = (os.path.join(base, name) for name in ('nameless', 'unreadable', 'dangling'))
    shutil.copytree(made, nameless, ignore=shutil.ignore_patterns('IDENTITY'))
    os.makedirs(os.path.join(unreadable, 'IDENTITY'))
    os.symlink(os.path.join(base, 'not-mounted'), dangling)
    return [
        (65, {'DATA_DIR': nameless}), (74, {'DATA_DIR': unreadable}), (74, {'DATA_DIR': dangling}),
        (None, {}), (None, {'REQUEST_TIMEOUT': '5.0', 'LOG_LEVEL': 'INFO'}),
        (None, {'NODE_HOST': 'localhost', 'CONSENSUS_TYPE': 'RAFT'}),
        (None, {'NODE_ID': 'n1', three[0]: three[1]}), (None, {'DATA_DIR': made}), (None, {'DATA_DIR': made, 'GROUPS': '3'}),
        (2, {'NODE_PORT': '80a', 'LOG_LEVEL': 'loud'}), (2, {'TLS_CERT': 'x', 'ACL_FILE': 'y', 'GROUPS': '-1'}),
        (2, {'NODE_ID': 'n7', three[0]: three[1]}),
        (2, {'CONSENSUS_TYPE': 'pbft'}), (2, {'PEER_KEYS': base}), (2, {'SYNAXIS_CONFIG': '/nowhere'}), (2, {'RESP_PORT': ports['NODE_PORT']}),
        (65, {'DATA_DIR': made, 'GROUPS': '4'}), (65, {'DATA_DIR': made, 'CACHE_LEASE': '3.5'}),
        (65, {'DATA_DIR': made, 'NODE_ID': 'other'}),
        (74, {'DATA_DIR': file}), (74, {'DATA_DIR': os.path.join(base, 'no', 'such')}),
        (69, {'NODE_HOST': 'no-such-host.invalid', **secrets}), (69, {'NODE_HOST': '192.0.2.1', **secrets}),
        (2, {'ACL_FILE': os.path.join(base, 'missing')}), (2, {'ACL_FILE': invalid_acl}),
    ]


@traits(tier='full')
def test_the_check_and_the_start_agree():
    with Cluster(1, start=False) as cluster:
        ports = {name: cluster.nodes[0].env[name] for name in ('RESP_PORT', 'PEER_PORT', 'NODE_PORT')}
        for number, (expected, changed) in enumerate(table(cluster.base, ports)):
            env = {**ports, 'DATA_DIR': os.path.join(cluster.base, f'data{number}'), **changed}
            checked, said = run_server(env, '--check-config')
            assert not os.path.exists(env['DATA_DIR']) or 'DATA_DIR' in changed, f'{changed}: the check has made something'
            started, log = run_server(env)
            assert started == expected, f'{changed}: exit code {started}: {log}'
            assert checked == (expected or 0), f'{changed}: the check ended with {checked}: {said}'
            assert GOOD in said if expected is None else said == log, f'{changed}: checked: {said}started: {log}'


def test_a_missing_acl_file_stops_a_node_whose_cluster_has_users():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        wait_raised(cluster)
        retry(node.client().cmd, 'ACL', 'SETUSER', 'app', 'on', '>secret', '+get')
        node.terminate()
        env = {**node.env, 'ACL_FILE': os.path.join(cluster.base, 'missing')}
        for code, said in run_server(env, '--check-config'), run_server(env):
            assert code == 2 and 'cannot be read' in said, said


@traits(tier='full')
def test_the_check_tries_redis_the_directory_and_the_ports():
    needs_raft('it checks a single node')
    needs_namespaces('the directory is mounted read-only')
    with Cluster(1, start=False, env={'STATE_STORE': 'embedded'}) as cluster, RedisState(cluster.base) as redis:
        redis.ask('CONFIG', 'SET', 'requirepass', 'right')
        env = cluster.nodes[0].env
        for password, expected in (('right', 0), ('wrong', 74)):
            stored = {**env, 'STATE_STORE': 'redis', 'REDIS_URL': f'redis://:{password}@127.0.0.1:{redis.port}'}
            code, said = run_server(stored, '--check-config')
            assert code == expected and run_server(stored)[0] == (expected or None), said
        code, said = run_server({**env, 'RESP_PORT': str(redis.port)}, '--check-config')
        assert code == 0 and f'127.0.0.1:{redis.port} (RESP_PORT) is in use' in said, said
        read_only = ['unshare', '--mount', 'sh', '-c', 'mount -t tmpfs -o ro none "$DATA_DIR" && exec "$@"', 'sh']
        os.makedirs(env['DATA_DIR'], exist_ok=True)
        for flags in (['--check-config'], []):
            done = subprocess.run([*read_only, BINARY, 'server', *flags], env={**env, 'PATH': os.environ['PATH']},
                                  capture_output=True, text=True, timeout=60, check=False)
            assert done.returncode == 74 and 'cannot write in the data directory' in done.stderr, done.stderr


def test_a_file_system_that_reports_no_size_is_not_full():
    needs_namespaces('the node needs a ramfs, which reports a size of 0')
    ramfs = ['unshare', '--mount', 'sh', '-c', 'mkdir -p "$DATA_DIR" && mount -t ramfs none "$DATA_DIR" && exec "$@"', 'sh']
    with Cluster(1, wrapper=ramfs) as cluster:
        node = cluster.nodes[0]
        client = node.client()
        for i in range(30):
            assert retry(client.cmd, 'SET', f'key{i}', 'x' * 100000) == 'OK'
        assert node.metric('synaxis_snapshots_total') == 0, 'the node took snapshots early, as on a full disk'


def test_the_check_runs_beside_the_node():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        code, said = run_server(node.env, '--check-config')
        assert code == 0 and GOOD in said, said
        code, said = run_server(node.env)
        assert code == 69 and 'in use by another process' in said, said


def test_every_invalid_setting_is_reported_at_once():
    with tempfile.NamedTemporaryFile('w', suffix='.txt') as file:
        file.write('RESP_PORT: 7000\nLOGLEVEL=info\nCONSENSUS_TYPE=rfat\n')
        file.flush()
        code, said = run_server({'SYNAXIS_CONFIG': file.name, 'LOCK_TTL': '0'}, '--node-port', 'x')
    lines = said.splitlines()
    assert code == 2 and len(lines) == 5 and all(line.startswith('synaxis: ') for line in lines), said
    for line, words in zip(lines, ('write RESP_PORT=7000',
                                   'nearest is LOG_LEVEL', 'write CONSENSUS_TYPE=raft', 'LOCK_TTL=0 (environment)', 'NODE_PORT=x (flag)')):
        assert words in line, said


def test_the_start_logs_values_with_units():
    with Cluster(1, env={'REQUEST_TIMEOUT': '5.0', 'CACHE_SIZE': '1000', 'REQUIREPASS': 'hunter2'}) as cluster:
        log = cluster.nodes[0].log()
        assert 'REQUEST_TIMEOUT=5000 ms' in log and 'CACHE_SIZE=1000 entries' in log and 'REQUIREPASS=***' in log and 'hunter2' not in log, log


def names_of(node):
    with node.client() as client:
        return sorted(as_map(row)['id'] for row in retry(client.cmd, 'CLUSTER.NODES'))


def start_again(cluster):
    for node in cluster.nodes:
        assert node.terminate() == 0
        node.start()
        cluster.wait_ready()


@traits(tier='full')
def test_hosts_are_the_names_of_nodes():
    """Nodes keep their names with NODE_ID, without it, and when CLUSTER_NODES repeats the host names as IDs."""
    hosts, names = Hosts(), ['lock-1', 'lock-2', 'lock-3', 'lock-4'][:4 if PBFT else 3]
    with host_cluster(names) as cluster:
        hosts.place(cluster.nodes, names)
        del cluster.nodes[1].env['NODE_ID']
        cluster.start()
        assert names_of(cluster.nodes[2]) == names
        lock = acquire(cluster.nodes[0].client(), 'held', 'OWNER', 'a', 'TTL', '600000')
        for node in cluster.nodes:
            node.env.pop('NODE_ID', None)
        start_again(cluster)
        assert names_of(cluster.nodes[0]) == names
        for node in cluster.nodes:
            node.env['CLUSTER_NODES'] = ','.join(f'{item.split(":")[0]}@{item}' for item in node.env['CLUSTER_NODES'].split(','))
        start_again(cluster)
        assert names_of(cluster.nodes[0]) == names
        assert acquire(cluster.nodes[0].client(), 'held', 'OWNER', 'a', 'TTL', '600000')['token'] == lock['token']


@traits(tier='full')
def test_a_released_cluster_keeps_its_names():
    """The earlier release named the hosts n1, n2 and n3. Those names stay if NODE_ID is a host name or unset."""
    needs_raft('there is no earlier release with it')
    needs_one_program('this test has its own')
    hosts, names, old = Hosts(), ['lock-1', 'lock-2', 'lock-3'], released('3d04532')
    with host_cluster(names) as cluster:
        hosts.place(cluster.nodes, names)
        for place, node in enumerate(cluster.nodes):
            node.env['NODE_ID'] = f'n{place + 1}'
            node.start(old)
        cluster.wait_ready()
        lock = acquire(cluster.nodes[0].client(), 'held', 'OWNER', 'a', 'TTL', '600000')
        cluster.nodes[1].env['NODE_ID'] = 'lock-2'
        del cluster.nodes[2].env['NODE_ID']
        replace_all(cluster)
        assert names_of(cluster.nodes[1]) == ['n1', 'n2', 'n3']
        assert 'this data directory is that of node n2' in cluster.nodes[1].log(), cluster.nodes[1].log()
        assert acquire(cluster.nodes[2].client(), 'held', 'OWNER', 'a', 'TTL', '600000')['token'] == lock['token']


def test_a_cluster_of_hosts_grows():
    """CLUSTER.ADD accepts a member in the same host:port form as CLUSTER_NODES."""
    needs_raft('members are fixed')
    hosts, names = Hosts(), ['lock-1', 'lock-2', 'lock-3', 'queue-1']
    with host_cluster(names) as cluster:
        hosts.place(cluster.nodes, names)
        *first, last = cluster.nodes
        full = last.env['CLUSTER_NODES']
        for node in first:
            node.env['CLUSTER_NODES'] = full.rsplit(',', 1)[0]
            node.start()
        cluster.wait_ready(first)
        with first[0].client(timeout=30) as client:
            assert retry(client.cmd, 'CLUSTER.ADD', full.rsplit(',', 1)[1]) == 'OK'
        last.start()
        cluster.wait_ready()
        assert names_of(last) == names
