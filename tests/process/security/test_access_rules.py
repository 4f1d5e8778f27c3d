"""A node grants access only by ACL rules that it has confirmed as current, and no side channel bypasses them."""
import hashlib
import os
import shutil
import signal
import subprocess

from harness import BINARY, CALM, PBFT, RETRY_WORDS, Cluster, expect_error, needs_raft, released, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from resp import Client, RespError, text
from support.gateways import GatewayCluster
from traits import traits

TRAITS = traits(pbft=True)

PASSWORD = '#' + hashlib.sha256(b'pw').hexdigest()  # This hash is quick to check.
EVERYTHING = ('on', PASSWORD, '~*', '&*', '+@all')
PATIENT = {'REQUEST_TIMEOUT': '30000'}


def run(node, *words, user=None):
    """Runs a command on a new connection, and repeats it until the cluster has an answer. It must be idempotent."""
    def once():
        with Client(node.resp, host=node.host, timeout=60) as client:
            if user is not None:
                client.cmd('AUTH', user, 'pw')
            return client.cmd(*words)
    return retry(once, timeout=60, words=(*RETRY_WORDS, 'UNCERTAIN'))


def words_of(client, count):
    """Reads replies, with each error reduced to its first word."""
    replies = [client.read(60) for _ in range(count)]
    return [reply.word if isinstance(reply, RespError) else text(reply) for reply in replies]


def ask_wiped_node(cluster, pipelines):
    """Restarts n3 with an empty disk, and sends it each pipeline before it can reach its peers. Returns the clients."""
    *others, node = cluster.nodes
    node.kill()
    shutil.rmtree(node.data)
    for other in others:
        other.signal(signal.SIGSTOP)
    node.start()
    clients = [wait_for('n3 to listen', lambda: Client(node.resp, host=node.host, timeout=60)) for _ in pipelines]
    for client, pipeline in zip(clients, pipelines):
        client.send(b'PING\r\n' + pipeline)
        assert words_of(client, 1) == ['PONG']  # The node has read the pipeline.
    for other in others:
        other.signal(signal.SIGCONT)
    return clients


def test_a_wiped_node_runs_a_pipeline_in_the_database_that_it_selects():
    needs_raft('a node that lost its disk needs more than a restart')
    with Cluster(3, env=PATIENT) as cluster:
        wait_raised(cluster)
        client, = ask_wiped_node(cluster, [b'SELECT 1\r\nSET k v\r\n'])
        selected, written = words_of(client, 2)
        assert selected == 'OK' and written in ('OK', 'UNCERTAIN')
        assert run(cluster.nodes[0], 'GET', 'k') is None
        assert run(cluster.nodes[0], 'GET', '{db#1}k') == 'v' or written == 'UNCERTAIN'


def test_a_wiped_node_runs_nothing_before_it_knows_the_users():
    needs_raft('a node that lost its disk needs more than a restart')
    with Cluster(3, env=PATIENT) as cluster:
        wait_raised(cluster)
        first = cluster.nodes[0]
        run(first, 'SET', 'secret', '42')
        run(first, 'ACL', 'SETUSER', 'admin', *EVERYTHING)
        run(first, 'ACL', 'SETUSER', 'default', 'off', user='admin')
        stranger, admin = ask_wiped_node(cluster, [b'GET secret\r\nSET written x\r\nCONFIG GET port\r\n',
                                                   b'AUTH admin pw\r\nACL WHOAMI\r\n'])
        assert words_of(stranger, 3) == ['NOAUTH'] * 3
        assert words_of(admin, 2) == ['OK', 'admin']
        assert run(first, 'GET', 'written', user='admin') is None


def test_nothing_runs_after_a_handshake_that_was_refused():
    with Cluster(3, env={'REQUEST_TIMEOUT': '300ms'}, start=False) as cluster:
        node = cluster.nodes[0].start()
        handshakes = (('AUTH', 'alice', 'pw'), ('HELLO', '3', 'AUTH', 'alice', 'pw'))
        clients = [wait_for('n1 to listen', lambda: Client(node.resp, host=node.host, timeout=60)) for _ in handshakes]
        for client, handshake in zip(clients, handshakes):
            expect_error('LOADING NOQUORUM NOREPLICAS', client.cmd, *handshake)
        assert node.request('GET', '/cache/k')[0] == 503
        cluster.start()
        wait_raised(cluster)
        for client, handshake in zip(clients, handshakes):
            assert f'{handshake[0]} was refused' in expect_error('LOADING', client.cmd, 'SET', 'k', 'v')
            assert client.closed_by_server(30)
        assert run(node, 'GET', 'k') is None


