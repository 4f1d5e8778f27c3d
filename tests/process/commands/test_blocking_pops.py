"""Blocking pops: their replies, the order of waiters, what wakes them, and what happens to an element when a client or a node fails."""
import os
import signal
import socket
import threading

import harness
from harness import CALM, Cluster, expect_error, needs_raft, retry, wait_for
from proxy import ProxiedCluster
from resp import RespError, encode
from support.backups import back_up, restore
from support.blocking import info, started, wait_blocked
from traits import traits

TRAITS = traits(pbft=True, redis_store=True, tls=True)

PUSHES_IN_A_SCRIPT = "return redis.call('RPUSH', ARGV[1], 'x')"
# A frozen node keeps its links for three election timeouts.
PATIENT = {**CALM, 'ELECTION_TIMEOUT_MIN': '400'}
LARGE = 'x' * 1000 * 1000


def wait_confirmed(node):
    wait_for('all handovers to end', lambda: info(node, 'stats', 'unconfirmed_pops') == 0, 30)


def clock_ms(client):
    seconds, microseconds = client.cmd('TIME')
    return int(seconds) * 1000 + int(microseconds) // 1000


def block(node, *command, proto=2, db=0, timeout=30):
    """Returns a client that waits in `command`. A read through its node shows that the leader has its request."""
    before = info(node, 'clients', 'blocked_clients')
    client = node.client(proto, timeout)
    client.cmd('SELECT', db)
    client.send(encode(*command))
    wait_blocked(node, before + 1)
    with node.client() as other:
        other.cmd('SELECT', db)
        retry(other.cmd, 'LLEN', 'no list')
        # A new leader orders waiters by their nodes' clocks, so the next one must not begin in the same millisecond.
        began_ms = clock_ms(other)
        wait_for('the clock to advance', lambda: clock_ms(other) > began_ms + 10)
    return client


def expect_in_order(waiters, elements):
    """Under PBFT, pops that different nodes propose at once may get their elements in any order."""
    replies = [waiter.cmd_reply() for waiter in waiters]
    assert (sorted(replies) if harness.PBFT else replies) == [['q', str(element)] for element in elements]


def raw_reply(client, *command):
    client.send(encode(*command))
    return client.sock.recv(1000)


def log_entries(node):
    return node.metric('synaxis_consensus_commit_index')


def test_replies_and_errors():
    with started(1) as cluster, cluster.nodes[0].client() as c, cluster.nodes[0].client(3) as c3:
        retry(c.cmd, 'RPUSH', 'l', *'abcdefgh')
        c.cmd('ZADD', 'z', 1, 'a', 2.5, 'b', 3, 'c', 4, 'd', 5, 'e')
        c.cmd('SET', 's', 'text')
        assert c.cmd('BLPOP', 'none', 'l', 's', 0) == ['l', 'a']
        assert c.cmd('BRPOP', 'l', '0.0001') == ['l', 'h']
        assert c.cmd('BLMPOP', 0, 2, 'none', 'l', 'RIGHT', 'COUNT', 2) == ['l', ['g', 'f']]
        assert c.cmd('BLMOVE', 'l', 'm', 'LEFT', 'RIGHT', 0) == 'b'
        assert c.cmd('BRPOPLPUSH', 'l', 'm', 0) == 'e'
        assert c.cmd('LRANGE', 'm', 0, -1) == ['e', 'b']
        assert c.cmd('BZPOPMIN', 'z', 0) == ['z', 'a', '1']
        assert c3.cmd('BZPOPMIN', 'z', 0) == ['z', 'b', 2.5]
        assert c.cmd('BZPOPMAX', 'z', 0) == ['z', 'e', '5']
        assert c3.cmd('BZMPOP', 0, 1, 'z', 'MAX', 'COUNT', 9) == ['z', [['d', 4.0], ['c', 3.0]]]
        for command in (('BLPOP', 'none', '0.01'), ('BLMOVE', 'none', 'm', 'LEFT', 'LEFT', '1e-2'), ('BZMPOP', '.01', 1, 'z', 'MIN')):
            assert raw_reply(c, *command) == b'*-1\r\n' and raw_reply(c3, *command) == b'_\r\n', command
        for command in (('BLPOP', 'none', 's', 'l', 0), ('BZPOPMIN', 'l', 0), ('BRPOPLPUSH', 'l', 's', 0)):
            expect_error('WRONGTYPE', c.cmd, *command)
        assert c.cmd('LRANGE', 'l', 0, -1) == ['c', 'd']
        for text, *command in (('timeout is negative', 'BLPOP', 'l', -1),
                               ('timeout is not a float or out of range', 'BLPOP', 'l', '1s'),
                               ('timeout is not a float or out of range', 'BZPOPMAX', 'z', 'nan'),
                               ('timeout is out of range', 'BLPOP', 'l', '1e17'),
                               ('numkeys should be greater than 0', 'BLMPOP', 'x', 0, 'l', 'LEFT'),
                               ('count should be greater than 0', 'BZMPOP', 0, 1, 'z', 'MIN', 'COUNT', 0),
                               ('syntax error', 'BLMOVE', 'l', 'm', 'UP', 'LEFT', 'x')):
            assert expect_error('ERR', c.cmd, *command) == 'ERR ' + text

        # Transactions and scripts do not wait.
        for command in (('MULTI',), ('BLPOP', 'none', 0), ('BRPOPLPUSH', 'none', 'm', 0), ('BLPOP', 'l', 0)):
            c.cmd(*command)
        assert raw_reply(c, 'EXEC') == b'*3\r\n*-1\r\n$-1\r\n*2\r\n$1\r\nl\r\n$1\r\nc\r\n'
        assert c.cmd('EVAL', "return {redis.call('BZPOPMIN', 'z', 0), redis.call('BLPOP', 'l', 0)}", 0) == [None, ['l', 'd']]

        c.cmd('ACL', 'SETUSER', 'worker', 'on', '>secret', '~jobs', '+@list')
        c.cmd('AUTH', 'worker', 'secret')
        expect_error('NOPERM', c.cmd, 'BLPOP', 'jobs', 'other', 0)
        expect_error('NOPERM', c.cmd, 'BLMPOP', 0, 2, 'jobs', 'other', 'LEFT')
        assert c.cmd('BLPOP', 'jobs', '0.01') is None
        wait_confirmed(cluster.nodes[0])


