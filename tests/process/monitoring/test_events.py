"""GET /events: each view reflects changes made through other nodes, and each kind of event is sent when it occurs."""
import base64
import socket
import time

from harness import MEMORY_SLACK, PBFT, SMALL_QUARANTINE, Cluster, acquire, needs_raft, wait_for, wait_raised
from openapi import Checked
from queue_help import spread
from resp import as_map, encode
from support.events import Events
from traits import traits

TRAITS = traits(pbft=True)

# A name with markup, escapes and non-ASCII characters, which must come back unchanged.
ODD = '<script>alert(1)</script>\n"quoted" \\ é 🔒'


@traits(tier='extended')
def test_views_show_what_other_nodes_did():
    with Cluster(3) as cluster:
        first, second, third = cluster.nodes
        with Events(first) as seen, second.client() as two, third.client() as three, third.client() as waits:
            view = seen.view('cluster', lambda view: view['ok'])
            assert view['self'] == 'n1' and [node['name'] for node in view['nodes']] == [node.name for node in cluster.all], view
            assert all(group['leader'] and group['replicas'] for group in view['groups']), view
            acquire(two, ODD, 'OWNER', 'ann', 'TTL', '60000')
            waits.send(encode('LOCK.ACQUIRE', ODD, 'EXCLUSIVE', 'OWNER', 'bob', 'WAIT', '60000'))
            locks = seen.view('locks', lambda view: view['waiting'] == 1)
            row = locks['resources'][0]
            assert (row['resource'], row['holders'][0]['owner'], row['waiters'][0]['owner']) == (ODD, 'ann', 'bob'), locks
            assert locks['graph'] == [{'owner': 'bob', 'resource': ODD, 'held_by': 'ann'}] and locks['held'] == 1, locks
            two.cmd('QUEUE.CREATE', ODD, *spread(two.cmd))
            for number in range(12):
                two.cmd('QUEUE.PUBLISH', ODD, str(number))
            message = as_map(three.cmd('QUEUE.CONSUME', ODD, 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', '10000')[0])
            topic = seen.view('queues', lambda view: view['topics'] and view['topics'][0]['messages'] >= 11 and view['topics'][0]['groups'])['topics'][0]
            assert topic['topic'] == ODD and len(topic['partitions']) == 6 and sum(part['depth'] for part in topic['partitions']) == topic['messages'], topic
            assert sum(part['lag'] for part in topic['groups'][0]['partitions']) == topic['groups'][0]['lag'], topic
            three.cmd('QUEUE.NACK', ODD, 'GROUP', 'g', message['receipt'], 'FATAL')
            seen.view('queues', lambda view: view['topics'][0]['groups'][0]['dead'] == 1)
            three.cmd('SET', 'key', 'value')
            for _ in range(5):
                three.cmd('GET', 'key')
            rows = {node['node']: node for node in seen.view('cache', lambda view: sum(node['hits'] + node['misses'] for node in view['nodes']) >= 5)['nodes']}
            assert set(rows) == {node.name for node in cluster.all} and rows['n3']['hits'] + rows['n3']['misses'] >= 5, rows
            published = 'synaxis_queue_published_total'
            seen.view('metrics', lambda view: sum(node['values'].get(published, 0) for node in view['nodes']) == 12)


def test_binary_names_are_base64_encoded():
    with Cluster(1) as cluster, Events(cluster.nodes[0], 'locks,protocol') as seen, cluster.nodes[0].client() as client:
        name = b'a\x00b\xff'
        client.cmd('LOCK.ACQUIRE', name, 'EXCLUSIVE', 'OWNER', 'x')
        shown = {'encoding': 'base64', 'data': base64.b64encode(name).decode()}
        assert seen.view('locks', lambda view: view['held'] == 1)['resources'][0]['resource'] == shown
        assert seen.event(kind='lock', what='granted')['resource'] == shown
        assert set(seen.views) == {'locks'}, 'the others were not asked for'


def test_what_locks_do():
    with Cluster(3) as cluster:
        seen_by, second, third = cluster.nodes
        with Events(seen_by, 'protocol') as seen, second.client() as ann, third.client() as bob, third.client() as admin:
            token = acquire(ann, 'r', 'OWNER', 'ann', 'TTL', '60000')['token']
            assert seen.event(kind='lock', what='granted', resource='r')['token'] == str(token)
            bob.send(encode('LOCK.ACQUIRE', 'r', 'EXCLUSIVE', 'OWNER', 'bob', 'WAIT', '60000', 'TTL', '60000'))
            seen.event(kind='lock', what='waits', resource='r', owner='bob')
            ann.cmd('LOCK.RELEASE', 'r', token)
            seen.event(kind='lock', what='released', resource='r', owner='ann')
            seen.event(kind='lock', what='handed_over', resource='r', owner='bob')
            bob.cmd_reply()
            admin.cmd('LOCK.FORCE', 'r', 'REASON', 'test')
            seen.event(kind='lock', what='forced', resource='r', owner='bob')
            acquire(ann, 'short', 'OWNER', 'ann', 'TTL', '50')
            seen.event(kind='lock', what='expired', resource='short')
            acquire(ann, 'a', 'OWNER', 'ann', 'TTL', '60000')
            acquire(bob, 'b', 'OWNER', 'bob', 'TTL', '60000')
            bob.send(encode('LOCK.ACQUIRE', 'a', 'EXCLUSIVE', 'OWNER', 'bob', 'WAIT', '60000'))
            seen.event(kind='lock', what='waits', resource='a')
            ann.send(encode('LOCK.ACQUIRE', 'b', 'EXCLUSIVE', 'OWNER', 'ann', 'WAIT', '60000'))
            refused = seen.event(kind='lock', what='deadlock', resource='b', owner='ann')
            assert refused['cycle'] == [{'owner': 'ann', 'resource': 'b', 'held_by': 'bob'}, {'owner': 'bob', 'resource': 'a', 'held_by': 'ann'}], refused
            granted = [event for event in seen.events if event['kind'] == 'lock' and event['what'] == 'granted' and event['resource'] == 'r']
            assert len(granted) == 1, 'each replica told it'


def test_what_queues_do():
    with Cluster(3) as cluster:
        seen_by, second, third = cluster.nodes
        with Events(seen_by, 'protocol') as seen, second.client() as producer, third.client() as consumer:
            producer.cmd('QUEUE.CREATE', 't', 'PARTITIONS', '1', 'MAXDELIVER', '2')
            producer.cmd('QUEUE.PUBLISH', 't', 'one')
            seen.event(kind='queue', what='published', topic='t', count=1)

            def consume():
                return as_map(consumer.cmd('QUEUE.CONSUME', 't', 'GROUP', 'g', 'CONSUMER', 'c', 'BLOCK', '10000')[0])['receipt']
            consumer.cmd('QUEUE.NACK', 't', 'GROUP', 'g', consume(), 'DELAY', '0')
            seen.event(kind='queue', what='delivered', topic='t', group='g')
            seen.event(kind='queue', what='nacked', topic='t', group='g')
            consumer.cmd('QUEUE.NACK', 't', 'GROUP', 'g', consume(), 'DELAY', '0')
            seen.event(kind='queue', what='redelivered', topic='t', group='g')
            seen.event(kind='queue', what='dead', topic='t', group='g')
            producer.cmd('QUEUE.PUBLISH', 't', 'two')
            consumer.cmd('QUEUE.ACK', 't', 'GROUP', 'g', consume())
            seen.event(kind='queue', what='acked', topic='t', group='g', count=1)


def steps(seen, node, key):
    return [(event['from'] + event['to'], event['bus']) for event in seen.events if event['kind'] == 'line' and event['node'] == node and event['key'] == key]


def lines(policy, wanted, noloop=False):
    """Two nodes read and write one key. `wanted` lists the expected MESI transitions of each node's cache line."""
    needs_raft('there are no lines')
    with Cluster(3, env={'CACHE_WRITE_POLICY': policy, 'CACHE_LEASE': '60000', 'CACHE_FLUSH_INTERVAL': '60000'}) as cluster:
        cluster.settle_leaders()
        with Events(cluster.nodes[2], 'protocol') as seen, cluster.nodes[0].client(3) as one, cluster.nodes[1].client() as two:
            if noloop:
                wait_raised(cluster)
                one.cmd('CLIENT', 'TRACKING', 'ON', 'OPTIN', 'NOLOOP')
            for client in (one, two):  # Give both nodes a lease from the group's leader first.
                client.cmd('GET', '{k}warm')
            with cluster.nodes[2].client() as three:
                three.cmd('MSET', '{k}', '0', '{k}more', '0')
            for client, words in ((one, 'GET {k}'), (one, 'SET {k} 1'), (two, 'GET {k}'), (two, 'SET {k} 2'), (one, 'SET {k} 3')):
                client.cmd(*words.split())
                seen.quiet(0.3)
            for node, done in wanted.items():
                assert steps(seen, node, '{k}') == done, (node, steps(seen, node, '{k}'))


def test_cache_line_events_with_write_back():
    lines('back', {'n1': [('IS', 'BusRd'), ('SM', 'BusUpgr'), ('MS', 'Flush'), ('SI', 'BusUpgr'), ('IM', 'BusRdX')],
                   'n2': [('IS', 'BusRd'), ('SM', 'BusUpgr'), ('MI', 'Flush')]})


def test_a_line_that_is_flushed_and_written_again():
    needs_raft('there are no lines')
    with Cluster(3, env={'CACHE_WRITE_POLICY': 'back', 'CACHE_LEASE': '60000', 'CACHE_FLUSH_INTERVAL': '300ms'}) as cluster:
        cluster.settle_leaders()
        with Events(cluster.nodes[1], 'protocol') as seen, cluster.nodes[0].client() as client:
            client.cmd('SET', 'k', '1')
            seen.event(kind='line', key='k', node='n1', to='E', bus='Flush')
            client.cmd('SET', 'k', '2')
            seen.event(2, kind='line', key='k', node='n1', to='E', bus='Flush')
            assert steps(seen, 'n1', 'k')[:4] == [('IM', 'BusRdX'), ('ME', 'Flush'), ('EM', None), ('ME', 'Flush')], steps(seen, 'n1', 'k')


WRITE_THROUGH = {'n1': [('IE', 'BusRd'), ('EM', None), ('ME', 'Flush'), ('ES', 'BusRd'), ('SI', 'BusUpgr')],
                 'n2': [('IS', 'BusRd'), ('SM', 'BusUpgr'), ('ME', 'Flush'), ('EI', 'BusRdX')]}


def test_cache_line_events_with_write_through():
    """The last write of n1 finds no copy there, and creates none."""
    lines('through', WRITE_THROUGH)


def test_a_tracking_client_writes_without_its_line():
    lines('through', {'n1': [('IE', 'BusRd'), ('EI', 'BusRdX')]}, noloop=True)


def test_an_election():
    with Cluster(3) as cluster:
        leader = cluster.leader()
        other = next(node for node in cluster.nodes if node is not leader)
        with Events(other, 'cluster,protocol') as seen:
            seen.view('cluster', lambda view: view['ok'])
            seen.quiet()
            leader.kill()
            if PBFT:
                seen.event(kind='election', what='view_change', group=0)
            else:
                seen.event(kind='election', what='candidate', group=0)
            view = seen.view('cluster', lambda view: not view['ok'] and all(group['leader'] not in (None, leader.name) for group in view['groups']))
            # On a busy machine the final leader may not be the first one that was elected.
            seen.event(kind='election', what='leader', group=0, node=view['groups'][0]['leader'])
            assert next(node for node in view['nodes'] if node['name'] == leader.name)['state'] == 'down', view


def raw(node, request):
    door = socket.create_connection((node.host, node.http), timeout=20)
    door.sendall(request)
    return door


@traits(tier='extended')
def test_a_reader_that_stops_reading():
    """Clients that stop reading the stream use bounded memory, and do not hold up other readers."""
    with Cluster(1, env=SMALL_QUARANTINE) as cluster:
        node = cluster.nodes[0]
        stuck = [raw(node, b'GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n') for _ in range(10)]
        for door in stuck:
            door.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        with Events(node, 'protocol') as seen, node.client() as client:
            before = node.memory_kib()
            for number in range(20000):
                client.send(encode('SET', f'{number:0900}', 'v'))
                if number % 100 == 99:
                    for _ in range(100):
                        client.cmd_reply()
            client.cmd('LOCK.ACQUIRE', 'last', 'EXCLUSIVE')
            wait_for('the last event, or its loss', lambda: seen.lost or any(event.get('resource') == 'last' for event in seen.events))
            assert node.memory_kib() - before < 120 * 1024 * MEMORY_SLACK, node.memory_kib() - before
            held = node.metric('synaxis_client_bytes')
            assert held < 10 * 1024 * 1024, held
        for door in stuck:
            door.close()


def test_what_the_route_refuses():
    with Cluster(1, env={'REQUIREPASS': 'secret'}) as cluster:
        node = cluster.nodes[0]
        right = {'Authorization': f"Basic {base64.b64encode(b'default:' + node.env.pop('REQUIREPASS').encode()).decode()}"}
        refused = Events(node)
        assert refused.status == 401 and refused.headers['WWW-Authenticate'].startswith('Basic')
        status, answer = Checked(node).request('GET', '/events?views=cluster,nothing', headers=right)
        assert status == 400 and 'cluster' in answer['error'] and 'protocol' in answer['error'], answer
        watching = [Events(node, 'cluster', headers=right) for _ in range(64)]
        assert all(one.status == 200 for one in watching)
        assert Checked(node).request('GET', '/events', headers=right)[0] == 503
        watching.pop().close()
        wait_for('a place', lambda: Events(node, 'cluster', headers=right).status == 200)
        for one in watching:
            one.view('cluster')
            one.close()


def test_the_stream_on_the_wire():
    """Checks the raw stream with HEAD, after a pipelined request, with HTTP/1.0, and when the node shuts down."""
    with Cluster(1) as cluster:
        node = cluster.nodes[0]

        def read(door, until):
            data = b''
            deadline = time.monotonic() + 30
            while not until(data) and time.monotonic() < deadline:
                more = door.recv(65536)
                if not more:
                    break
                data += more
            return data
        with raw(node, b'HEAD /events HTTP/1.1\r\nHost: localhost\r\n\r\n') as door:
            head = read(door, lambda data: False)
            assert head.startswith(b'HTTP/1.1 200 OK\r\n') and b'text/event-stream' in head and head.endswith(b'\r\n\r\n') and b'event:' not in head, head
        with raw(node, b''.join(b'GET ' + path + b' HTTP/1.1\r\nHost: localhost\r\n\r\n' for path in (b'/livez', b'/events?views=cluster', b'/livez'))) as door:
            both = read(door, lambda data: b'"ok":true' in data)
            assert both.count(b'HTTP/1.1 200') == 2 and b'event: cluster' in both, both
        old = raw(node, b'GET /events?views=cluster HTTP/1.0\r\n\r\n')
        assert b'event: cluster' in read(old, lambda data: b'event: cluster' in data)
        assert node.terminate() == 0
        read(old, lambda data: False)
        old.close()