@traits(tier='extended')
def test_nothing_runs_after_a_select_that_was_refused():
    def select_is_refused(client):
        try:
            return client.cmd('SELECT', '1') != 'OK'
        except RespError as error:
            return error.word in ('LOADING', 'NOQUORUM', 'NOREPLICAS')

    with Cluster(3, env={'REQUEST_TIMEOUT': '300ms'}) as cluster:
        node = cluster.nodes[0]
        run(node, 'ACL', 'SETUSER', 'alice', 'on', '>secret', '~*', '+@all')
        careless, careful = (Client(node.resp, host=node.host, timeout=60) for _ in range(2))
        for client in careless, careful:
            retry(client.cmd, 'AUTH', 'alice', 'secret')
        for other in cluster.all[1:]:
            other.kill()
        for client in careless, careful:
            wait_for('the access rules to lapse', lambda client=client: select_is_refused(client), 60)
        cluster.start()
        assert 'SELECT was refused' in expect_error('LOADING', careless.cmd, 'SET', 'k', 'v')
        assert careless.closed_by_server(30)
        assert retry(careful.cmd, 'SELECT', '1') == 'OK' and retry(careful.cmd, 'GET', 'k') is None


def test_only_safemulti_changes_what_a_refused_multi_or_exec_leaves():
    with Cluster(1) as cluster, cluster.nodes[0].client() as admin, cluster.nodes[0].client() as client:
        retry(admin.cmd, 'ACL', 'SETUSER', 'alice', 'on', '>secret', '~*', '+@all', '-multi')
        client.cmd('HELLO', '2', 'SAFEMULTI', 'AUTH', 'alice', 'secret')
        client.cmd('HELLO', '2', 'ROUTES')
        expect_error('NOPERM', client.cmd, 'MULTI')
        assert client.cmd('INCR', 'k') == 'QUEUED'
        expect_error('EXECABORT', client.cmd, 'EXEC')
        admin.cmd('ACL', 'SETUSER', 'alice', '+multi', '-exec')
        assert (client.cmd('MULTI'), client.cmd('INCR', 'k')) == ('OK', 'QUEUED')
        expect_error('NOPERM', client.cmd, 'EXEC')
        assert client.cmd('GET', 'k') is None
        admin.cmd('ACL', 'SETUSER', 'alice', '-multi')
        client.cmd('RESET')
        client.cmd('AUTH', 'alice', 'secret')
        expect_error('NOPERM', client.cmd, 'MULTI')
        assert client.cmd('INCR', 'k') == 1


@traits(tier='extended')
def test_safemulti_keeps_the_connection_after_a_multi_without_a_quorum():
    def multi_is_refused():
        try:
            return (client.cmd('MULTI'), client.cmd('DISCARD')) != ('OK', 'OK')
        except RespError as error:
            return error.word in ('LOADING', 'NOQUORUM', 'NOREPLICAS')

    with Cluster(3, env={'REQUEST_TIMEOUT': '300ms'}) as cluster:
        node = cluster.nodes[0]
        run(node, 'ACL', 'SETUSER', 'alice', 'on', '>secret', '~*', '+@all')
        client = Client(node.resp, host=node.host, timeout=60)
        retry(client.cmd, 'HELLO', '2', 'AUTH', 'alice', 'secret', 'SAFEMULTI')
        for other in cluster.all[1:]:
            other.kill()
        wait_for('the access rules to lapse', multi_is_refused, 60)
        cluster.start()
        assert retry(client.cmd, 'SET', 'k', 'v') == 'QUEUED'
        expect_error('EXECABORT LOADING NOQUORUM NOREPLICAS', client.cmd, 'EXEC')
        assert retry(client.cmd, 'GET', 'k') is None


def is_refused(node, user):
    try:
        with Client(node.resp, host=node.host, timeout=60) as client:
            client.cmd('AUTH', user, 'pw')
    except RespError as error:
        return error.word in ('LOADING', 'NOQUORUM', 'NOREPLICAS', 'WRONGPASS')
    return False