def test_pipelines_and_client_unblock():
    with started() as cluster, cluster.followers()[0].client() as c, cluster.followers()[0].client() as other:
        node, client_id = cluster.followers()[0], c.cmd('CLIENT', 'ID')
        retry(c.cmd, 'DEL', 'q')
        c.send(encode('RPUSH', 'q', 'own') + encode('BLPOP', 'q', 0) + encode('BLPOP', 'q', 0) + encode('SET', 'after', 1))
        assert [c.cmd_reply(), c.cmd_reply()] == [1, ['q', 'own']]
        wait_blocked(node, 1)
        assert 'flags=b' in other.cmd('CLIENT', 'LIST', 'ID', client_id) and other.cmd('GET', 'after') is None
        other.cmd('RPUSH', 'q', 'other')
        assert [c.cmd_reply(), c.cmd_reply()] == [['q', 'other'], 'OK']

        assert other.cmd('CLIENT', 'UNBLOCK', client_id) == 0
        for how in ('TIMEOUT', 'ERROR'):
            c.send(encode('BRPOPLPUSH', 'q', 'doing', 0))
            wait_for('the client to be unblocked', lambda how=how: other.cmd('CLIENT', 'UNBLOCK', client_id, how))
            reply = c.read()
            assert reply is None if how == 'TIMEOUT' else reply.word == 'UNBLOCKED'
        other.cmd('RPUSH', 'q', 'stays')
        wait_for('the element to stay', lambda: other.cmd('LRANGE', 'q', 0, -1) == ['stays'])
        assert info(node, 'clients', 'blocked_clients') == 0


def test_a_stopping_node_leaves_pipelined_pops_unanswered() -> None:
    with started(1) as cluster, cluster.nodes[0].client() as c:
        retry(c.cmd, 'DEL', 'q')
        c.send(encode('BLPOP', 'q', 0) * 3)
        wait_blocked(cluster.nodes[0], 1)
        cluster.nodes[0].signal(signal.SIGTERM)
        assert c.closed_by_server(30) and not c.buffer, c.buffer
        c.close()
        cluster.nodes[0].wait(30)


@traits(pbft_in_ci=True)
def test_waiters_are_served_in_order_across_nodes():
    with started() as cluster, cluster.nodes[0].client() as c:
        nodes = cluster.nodes
        waiters = [block(nodes[i % len(nodes)], 'BLPOP', f'own{i}', 'q', 0) for i in range(9)]
        for i in range(3):
            c.cmd('RPUSH', 'q', i)
            assert waiters[i].cmd_reply() == ['q', str(i)]
        c.cmd('RPUSH', 'q', *range(3, 10))
        expect_in_order(waiters[3:], range(3, 9))
        assert c.cmd('LRANGE', 'q', 0, -1) == ['9']

        # A chain of moves ends at a waiter that has waited longer than the move.
        last, first = block(nodes[0], 'BLPOP', 'b', 0), block(nodes[-1], 'BLMOVE', 'a', 'b', 'LEFT', 'LEFT', 0)
        c.cmd('RPUSH', 'a', 'x')
        assert (first.cmd_reply(), last.cmd_reply()) == ('x', ['b', 'x'])


