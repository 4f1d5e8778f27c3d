"""NODE_TYPE: a cluster with three nodes of each type, clusters with a single type, and changing a node's type."""
from harness import PBFT, Cluster, acquire, expect_error, needs_raft, retry, wait_for
from resp import as_map
from support.growth import newcomers
from support.layouts import check, fill, typed, types_of
from test_cli import synaxis
from traits import traits

TRAITS = traits(tier='full', pbft=True)

WORDS = {'lock': 'lock_manager', 'queue': 'queue_node', 'cache': 'cache_node'}
# The names are lock1 to cache9, so that each node has a distinct number.
NINE = [f'{kind}{3 * at + i}' for at, kind in enumerate(WORDS) for i in (1, 2, 3)]


def nine():
    needs_raft('all nodes serve the same')
    return typed({name: WORDS[name[:-1]] for name in NINE})


def node_of(cluster, name):
    return next(node for node in cluster.nodes if node.name == name)


def groups(node):
    with node.client() as client:
        return [as_map(row) for row in client.cmd('CLUSTER.GROUPS')]


def replicas(row):
    return {as_map(one)['id'] for one in row['replicas']}


def leader_of(cluster, service):
    """Returns a node that leads one of the service's groups."""
    def look():
        for node in cluster.nodes:
            if node.alive() and any(row['role'] == 'LEADER' for row in groups(node) if service in row['serves'].split(',')):
                return node
        return None
    return wait_for(f'a leader of {service}', look)


@traits(tier='extended')
def test_nine_nodes_serve_their_type_and_forward_the_rest():
    with nine() as cluster:
        rows = groups(cluster.nodes[0])
        assert len(rows) == 18
        for row in rows:
            assert replicas(row) == {name for name in NINE if WORDS[name[:-1]] == row['serves']}, row
        assert types_of(cluster.nodes[8]) == {name: WORDS[name[:-1]] for name in NINE}
        token = fill(node_of(cluster, 'queue5'))
        check(node_of(cluster, 'lock2'), token)
        check(node_of(cluster, 'cache7'), token)
        for word in WORDS.values():
            leader_of(cluster, word).kill()
            check(next(node for node in cluster.nodes if node.alive()), token)
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        for name in ('lock1', 'queue4', 'cache9'):
            check(node_of(cluster, name), token)


def test_info_keyspace_says_when_the_node_has_no_replica_of_the_keys():
    needs_raft('all nodes serve the same')
    with typed({'n1': 'lock_manager', 'n2': 'queue_node,cache_node'}, env={'GROUPS': '2'}) as cluster:
        with cluster.nodes[0].client() as without, cluster.nodes[1].client() as with_replica:
            retry(without.cmd, 'SET', 'k', 'v')
            assert without.cmd('INFO', 'keyspace').split()[2:] == ['keyspace_partial:counted_groups=0,total_groups=1,see=DBSIZE']
            assert with_replica.cmd('INFO', 'keyspace').split()[2:] == ['db0:keys=1,expires=0,avg_ttl=0']


def test_status_shows_who_serves_what():
    with nine() as cluster:
        text = synaxis(cluster, 'status').stdout
        assert 'SERVES' in text and all(any(name in line and WORDS[name[:-1]] in line for line in text.splitlines()) for name in NINE), text
        with cluster.nodes[4].client() as client:
            assert 'node_type:queue_node' in client.cmd('INFO', 'server')
        shown = cluster.nodes[0].request('GET', '/cluster')[1]
        assert {row['id']: row['node_type'] for row in shown['nodes']} == types_of(cluster.nodes[0])
    with Cluster(3) as cluster:
        assert 'SERVES' not in synaxis(cluster, 'status').stdout
        assert set(types_of(cluster.nodes[0]).values()) == {','.join(WORDS.values())}