@traits(tier='full')
def test_a_node_that_is_cut_off_from_group_0_stops_serving_a_deleted_user():
    """Two of the five nodes have no replica of group 0. The test cuts off one node with a replica and one without."""
    with ProxiedCluster(4 if PBFT else 5, {'REQUEST_TIMEOUT': '1000'}) as cluster:
        wait_raised(cluster)
        run(cluster.nodes[0], 'ACL', 'SETUSER', 'eve', *EVERYTHING)
        leader = cluster.leader()
        others = [node for node in cluster.nodes if node is not leader]
        replicas = [node for node in others if node.request('GET', '/consensus/state')[1]['role'] != 'NONE']
        cut = replicas[:1] + [node for node in others if node not in replicas][:1]
        assert len(cut) == (1 if PBFT else 2)
        clients = [Client(node.resp, host=node.host, timeout=60) for node in cut]
        for node, client in zip(cut, clients):
            wait_for('eve to log in', lambda client=client: client.cmd('AUTH', 'eve', 'pw'))
        for node in cut:
            cluster.proxy.isolate(node.name, refuse=True)
        run(leader, 'ACL', 'DELUSER', 'eve')
        for node, client in zip(cut, clients):
            wait_for(f'{node.name} to refuse eve', lambda node=node: is_refused(node, 'eve'))
            expect_error('LOADING NOQUORUM NOREPLICAS', client.cmd, 'PING')
            wait_for('the reason', lambda node=node: 'cannot confirm its ACL rules' in node.request('GET', '/readyz?verbose')[1])
            assert not node.ready() and 'redis_version' in run(node, 'INFO', 'server')
        nodes = ','.join(f'{node.host}:{node.resp}' for node in (cut[0], leader))
        run(leader, 'ACL', 'SETUSER', 'admin', *EVERYTHING)
        login = ['--nodes', nodes, '--user', 'admin', '--password', 'pw', '--timeout', '60s']
        done = subprocess.run([BINARY, 'lock', 'acquire', 'in-group-0', *login], capture_output=True, check=False)
        assert done.returncode == 0, f'the command line tool goes on to a node that can log it in: {done}'
        cluster.proxy.heal()
        cluster.wait_ready()
        for node, client in zip(cut, clients):
            assert client.closed_by_server(30)
            expect_error('WRONGPASS', run, node, 'PING', user='eve')


@traits(tier='extended')
def test_a_node_without_a_link_to_the_leader_learns_of_the_first_user():
    needs_raft('a replica follows the others without its primary')
    with ProxiedCluster(3, {**CALM, 'REQUEST_TIMEOUT': '500ms'}) as cluster:
        wait_raised(cluster)
        leader = cluster.leader()
        node = next(node for node in cluster.nodes if node is not leader)
        cluster.proxy.set(leader.name, node.name, refuse=True)
        cluster.proxy.set(node.name, leader.name, refuse=True)
        run(leader, 'ACL', 'SETUSER', 'admin', *EVERYTHING)
        with node.client(timeout=60) as client:
            # If the leader has changed meanwhile, the node has received the user from the new one.
            def knows():
                client.send(b'ACL DRYRUN admin PING\r\n')
                return words_of(client, 1)[0] in ('LOADING', 'OK')
            wait_for('the node to stop going by its old rules', knows)


@traits(tier='full')
def test_rules_are_confirmed_beside_the_previous_release():
    needs_raft('PBFT replicas confirm the rules by themselves')
    old = released()
    with Cluster(3, env=CALM, start=False) as cluster:
        for node in cluster.nodes:
            node.start(old)
        cluster.wait_ready()
        wait_raised(cluster)
        run(cluster.nodes[0], 'ACL', 'SETUSER', 'alice', *EVERYTHING)
        node = cluster.followers()[0]
        assert node.terminate() == 0
        node.start(BINARY)
        assert wait_for('the upgraded node', lambda: run(node, 'ACL', 'WHOAMI', user='alice')) == 'alice'
        cluster.wait_ready()