def test_every_way_of_filling_a_key_wakes_its_waiter():
    with started(sharded=True) as cluster, cluster.leader().client() as c:
        node, q, source = cluster.followers()[0], '{t}q', '{t}source'
        if not harness.PBFT:  # PBFT has one group.
            expect_error('CROSSGROUP', c.cmd, 'BLPOP', *(f'key{i}' for i in range(20)), 1)
        for commands in ([('EVAL', PUSHES_IN_A_SCRIPT, 1, source, q)], [('MULTI',), ('LPUSH', q, 'x'), ('EXEC',)],
                         [('RENAME', source, q)], [('COPY', source, q)], [('SORT', source, 'ALPHA', 'STORE', q)],
                         [('RPOPLPUSH', source, q)],
                         [('MULTI',), ('RPUSH', q, 'gone'), ('DEL', q), ('EXEC',), ('SET', q, 'text'), ('RENAME', source, q)]):
            retry(c.cmd, 'DEL', source)
            c.cmd('RPUSH', source, 'x')
            with block(node, 'BRPOP', q, 0) as waiter:
                for command in commands:
                    c.cmd(*command)
                assert waiter.cmd_reply() == [q, 'x'], commands
        c.cmd('SELECT', 3)
        c.cmd('ZADD', 'from', 7, 'm')
        with block(node, 'BZPOPMIN', 'z', 0, db=3) as waiter:
            c.cmd('ZUNIONSTORE', 'z', 1, 'from')
            assert waiter.cmd_reply() == ['z', 'm', '7']


def test_a_key_that_moves_between_databases_wakes_its_waiter():
    with started(1, {'GROUPS': '1'}) as cluster, cluster.nodes[0].client() as c:
        with block(cluster.nodes[0], 'BLPOP', 'q', 0, db=1) as waiter:
            c.cmd('RPUSH', 'q', 'x')
            assert c.cmd('MOVE', 'q', 1) == 1
            assert waiter.cmd_reply() == ['q', 'x']


def test_idle_workers_write_nothing_and_a_push_wakes_one():
    with started() as cluster, cluster.leader().client() as c:
        leader, node = cluster.leader(), cluster.followers()[0]
        retry(c.cmd, 'DEL', 'q')
        with node.client() as worker:
            def idles_without_entries():  # A new cluster writes a few entries of its own.
                before = log_entries(leader)
                for _ in range(2):
                    assert worker.cmd('BRPOP', 'q', 'r', '0.6') is None
                return log_entries(leader) == before
            wait_for('a worker to idle without a log entry', idles_without_entries)

        waiters = [node.client() for _ in range(300)]
        for waiter in waiters:
            waiter.send(encode('BRPOP', 'q', 0))
        wait_blocked(node, len(waiters))
        before = log_entries(leader)
        c.cmd('LPUSH', 'q', 'x')
        wait_blocked(node, len(waiters) - 1)
        wait_confirmed(node)
        assert log_entries(leader) - before < 20
        for waiter in waiters:
            waiter.close()
        wait_blocked(node, 0)
        c.cmd('LPUSH', 'q', 'y')
        assert c.cmd('BRPOP', 'q', 0) == ['q', 'y']


def test_elements_go_back_if_their_clients_have_gone():
    """The node is frozen while its clients close their connections, so that it finds the results and the closes together."""
    needs_raft('a frozen node proposes no pops under PBFT')
    with started(env=PATIENT) as cluster, cluster.preferred_leader().client() as c:
        node = cluster.followers()[0]
        waiters = [block(node, *command) for command in (('BLMPOP', 0, 1, 'l', 'RIGHT', 'COUNT', 3), ('BZPOPMIN', 'z', 0),
                                                         ('BLMOVE', 'from', 'to', 'LEFT', 'RIGHT', 0))]
        node.signal(signal.SIGSTOP)
        for waiter in waiters:
            waiter.close()
        for command in (('MULTI',), ('RPUSH', 'l', *'abcd'), ('ZADD', 'z', 1.5, 'm'), ('EXPIRE', 'z', 1000), ('RPUSH', 'from', 'x'), ('EXEC',)):
            c.cmd(*command)
        wait_for('the pops', lambda: info(cluster.leader([n for n in cluster.nodes if n is not node]), 'stats', 'unconfirmed_pops') == 3)
        assert c.cmd('LRANGE', 'l', 0, -1) == ['a']
        node.signal(signal.SIGCONT)
        wait_confirmed(cluster.leader())
        assert c.cmd('LRANGE', 'l', 0, -1) == list('abcd')
        assert c.cmd('ZSCORE', 'z', 'm') == '1.5' and 0 < c.cmd('TTL', 'z') <= 1000
        assert (c.cmd('LRANGE', 'from', 0, -1), c.cmd('LLEN', 'to')) == (['x'], 0)
        assert node.metric('synaxis_pops_returned_total') == 3