def test_the_queue_goes_on_without_the_nodes_of_the_locks():
    with nine() as cluster:
        for name in ('lock1', 'lock2', 'lock3'):
            node_of(cluster, name).kill()
        with node_of(cluster, 'cache8').client() as client:
            retry(client.cmd, 'QUEUE.PUBLISH', 'made-without-locks', 'letter')
            message = retry(client.cmd, 'QUEUE.CONSUME', 'made-without-locks', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', 5000)
            assert len(message) == 1, message
            retry(client.cmd, 'SET', 'a', '1')
            assert retry(client.cmd, 'DBSIZE') == 1


def only(word):
    """Checks that a cluster with one node type refuses other services with NOSERVICE, and keeps the connection open."""
    asked = {'lock_manager': (('LOCK.ACQUIRE', 'a', 'EXCLUSIVE'), ('POST', '/lock/acquire')),
             'queue_node': (('QUEUE.PUBLISH', 'a', 'b'), ('GET', '/topics')),
             'cache_node': (('SET', 'a', 'b'), ('GET', '/cache/a'))}
    names = ['n1', 'n2', 'n3', 'n4'] if PBFT else ['n1', 'n2', 'n3']
    with typed(dict.fromkeys(names, word)) as cluster, cluster.nodes[1].client() as client:
        retry(client.cmd, *asked[word][0])
        for other, (command, request) in asked.items():
            if other != word:
                text = expect_error('NOSERVICE', client.cmd, *command)
                assert f'no {other}' in text and f'NODE_TYPE={other}' in text, text
                status, said = cluster.nodes[2].request(*request, {} if request[0] == 'POST' else None)
                assert status == 501 and said['code'] == 'NOSERVICE', (other, status, said)
        assert client.cmd('PING') == 'PONG'
        assert {row['serves'] for row in groups(cluster.nodes[0])} == {word}
        for node in cluster.nodes:
            node.terminate()
        cluster.start()
        with cluster.nodes[0].client() as later:
            assert retry(later.cmd, {'lock_manager': 'LOCK.INFO', 'queue_node': 'QUEUE.INFO', 'cache_node': 'GET'}[word], 'a')


@traits(tier='default')
def test_a_cluster_of_locks():
    only('lock_manager')


@traits(tier='default')
def test_a_cluster_of_queues():
    only('queue_node')


@traits(tier='default')
def test_a_cluster_for_the_cache():
    only('cache_node')


def test_a_node_that_joins_or_restarts_takes_what_its_type_says():
    needs_raft('members do not change')
    with typed({'n1': 'lock_manager', 'n2': 'lock_manager', 'n3': 'queue_node,cache_node'}) as cluster:
        token = fill(cluster.nodes[0])
        late, = newcomers(cluster, ['n4'], {'NODE_TYPE': 'queue_node,cache_node'})
        retry(cluster.nodes[0].client().cmd, 'CLUSTER.ADD', f'n4@127.0.0.1:{late.peer}')
        late.start()
        wait_for('n4 to share what n3 had', lambda: all(replicas(row) == {'n3', 'n4'} for row in groups(late) if 'cache_node' in row['serves']), 60)
        cluster.wait_ready()
        third = cluster.nodes[2]
        third.terminate()
        third.env['NODE_TYPE'] = 'lock_manager'
        third.start()
        wait_for('n3 to be one for locks', lambda: types_of(late)['n3'] == 'lock_manager', 60)
        wanted = {'lock_manager': {'n1', 'n2', 'n3'}, 'queue_node,cache_node': {'n4'}}
        wait_for('its groups to have moved', lambda: all(replicas(row) == wanted[row['serves']] for row in groups(late)), 60)
        check(third, token)
        text = expect_error('ERR', retry, third.client().cmd, 'CLUSTER.REMOVE', 'n4')
        assert 'no other member serves what this one does' in text, text
        late.terminate()
        late.env['NODE_TYPE'] = 'lock_manager'
        late.start()
        cluster.wait_ready()
        said = 'n4 was started with NODE_TYPE=lock_manager, but no other node serves its previous services'
        wait_for('the log to say what becomes of it', lambda: any(said in node.log() for node in cluster.nodes))
        assert types_of(third)['n4'] == 'queue_node,cache_node'
        check(cluster.nodes[0], token)


@traits(tier='default')
def test_a_type_changes_nothing_where_all_serve_everything():
    needs_raft('the start refuses another NODE_TYPE')
    with Cluster(3) as cluster:
        token = fill(cluster.nodes[0])
        one = cluster.nodes[1]
        one.terminate()
        one.env['NODE_TYPE'] = 'cache_node'
        one.start()
        cluster.wait_ready()
        wait_for('its log to say so', lambda: 'NODE_TYPE=cache_node, which changes nothing' in one.log())
        assert set(types_of(one).values()) == {','.join(WORDS.values())}
        check(one, token)


def test_too_few_groups_for_the_types_are_named():
    needs_raft('there is one group')
    with typed({'n1': 'lock_manager', 'n2': 'queue_node', 'n3': 'cache_node'}, env={'GROUPS': '2'}, start=False) as cluster:
        for node in cluster.nodes:
            node.start()
        wait_for('the log to name GROUPS', lambda: 'GROUPS=2 is too few' in cluster.nodes[0].log(), 30)


@traits(tier='default')
def test_pbft_requires_the_same_node_type_on_all_nodes():
    with Cluster(4, names=['n1', 'n2', 'n3', 'n4'], pbft=True, env={'NODE_TYPE': 'lock_manager'}) as cluster:
        with cluster.nodes[0].client() as client:
            acquire(client, 'a', 'TTL', 60000)
            expect_error('NOSERVICE', client.cmd, 'SET', 'a', 'b')
        one = cluster.nodes[3]
        one.terminate()
        one.env['NODE_TYPE'] = 'queue_node'
        one.start()
        assert one.wait(20) == 65
        assert 'NODE_TYPE=queue_node is set, but the cluster was created with lock_manager' in one.log()
    with Cluster(4, names=['n1', 'n2', 'n3', 'n4'], pbft=True, per_node={'n2': {'NODE_TYPE': 'lock_manager'}}, start=False) as cluster:
        for node in cluster.nodes:
            node.start()
        wait_for('a refusal that names NODE_TYPE', lambda: 'its NODE_TYPE differs' in cluster.nodes[0].log() + cluster.nodes[1].log())
