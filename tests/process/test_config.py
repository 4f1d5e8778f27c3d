"""Bad settings stop the start with one line that names the setting and what it accepts; exit code 2 (I44, H1)."""
import os
import re
import shutil
import subprocess
import tempfile

from harness import BINARY, SLOW, Cluster, acquire, pbft_settings, released, wait_for
from resp import Client


def refuses(names, **env):
    """One line on stderr naming every word of names, exit code 2, at once. A value of None unsets a setting."""
    with Cluster(1, start=False) as cluster:
        node = cluster.nodes[0]
        node.env.update({k: v for k, v in env.items() if v is not None})
        for name in [k for k, v in env.items() if v is None]:
            node.env.pop(name, None)
        node.start()
        code = node.wait(10)
        log = node.log().strip()
        assert code == 2, f'{env}: exit code {code}: {log[-300:]}'
        assert len(log.splitlines()) == 1, f'{env}: more than one line: {log}'
        for name in names.split():
            assert name in log, f'{env}: {name!r} not in {log!r}'


def test_ports_that_are_none():
    for name in ('RESP_PORT', 'PEER_PORT', 'NODE_PORT'):
        for value in ('-1', '65536', 'http', '80.5', '0x50', '99999999999999999999'):
            refuses(name, **{name: value})


def test_what_the_server_does_not_start_with_is_no_good_setting():
    for name, value in (('TLS_CA', '/etc/ca.pem'), ('REDIS_URL', '127.0.0.1:6379')):
        env = {'PATH': os.environ['PATH'], 'STATE_STORE': 'redis', 'REDIS_URL': 'redis://127.0.0.1:1', name: value}
        for words in ([], ['--check-config']):
            done = subprocess.run([BINARY, 'server', *words], env=env, capture_output=True, text=True, timeout=20, check=False)
            assert done.returncode == 2 and name in done.stderr and not done.stdout, (words, done)


def test_two_doors_on_one_port():
    refuses('PORT', RESP_PORT='20001', NODE_PORT='20001')


def test_times_that_cannot_work():
    for name in ('ELECTION_TIMEOUT_MIN', 'HEARTBEAT_INTERVAL', 'LOCK_TTL'):
        for value in ('0', '-5', 'soon', '1e3', '99999999999999999999'):
            refuses(name, **{name: value})
    refuses('ELECTION_TIMEOUT', ELECTION_TIMEOUT_MIN='500', ELECTION_TIMEOUT_MAX='400')
    refuses('HEARTBEAT_INTERVAL', HEARTBEAT_INTERVAL='1000', ELECTION_TIMEOUT_MIN='300', ELECTION_TIMEOUT_MAX='600')


def test_words_that_are_not_choices():
    for name in ('CONSENSUS_TYPE', 'STATE_STORE', 'NODE_TYPE', 'LOG_LEVEL', 'LOG_FORMAT', 'CACHE_WRITE_POLICY'):
        refuses(name, **{name: 'sideways'})


def write_policy(node):
    with node.client() as client:
        return next(line for line in client.cmd('INFO', 'cache').splitlines() if line.startswith('cache_write_policy:')).split(':')[1]


def test_choices_in_capital_letters():
    with Cluster(1, env={'CACHE_WRITE_POLICY': 'BACK', 'CONSENSUS_TYPE': 'Raft', 'LOG_LEVEL': 'WARN'}) as cluster:
        assert write_policy(cluster.nodes[0]) == 'back'
        assert '"level":"info"' not in cluster.nodes[0].log()