@traits(tier='extended')
def test_elements_go_back_or_aside_if_their_node_dies_before_the_reply():
    needs_raft('a frozen node proposes no pops under PBFT')
    aside = {'UNDELIVERED_POPS': 'aside'}
    with started(5, {**PATIENT, 'REPLICATION_FACTOR': '5'}, per_node={'n4': aside, 'n5': aside}) as cluster:
        leader = cluster.preferred_leader()
        node = next(n for n in cluster.nodes[:3] if n is not leader)
        careful = next(n for n in cluster.nodes[3:] if n is not leader)
        waiters = [block(node, 'BLPOP', key, 0) for key in ('q', 'q', 'q', 'retyped')]
        waiters += [block(node, 'BRPOPLPUSH', 'from', 'to', 0), block(careful, 'BLPOP', 'tokens', 0)]
        for frozen in (node, careful):
            frozen.signal(signal.SIGSTOP)
        c = leader.client(timeout=30)
        c.send(b''.join(encode('RPUSH', key, *'abcd'[:4 if key == 'q' else 1]) for key in ('q', 'retyped', 'from', 'tokens')))
        assert [c.cmd_reply() for _ in range(4)] == [4, 1, 1, 1]
        wait_for('the pops', lambda: info(leader, 'stats', 'unconfirmed_pops') == len(waiters))
        c.cmd('SET', 'retyped', 'text')
        for frozen in (node, careful):
            frozen.kill()
        wait_confirmed(leader)
        assert c.cmd('LRANGE', 'q', 0, -1) == list('abcd') and c.cmd('GET', 'retyped') == 'text'
        assert (c.cmd('LLEN', 'from'), c.cmd('LRANGE', 'to', 0, -1)) == (0, ['a'])
        assert (c.cmd('LLEN', 'tokens'), c.cmd('LRANGE', 'tokens:undelivered', 0, -1)) == (0, ['a'])


@traits(tier='full')
def test_a_node_that_comes_back_does_not_deliver_what_was_put_back():
    needs_raft('a frozen node proposes no pops under PBFT')
    with started(env=PATIENT) as cluster, cluster.preferred_leader().client(timeout=30) as c:
        node = cluster.followers()[0]
        late = block(node, 'BLPOP', 'q', 0, timeout=60)
        node.signal(signal.SIGSTOP)
        c.cmd('RPUSH', 'q', 'first')
        wait_for('the pop', lambda: c.cmd('LLEN', 'q') == 0)
        assert c.cmd('BLPOP', 'q', 0) == ['q', 'first']
        node.signal(signal.SIGCONT)
        cluster.wait_ready()
        retry(c.cmd, 'RPUSH', 'q', 'second')
        assert late.cmd_reply() == ['q', 'second']
        assert sum(n.metric('synaxis_pops_expired_total') for n in cluster.nodes) == 1


def unread_reply(node, key, db=0):
    """Returns a client that has popped from `key` and reads nothing. The replies before that one fill its socket."""
    client = node.client()
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    client.cmd('SELECT', db)
    retry(client.cmd, 'RPUSH', key, LARGE)
    for _ in range(19):
        client.cmd('RPUSH', key, LARGE)
    client.send(encode('BLPOP', key, 0) * 20)
    return client


def stuck_pops(node, client, key):
    """Waits until pops from `key` have stopped because a reply cannot be written. Returns the length of the list."""
    seen = []

    def stuck():
        seen.append((info(node, 'stats', 'unconfirmed_pops'), client.cmd('LLEN', key)))
        return seen[-1][0] > 0 and seen[-10:] == [seen[-1]] * 10
    wait_for('a reply that cannot be written', stuck)
    return seen[-1][1]


