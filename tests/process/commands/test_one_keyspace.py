"""Checks that database 0 of a new cluster behaves like one Redis, and that a pipeline needs few log entries."""
import itertools

from harness import CALM, SLOW, Cluster, expect_error, needs_raft, wait_for, wait_raised
from resp import RespError, as_map, encode, text
from support.transactions import together
from traits import traits

TRAITS = traits(pbft=True)


class NewCluster(Cluster):
    """A three-node cluster with the default layout, and a RESP3 client for each node."""

    def __init__(self):
        super().__init__(3, env=CALM)

    def __enter__(self):
        wait_raised(self)
        self.clients = [node.client(3) for node in self.nodes]
        return self


def pipeline(client, commands):
    client.send(b''.join(encode(*words) for words in commands))
    return [text(client.read(20 * SLOW)) for _ in commands]


def test_a_transaction_takes_any_keys():
    with NewCluster() as cluster:
        one, other, _ = cluster.clients
        assert together(one, ('SET', 'a', 1), ('SET', 'b', 2)) == ['OK', 'OK']
        assert other.cmd('MGET', 'a', 'b') == ['1', '2']


def test_set_replaces_a_stream():
    with NewCluster() as cluster:
        one, two, three = cluster.clients
        one.cmd('XADD', 'k', '*', 'f', 'v')
        assert two.cmd('SET', 'k', 'x') == 'OK'
        assert three.cmd('KEYS', 'k') == ['k']
        assert one.cmd('DEL', 'k') == 1
        assert [(client.cmd('EXISTS', 'k'), client.cmd('XLEN', 'k')) for client in cluster.clients] == [(0, 0)] * 3


def test_a_stream_cannot_get_the_empty_name():
    """The stream commands refuse that name, so such a stream could not be read."""
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        for database in (0, 1):
            client.cmd('SELECT', database)
            client.cmd('XADD', 's', '*', 'f', 'v')
            for command in ('RENAME', 'RENAMENX', 'COPY'):
                assert 'must not be empty' in expect_error('ERR', client.cmd, command, 's', '')
            assert client.cmd('KEYS', '*') == ['s']


def test_xadd_aborts_a_transaction_that_watches_the_stream():
    with NewCluster() as cluster:
        one, other, _ = cluster.clients
        for state in ('absent', 'existing'):
            one.cmd('WATCH', 't')
            other.cmd('XADD', 't', '*', 'f', 'v')
            assert together(one, ('SET', 'done', 1)) is None, state
        assert other.cmd('EXISTS', 'done') == 0


def test_a_transaction_creates_a_stream_and_sets_its_expiry():
    with NewCluster() as cluster:
        one, other, _ = cluster.clients
        entry, expires = together(one, ('XADD', 'y', '*', 'f', 'v'), ('EXPIRE', 'y', 10000))
        assert expires == 1 and 0 < other.cmd('TTL', 'y') <= 10000
        assert other.cmd('XRANGE', 'y', '-', '+') == [[entry, ['f', 'v']]]


def test_a_script_in_a_transaction_sees_only_the_locks_taken_before_it():
    look = ('EVAL', "return redis.call('LOCK.INFO', KEYS[1])", 1, 'L')
    with NewCluster() as cluster:
        client = cluster.clients[0]
        free = client.cmd(*look)
        before, lock, after = together(client, look, ('LOCK.ACQUIRE', 'L', 'EXCLUSIVE', 'OWNER', 'alice', 'TTL', 600000), look)
        assert before == free and 'alice' not in str(before)
        assert as_map(lock)['token'] and 'alice' in str(after)


@traits(tier='extended')
def test_watch_of_an_absent_key_ignores_other_keys():
    with NewCluster() as cluster:
        one, other, _ = cluster.clients
        for turn in range(40):
            one.cmd('WATCH', f'absent:{turn}')
            pipeline(other, [('SET', f'other:{turn}:{i}', i) for i in range(500)])
            assert together(one, ('INCR', 'commits')) == [turn + 1]


def test_watch_of_an_absent_key_notices_that_it_was_created_and_deleted():
    with NewCluster() as cluster:
        one, other, _ = cluster.clients
        for create in (('SET', 'k', 1), ('XADD', 'k', '*', 'f', 'v')):
            for send in (pipeline, lambda client, commands: together(client, *commands)):
                one.cmd('WATCH', 'k')
                assert send(other, [create, ('DEL', 'k')])[1] == 1
                assert together(one, ('SET', 'done', 1)) is None, create


def test_a_key_that_expires_in_the_past_is_never_created():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        client.cmd('WATCH', 'k')
        assert client.cmd('SET', 'k', 1, 'EXAT', 1) == 'OK'
        assert together(client, ('DBSIZE',)) == [0]


def test_ttl_type_and_exists_do_not_reset_the_idle_time():
    needs_raft('there are no cached copies, which record the idle time')
    with NewCluster() as cluster:
        client = cluster.clients[0]
        client.cmd('SET', 'k', 'v', 'EX', 10000)

        def idle_after_looking():
            pipeline(client, [(command, 'k') for command in ('TTL', 'PTTL', 'TYPE', 'EXISTS')])
            return client.cmd('OBJECT', 'IDLETIME', 'k')

        wait_for('the key to be idle for two seconds', lambda: idle_after_looking() >= 2)
        wait_for('TOUCH to reset the idle time', lambda: client.cmd('TOUCH', 'k') and idle_after_looking() == 0)


SET_SCRIPT = "return redis.call('SET', KEYS[1], 'v')"

# Each row has the commands for one new key, how often the pipeline repeats them, and the log entries that it may take.
PIPELINES = [
    (lambda k: [('SET', k, 1), ('GET', k), ('EVAL', SET_SCRIPT, 1, k), ('XADD', 'log', '*', 'f', 'v'), ('DEL', k)], 20, 3),
    (lambda k: [('EVAL', SET_SCRIPT, 1, k)], 100, 2),
    (lambda k: [('MULTI',), ('SET', k, 1), ('SET', k + 'b', 1), ('EXEC',)], 25, 2),
    (lambda k: [('XADD', 'log', '*', 'f', 'v'), ('XLEN', 'log')], 50, 2),
    (lambda k: [('INCR', 'counter'), ('GET', 'counter')], 50, 2),
    (lambda k: [('XADD', k, '*', 'f', 'v')], 1, 1),
    (lambda k: [('DEL', k)], 1, 0),
]


@traits(tier='extended')
def test_pipelines_take_few_log_entries():
    """The cluster writes entries of its own now and then, which can only add to a count. So one low count is proof."""
    needs_raft('entries are ordered in batches, and reads are ordered too')
    names = (f'key:{i}' for i in itertools.count())

    def entries(node, client, commands):
        before = sum(each.metric('synaxis_consensus_proposals_total') for each in cluster.nodes)
        errors = [reply for reply in pipeline(client, commands) if isinstance(reply, RespError)]
        assert not errors, (node.name, errors[0])
        return sum(each.metric('synaxis_consensus_proposals_total') for each in cluster.nodes) - before

    with NewCluster() as cluster:
        for (node, client), (row, repeats, allowed) in itertools.product(zip(cluster.nodes, cluster.clients), PIPELINES):
            counts = []
            while not counts or counts[-1] > allowed:
                assert len(counts) < 30, f'{repeats} x {row("k")} at {node.name} took {counts} entries, not {allowed}'
                counts.append(entries(node, client, [words for _ in range(repeats) for words in row(next(names))]))
            assert counts[-1] > 0 or allowed == 0, 'the metric does not count the entries'