@traits(tier='extended')
def test_an_exposed_node_needs_a_file_that_closes_user_default():
    with Cluster(1, start=False) as cluster:
        path = os.path.join(cluster.base, 'users.acl')
        admin = 'user admin on >pw ~* &* +@all\n'

        def check(users, *flags, **more):
            with open(path, 'w', encoding='utf-8') as stream:
                stream.write(users)
            env = {**cluster.nodes[0].env, 'NODE_HOST': '0.0.0.0', 'PEER_SECRET': 'x' * 32, 'ACL_FILE': path, **more}
            return subprocess.run([BINARY, 'server', *flags], env=env, capture_output=True, text=True, check=False,
                                  timeout=60)
        for default in ('', 'user default on nopass ~* &* +@all\n', 'user default on nopass +flushall\n'):
            for flags in (['--check-config'], []):
                done = check(admin + default, *flags)
                assert done.returncode == 2 and 'add the line "user default off"' in done.stderr, done
        for default in ('off', 'on nopass >pw ~* +@all', 'on nopass ~public:* +@read'):
            assert check(f'{admin}user default {default}\n', '--check-config').returncode == 0, default
        for more in ({'REQUIREPASS': 'secret'}, {'NODE_HOST': '127.0.0.1'}):
            assert check(admin, '--check-config', **more).returncode == 0, more


def test_monitor_hides_the_key_of_a_lock():
    secret = 'a-secret-of-some-length'
    with Cluster(1, env=PATIENT) as cluster, cluster.nodes[0].client() as monitor, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        assert monitor.cmd('MONITOR') == 'OK'
        client.cmd('LOCK.ACQUIRE', 'a', 'EXCLUSIVE', 'key', secret, 'OWNER', 'ann')
        expect_error('ERR', client.cmd, 'LOCK.RENEW', 'a', 'KEY', secret)
        assert cluster.nodes[0].request('POST', '/lock/acquire', {'resource_id': 'b', 'key': secret})[0] == 200
        for _ in range(3):
            line = text(monitor.read(20))
            assert '"(redacted)"' in line and secret not in line, line


def test_a_pattern_does_not_reach_other_databases_by_their_stored_names():
    with Cluster(1, env=PATIENT) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        run(node, 'SET', '{db#3}salary', '42')
        for user, pattern in (('tags', '~{*'), ('suffix', '~*salary'), ('spelled', '~{db#3}sal*'), ('all', '%R~*')):
            run(node, 'ACL', 'SETUSER', user, 'on', PASSWORD, pattern, '+@all')
        assert run(node, 'GET', '{tag}k', user='tags') is None
        for user in ('tags', 'suffix'):
            for command in ('GET', 'LOCK.INFO', 'XLEN'):
                expect_error('NOPERM', run, node, command, '{db#3}salary', user=user)
        assert run(node, 'GET', '{db#3}salary', user='spelled') == run(node, 'GET', '{db#3}salary', user='all') == '42'


@traits(tier='extended')
def test_a_connection_belongs_to_one_creation_of_its_user():
    """The gateway is stopped, so that it sees only the result of both changes."""
    needs_raft('there are no gateways')
    secret = {'GATEWAY_SECRET': 'the secret of the gateways'}
    with GatewayCluster(1, {**CALM, **PATIENT, **secret}) as cluster:
        wait_raised(cluster)
        member, gateway = cluster.nodes[0], cluster.gateway(**PATIENT, **secret)
        eve, bob = gateway.client(timeout=60), gateway.client(timeout=60)
        for name, client in ('eve', eve), ('bob', bob):
            run(member, 'ACL', 'SETUSER', name, *EVERYTHING)
            wait_for(f'{name} to log in', lambda name=name, client=client: client.cmd('AUTH', name, 'pw'))
        gateway.freeze()
        run(member, 'ACL', 'DELUSER', 'eve')
        run(member, 'ACL', 'SETUSER', 'eve', *EVERYTHING)
        run(member, 'ACL', 'SETUSER', 'bob', 'reset', *EVERYTHING, '-keys')
        gateway.signal(signal.SIGCONT)
        assert eve.closed_by_server(60)
        assert retry(bob.cmd, 'ACL', 'WHOAMI') == 'bob'
        assert run(gateway, 'ACL', 'WHOAMI', user='eve') == 'eve'
        assert f'user eve on {PASSWORD} ~* &* +@all' in run(member, 'ACL', 'LIST')
        expect_error('ERR', run, member, 'ACL', 'SETUSER', 'eve', 'created=1')