@traits(tier='full')
def test_handovers_survive_a_backup_and_a_restart_and_end_with_flushdb():
    needs_raft('a running node makes no backup')
    with started(1) as cluster:
        node = cluster.nodes[0]
        with unread_reply(node, 'flushed', db=1), node.client() as c:
            c.cmd('SELECT', 1)
            stuck_pops(node, c, 'flushed')
            c.cmd('FLUSHDB')
            assert info(node, 'stats', 'unconfirmed_pops') == 0
        with unread_reply(node, 'q'), node.client() as c:
            left = stuck_pops(node, c, 'q')
            back_up(cluster, os.path.join(cluster.base, 'backup'))  # This also makes the node write a snapshot.
            node.kill()
        with Cluster(1, start=False) as restored:
            restore(os.path.join(cluster.base, 'backup'), restored)
            for each in (cluster, restored):
                each.start()
            for each in (cluster, restored):
                with each.nodes[0].client() as c:
                    wait_for('the elements to go back', lambda c=c: c.cmd('LLEN', 'q') > left, 30)
                    assert c.cmd('LINDEX', 'q', 0) == LARGE
                    c.cmd('SELECT', 1)
                    assert c.cmd('DBSIZE') == 0


def test_waiters_keep_their_order_when_the_leader_is_killed():
    with started(env={'REQUEST_TIMEOUT': '300ms'}) as cluster:
        leader, nodes = cluster.leader(), cluster.followers()[:2]
        waiters = [block(nodes[i % len(nodes)], 'BLPOP', 'q', 0) for i in range(4)]
        timed = nodes[0].client()
        leader.kill()
        assert timed.cmd('BLPOP', 'other', '0.05') is None
        for node in nodes:
            with node.client() as c:
                assert c.cmd('BLPOP', 'other', '0.05') is None
        with nodes[0].client() as c:
            def pushed():  # The short REQUEST_TIMEOUT can leave a write uncertain, so the push must be repeatable.
                return c.cmd('EVAL', "return redis.call('SETNX', 'once', 1) == 0 or redis.call('RPUSH', 'q', 0, 1, 2, 3)", 0)
            wait_for('the push', pushed)
        expect_in_order(waiters, range(4))


class Workers:
    """Threads that pop from the list `jobs` at all nodes, and connect again after a failure."""

    def __init__(self, nodes):
        self.got, self.errors, self.stopping = [], [], False
        self.threads = [threading.Thread(target=self.work, args=(node,), daemon=True) for node in nodes * 3]
        for thread in self.threads:
            thread.start()

    def work(self, node):
        while not self.stopping:
            try:
                with node.client(timeout=60) as client:
                    while not self.stopping:
                        self.got += (client.cmd('BRPOP', 'jobs', '0.2') or [])[1:]
            except RespError as error:
                self.errors.append(error.text)
            except OSError:
                wait_for('the node or the end', lambda: self.stopping or node.ready(), 120)

    def stop(self):
        self.stopping = True
        for thread in self.threads:
            thread.join()


def run_jobs_through(cluster, faults):
    """Pushes jobs around each fault, and checks that all of them arrive. Returns the workers."""
    workers, pushed = Workers(cluster.nodes), set()
    for number, fault in enumerate(faults):
        victim = cluster.leader() if number % 2 == 0 else cluster.followers()[0]
        with next(n for n in cluster.nodes if n is not victim).client(timeout=30) as c:
            jobs = [f'{number}:{i}' for i in range(1000)]
            retry(c.cmd, 'LPUSH', 'jobs', *jobs)
        pushed.update(jobs)
        wait_for('workers to be busy', lambda: len(workers.got) > len(pushed) - 950)
        fault(victim)
        cluster.wait_ready()
    wait_for('all jobs', lambda: pushed <= set(workers.got), 60)
    wait_confirmed(cluster.leader())
    workers.stop()
    return workers


@traits(tier='full')
def test_no_job_is_lost_when_nodes_are_killed():
    def kill(node):
        node.kill()
        node.start()
    with started() as cluster:
        workers = run_jobs_through(cluster, [kill] * 4)
        assert all(error.startswith('LOADING') for error in workers.errors), workers.errors  # from a node that is starting


@traits(tier='full')
def test_no_job_is_repeated_when_nodes_are_stopped():
    def restart(node):
        assert node.terminate() == 0
        node.start()
    with started() as cluster:
        workers = run_jobs_through(cluster, [restart] * 2)
        assert len(workers.got) == len(set(workers.got))


@traits(tier='full')
def test_no_job_is_lost_when_nodes_are_cut_off():
    needs_raft('the proxy is set up for three nodes')
    with started(kind=ProxiedCluster) as cluster:
        def cut_off(node):
            cluster.proxy.isolate(node.name)
            wait_for('the node to notice', lambda: not node.ready())
            cluster.proxy.heal()
        assert not run_jobs_through(cluster, [cut_off] * 2).errors