def test_a_cluster_that_took_capital_letters_for_through_goes_on_so():
    with Cluster(1, env={'CACHE_WRITE_POLICY': 'BACK'}, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(released('3d04532'))
        cluster.wait_ready()
        assert write_policy(node) == 'through'
        assert node.terminate() == 0
        for _ in range(2):
            node.start()
            cluster.wait_ready()
            assert write_policy(node) == 'through' and 'capital letters' in node.log()
            assert node.terminate() == 0


def test_node_names_that_are_paths():
    for value in ('../n1', 'a/b', 'a b', 'x' * 300, 'n\x1b[1m'):
        refuses('NODE_ID', NODE_ID=value)


def test_a_node_that_is_not_in_the_list():
    refuses('NODE_ID', NODE_ID='n9', CLUSTER_NODES='n1@127.0.0.1:20101,n2@127.0.0.1:20102,n3@127.0.0.1:20103')


def test_lists_of_nodes_that_are_none():
    for value in ('n1', 'n1@', 'n1@host', 'n1@127.0.0.1:0', 'n1@127.0.0.1:70000', 'n1@127.0.0.1:20101,', ',',
                  'n1@127.0.0.1:20101,n1@127.0.0.1:20102', 'n1@127.0.0.1:20101,n2@127.0.0.1:20101'):
        refuses('CLUSTER_NODES', CLUSTER_NODES=value)


def test_pbft_with_a_number_of_nodes_that_is_not_3f_plus_1():
    five = ','.join(f'n{i}@127.0.0.1:{20100 + i}' for i in range(1, 6))
    refuses('CONSENSUS_TYPE', CONSENSUS_TYPE='pbft', CLUSTER_NODES=five)


def test_pbft_chooses_groups_and_replicas_itself():
    with tempfile.TemporaryDirectory() as folder:
        names = ['n1', 'n2', 'n3', 'n4']
        keys = pbft_settings(folder, names)['n1']
        env = {**keys, 'NODE_ID': 'n1', 'CLUSTER_NODES': ','.join(f'{name}@127.0.0.1:{20100 + i}' for i, name in enumerate(names))}
        shown = subprocess.run([BINARY, 'server', '--print-config'], env=env, capture_output=True, text=True, timeout=10 * SLOW, check=True).stdout
    for setting, used in (('GROUPS', 1), ('REPLICATION_FACTOR', 4)):
        assert re.search(rf'^{setting}=.* default, used: {used}$', shown, re.M), shown


def test_help_states_the_defaults_that_a_node_uses():
    def server(option):
        env = {'PATH': os.environ['PATH'], 'CLUSTER_NODES': 'n1@127.0.0.1:20100'}
        return subprocess.run([BINARY, 'server', option], env=env, capture_output=True, text=True, timeout=10 * SLOW, check=True).stdout

    stated = {name: rest for name, *rest in re.findall(r'\((\w+), default (.*)\)\n +(.*)', server('--help'))}
    printed = re.findall(r'^(\w+)=(\S*) +# default(.*)', server('--print-config'), re.M)
    assert len(printed) > 60
    for name, value, remark in printed:
        default, meaning = stated[name]
        if ' ' in default:  # The default is computed, so the description must not give another.
            assert 'default' not in meaning and 'is not set' not in meaning, name
        else:
            assert default == (value or 'none'), (name, default, value)
        assert ' ' in default or name not in ('CACHE_MEMORY', 'SCRIPT_MEMORY'), (name, default)
        if name in ('CACHE_LEASE', 'PEER_PORT'):
            assert ' ' in default and re.search('adaptive|used: 20100', remark), (name, default, remark)


def test_counts_out_of_range():
    for name, values in {'GROUPS': ('-1', '100000', 'x'), 'REPLICATION_FACTOR': ('0', '-3', 'x'), 'VIRTUAL_NODES': ('0', 'x')}.items():
        for value in values:
            refuses(name, **{name: value})


def test_a_redis_url_without_the_redis_store_or_the_reverse():
    refuses('REDIS_URL', STATE_STORE='redis', REDIS_URL=None)


def test_an_unknown_flag_and_an_unknown_command():
    for words in (['server', '--no-such-flag'], ['server', '--resp-port'], ['no-such-command']):
        done = subprocess.run([BINARY, *words], capture_output=True, text=True, timeout=10 * SLOW, check=False, env={})
        assert done.returncode == 2, (words, done)
        assert words[-1].strip('-') in done.stderr, (words, done.stderr)


def test_open_to_the_world_needs_a_password():
    """A node that listens beyond loopback without REQUIREPASS and PEER_SECRET is refused: safe by default."""
    refuses('REQUIREPASS', NODE_HOST='0.0.0.0')


def test_settings_have_a_page_of_help():
    done = subprocess.run([BINARY, 'server', '--help'], capture_output=True, text=True, timeout=10 * SLOW, check=False)
    assert done.returncode == 0
    for name in ('NODE_ID', 'CLUSTER_NODES', 'RESP_PORT', 'PEER_PORT', 'NODE_PORT', 'DATA_DIR', 'ELECTION_TIMEOUT_MIN', 'LOCK_TTL'):
        assert name in done.stdout, name


def names_groups(nodes):
    return any('its GROUPS, CONSENSUS_TYPE, VIRTUAL_NODES, CACHE_LEASE or CACHE_WRITE_POLICY differ' in n.log() for n in nodes)


def test_a_node_that_disagrees_about_the_cluster_does_not_join():
    """H1, H2: a node that is given another GROUPS hears what the cluster has, says so and ends, and the others go on."""
    with Cluster(3) as cluster:
        *others, odd = cluster.nodes
        odd.kill()
        shutil.rmtree(odd.data)
        odd.env['GROUPS'] = '3'
        odd.start()
        assert odd.wait(20) == 2
        assert 'GROUPS=3 is set, but the cluster was created with 6' in odd.log()
        cluster.wait_ready(others)
        acquire(others[0].client(), 'on', 'OWNER', 'a')


def test_what_a_cluster_is_made_with_stays():
    """What one grants all rely on: a node whose CACHE_LEASE, CACHE_WRITE_POLICY or ring is another does not begin with its old data."""
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        for name, value in (('CACHE_LEASE', '300ms'), ('CACHE_WRITE_POLICY', 'back'), ('VIRTUAL_NODES', '50')):
            before = dict(node.env)
            node.kill()
            node.env[name] = value
            node.start()
            wait_for('it to refuse', lambda: node.proc.poll() is not None)
            assert node.proc.poll() == 65 and name in node.log().splitlines()[-1], node.log()
            node.env = before
        node.start()
        cluster.wait_ready()


def test_a_new_cluster_whose_nodes_disagree_waits():
    """It begins when all its nodes are there; until then it says what it waits for, and the correction is enough."""
    with Cluster(3, start=False) as cluster:
        odd = cluster.nodes[2]
        odd.env['GROUPS'] = '3'
        for node in cluster.nodes:
            node.start()
        wait_for('the reason in a log', lambda: names_groups(cluster.nodes))
        assert wait_for('every node to listen', lambda: [n.request('GET', '/readyz')[0] for n in cluster.nodes]) == [503] * 3
        odd.kill()
        shutil.rmtree(odd.data)
        del odd.env['GROUPS']
        odd.start()
        cluster.wait_ready()


def test_a_node_among_settings_of_others():
    """In Kubernetes beside a service of its own name, with a file that Windows has saved: it starts, and says what it left alone."""
    theirs = {'SYNAXIS_SERVICE_HOST': '10.96.0.10', 'SYNAXIS_PORT': 'tcp://10.96.0.10:7379', 'SYNAXIS_PORT_7379_TCP_ADDR': '10.96.0.10',
              'SYNAXIS_PASSWORD': 'x', 'SYNAXIS_LOCK_ID': '7'}
    with Cluster(1, start=False, env=theirs) as cluster:
        node = cluster.nodes[0]
        path = os.path.join(cluster.base, 'settings.txt')
        with open(path, 'w', encoding='utf-16', newline='\r\n') as file:
            file.write('export REQUIREPASS=pass#word\nSYNAXIS_NUM_PARTITIONS=3 # for queues\n')
        node.env['SYNAXIS_CONFIG'] = path
        node.start()
        cluster.wait_ready()
        with Client(node.resp, password='pass#word') as client:
            assert client.cmd('PING') == 'PONG'
        assert all(name in node.log() for name in theirs), node.log()
    refuses('SYNAXIS_RESPPORT RESP_PORT', SYNAXIS_RESPPORT='7')
