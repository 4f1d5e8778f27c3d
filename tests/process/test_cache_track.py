"""CLIENT TRACKING: a client's own copy is told to be old before the write that made it old is acknowledged; and the cache over HTTP."""
from harness import SLOW, Cluster, wait_for, wait_raised
from openapi import Checked
from proxy import ProxiedCluster
from resp import RespError, encode
from test_cache_coherence import LONG, settled


def error_of(client, *words):
    try:
        return client.cmd(*words)
    except RespError as e:
        return e.text


def test_a_write_anywhere_invalidates_what_was_read():
    with Cluster(3, env=LONG) as cluster, cluster.nodes[0].client(proto=3) as reader:
        other = settled(cluster)[1]
        assert reader.cmd('CLIENT', 'TRACKING', 'ON') == 'OK'
        for value in range(50):
            other.cmd('SET', 'price', value)
            if value > 0:
                assert reader.read_push(5 * SLOW) == ['invalidate', ['price']]
            assert reader.cmd('GET', 'price') == str(value)
            assert reader.pushes == []
        assert reader.cmd('CLIENT', 'TRACKING', 'OFF') == 'OK'
        other.cmd('SET', 'price', 'last')
        assert reader.cmd('GET', 'price') == 'last' and reader.pushes == []


def late_pushes(reader, writer, rounds):
    """How often the writer had its answer while the reader's socket had no push yet."""
    late = 0
    for value in range(rounds):
        writer.cmd('SET', 'k', value)
        reader.cmd('GET', 'k')
        reader.pushes.clear()
        writer.cmd('SET', 'k', f'{value} again')
        try:
            reader.sock.settimeout(0)
            reader.buffer += reader.sock.recv(4096)
        except BlockingIOError:
            late += 1
        assert reader.read_push(5 * SLOW) == ['invalidate', ['k']]
    return late


def test_the_push_comes_before_the_writer_is_answered():
    """Wherever the two are: nothing is asked or waited for."""
    with Cluster(3, env=LONG) as cluster:
        settled(cluster)
        for options in ((), ('BCAST',)):
            for beside_reader in cluster.nodes:
                for beside_writer in cluster.nodes:
                    with beside_reader.client(proto=3) as reader, beside_writer.client() as writer:
                        reader.cmd('CLIENT', 'TRACKING', 'ON', *options)
                        late = late_pushes(reader, writer, 60)
                        assert late == 0, f'{late} of 60 pushes to {beside_reader.name} {options} came after {beside_writer.name} had acknowledged the write'


def test_a_read_at_the_leader_is_invalidated_before_the_writer_is_answered():
    """The slow link would let the write finish first if the reader's node fetched its copy after the read."""
    cases = [('h', [('HGET', 'h', 'f')], ('HSET', 'h', 'f', 'v')),
             ('s', [('XLEN', 's')], ('XADD', 's', '*', 'f', 'v')),
             ('k', [('SET', 'k', 'own'), ('GET', 'k')], ('SET', 'k', 'v')),
             ('b', [('SET', 'b', 'own'), ('MGET', 'a', 'b')], ('SET', 'b', 'v'))]
    with ProxiedCluster(3, {**LONG, 'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        settled(cluster)
        leader, follower = cluster.leader(), cluster.followers()[0]
        with follower.client(proto=3) as reader, leader.client() as writer:
            reader.cmd('CLIENT', 'TRACKING', 'ON')
            cluster.proxy.set(follower.name, leader.name, delay=(0.05, 0.05))
            for key, reads, write in cases:
                writer.cmd(*write)
                reader.send(b''.join(encode(*command) for command in reads))
                for _ in reads:
                    reader.cmd_reply()
                assert reader.cmd('PING') == 'PONG' and reader.pushes == [], reads
                writer.cmd(*write)
                assert reader.cmd('PING') == 'PONG' and reader.pushes == [['invalidate', [key]]], (reads, reader.pushes)
                reader.pushes.clear()


def test_a_read_that_overlaps_a_write_is_invalidated_in_time():
    """The reader's GET finds the node's copy in the middle of another client's write."""
    with ProxiedCluster(3, {**LONG, 'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        settled(cluster)
        leader, follower = cluster.leader(), cluster.followers()[0]
        with follower.client(proto=3) as reader, follower.client() as neighbour, leader.client() as writer:
            reader.cmd('CLIENT', 'TRACKING', 'ON')
            cluster.proxy.set(follower.name, leader.name, delay=(0.05, 0.05))
            for _ in range(3):
                neighbour.cmd('GET', 'k')
                neighbour.send(encode('INCR', 'k'))
                writer.cmd('INCR', 'k')
                reader.pushes.clear()
                reader.cmd('GET', 'k')
                writer.cmd('INCR', 'k')
                assert reader.cmd('PING') == 'PONG' and ['invalidate', ['k']] in reader.pushes
                neighbour.cmd_reply()


def test_a_write_between_the_batches_of_an_mget_is_invalidated():
    """The large values make the MGET take many round trips. Its first key is written and cached again meanwhile."""
    with ProxiedCluster(3, {**LONG, 'GROUPS': '1'}) as cluster:
        wait_raised(cluster)
        settled(cluster)
        leader, follower = cluster.leader(), cluster.followers()[0]
        with follower.client(proto=3) as reader, follower.client() as neighbour:
            neighbour.cmd('MSET', 'k', 'old', 'large', 'x' * 1000000)
            neighbour.cmd('HSET', 'h', 'f', 'v')
            for key in ('k', 'large', 'h'):
                neighbour.cmd('MGET', key)
            cluster.proxy.set(follower.name, leader.name, delay=(0.02, 0.02))
            reader.cmd('CLIENT', 'TRACKING', 'ON')
            # The hash among the keys sends the MGET to the leader.
            reader.send(encode('MGET', 'k', *['large'] * 24, 'h'))
            neighbour.cmd('HGET', 'h', 'f')
            neighbour.cmd('SET', 'k', 'new')
            assert neighbour.cmd('GET', 'k') == 'new'
            value = reader.cmd_reply()[0]
            assert reader.cmd('PING') == 'PONG'
            assert value == 'new' or ['invalidate', ['k']] in reader.pushes, (value, reader.pushes)


def test_an_invalidation_follows_a_reply_that_waited_behind_a_large_value():
    """The reader does not read, so the replies from the leader wait at its node while their key is written."""
    reads = [[('HSTRLEN', 'h', 'f')], [('MULTI',), ('HSTRLEN', 'h', 'f'), ('HLEN', 'h'), ('EXEC',)],
             [('EVAL', "return redis.call('HSTRLEN', KEYS[1], 'f')", 1, 'h')]]
    with Cluster(1, env={**LONG, 'GROUPS': '1'}) as cluster, cluster.nodes[0].client() as writer:
        wait_raised(cluster)
        writer.cmd('SET', 'large', 'x' * 12000000, timeout=30 * SLOW)
        for options in ((), ('BCAST', 'PREFIX', 'h')):
            for read in reads:
                writer.cmd('HSET', 'h', 'f', 'old')
                writer.cmd('DEL', 'done')
                with cluster.nodes[0].client(proto=3) as reader:
                    reader.cmd('CLIENT', 'TRACKING', 'ON', *options)
                    reader.cmd('HSTRLEN', 'h', 'f')
                    # Unlike GET, GETEX goes to the leader, so the commands after it need not wait.
                    commands = [('GETEX', 'large'), *read, ('SET', 'done', 1)]
                    reader.send(b''.join(encode(*command) for command in commands))
                    wait_for(f'{read} to be executed', lambda: writer.cmd('EXISTS', 'done') == 1)
                    writer.cmd('HSET', 'h', 'f', 'newer')
                    replies = [reader.cmd_reply(30 * SLOW) for _ in commands[:-1]]
                    assert replies[-1] in (3, [3, 1]) and ['invalidate', ['h']] in reader.pushes, read
                    reader.pushes.clear()
                    assert reader.cmd_reply() == 'OK' and reader.cmd('PING') == 'PONG'
                    assert ['invalidate', ['h']] in reader.pushes, (options, read, reader.pushes)


def test_what_takes_a_copy_tells_of_it():
    """An own write, DEL, MGET's keys, the end of a time to live, and FLUSHALL."""
    with Cluster(3, env=LONG) as cluster, cluster.nodes[2].client(proto=3) as reader:
        other = settled(cluster)[1]
        reader.cmd('CLIENT', 'TRACKING', 'ON')
        reader.cmd('SET', 'own', '1')
        reader.cmd('GET', 'own')
        reader.cmd('SET', 'own', '2')
        assert reader.read_push(5 * SLOW) == ['invalidate', ['own']]
        other.cmd('MSET', 'a', '1', 'b', '2')
        assert reader.cmd('MGET', 'a', 'b', 'c') == ['1', '2', None]
        other.cmd('DEL', 'b')
        assert reader.read_push(5 * SLOW) == ['invalidate', ['b']]
        other.cmd('SET', 'c', 'now there')
        assert reader.read_push(5 * SLOW) == ['invalidate', ['c']]
        reader.cmd('SET', 'short', 'x', 'PX', int(1500 * SLOW))
        assert reader.cmd('GET', 'short') == 'x'
        assert reader.read_push(10 * SLOW) == ['invalidate', ['short']]
        assert reader.cmd('GET', 'a') == '1'
        other.cmd('FLUSHALL')
        assert reader.read_push(5 * SLOW) == ['invalidate', None]


def test_noloop_optin_optout():
    with Cluster(1, env=LONG) as cluster, cluster.nodes[0].client(proto=3) as reader, cluster.nodes[0].client() as other:
        reader.cmd('CLIENT', 'TRACKING', 'ON', 'NOLOOP')
        reader.cmd('GET', 'k')
        reader.cmd('SET', 'k', 'own')
        assert reader.cmd('PING') == 'PONG' and reader.pushes == []
        reader.cmd('CLIENT', 'TRACKING', 'ON', 'OPTIN')
        reader.cmd('GET', 'k')
        other.cmd('SET', 'k', '1')
        assert reader.cmd('PING') == 'PONG' and reader.pushes == []
        reader.cmd('CLIENT', 'CACHING', 'YES')
        reader.cmd('GET', 'k')
        other.cmd('SET', 'k', '2')
        assert reader.read_push(5 * SLOW) == ['invalidate', ['k']]
        reader.cmd('CLIENT', 'TRACKING', 'OFF')
        reader.cmd('CLIENT', 'TRACKING', 'ON', 'OPTOUT')
        reader.cmd('CLIENT', 'CACHING', 'NO')
        reader.cmd('GET', 'k')
        other.cmd('SET', 'k', '3')
        assert reader.cmd('PING') == 'PONG' and reader.pushes == []
        assert reader.cmd('CLIENT', 'TRACKINGINFO')['flags'] == ['on', 'optout']


def test_what_a_transaction_or_a_script_reads_is_tracked():
    read = "return redis.call('GET', KEYS[1])"
    ways = {'transaction': [('MULTI',), ('GET', '{t}k'), ('EXEC',)], 'script': [('EVAL', read, 1, '{t}k')], 'scripts': [('EVAL', read, 1, '{t}k')] * 2,
            'script in a transaction': [('MULTI',), ('EVAL', read, 1, '{t}k'), ('EXEC',)]}
    with Cluster(3, env=LONG) as cluster:
        other = settled(cluster)[1]
        wait_raised(cluster)
        for node in cluster.nodes:
            for tracking in ((), ('OPTIN',)):
                with node.client(proto=3) as reader:
                    assert reader.cmd('CLIENT', 'TRACKING', 'ON', *tracking) == 'OK'
                    for at, (way, commands) in enumerate(ways.items()):
                        other.cmd('SET', '{t}k', at)
                        if tracking and way == 'scripts':
                            continue  # CACHING is about the first alone, and the second takes the copy for its own
                        if tracking:
                            assert reader.cmd('CLIENT', 'CACHING', 'YES') == 'OK'
                        reader.send(b''.join(encode(*words) for words in commands))
                        assert str(at) in str([reader.cmd_reply(10 * SLOW) for _ in commands][-1]), way
                        assert reader.cmd('PING') == 'PONG' and reader.pushes == [], way
                        other.cmd('SET', '{t}k', 'new')
                        assert reader.read_push(5 * SLOW) == ['invalidate', ['{t}k']], way


def test_caching_is_about_a_script_that_waits_for_its_turn():
    with Cluster(1, env=LONG) as cluster, cluster.nodes[0].client(proto=3) as reader, cluster.nodes[0].client() as other:
        wait_raised(cluster)
        reader.cmd('CLIENT', 'TRACKING', 'ON', 'OPTIN')
        other.cmd('SET', 'k', '1')
        reader.send(encode('SET', 'before', '1') + encode('CLIENT', 'CACHING', 'YES') + encode('EVAL', "return redis.call('GET', KEYS[1])", 1, 'k'))
        assert [reader.cmd_reply(10 * SLOW) for _ in range(3)] == ['OK', 'OK', '1']
        other.cmd('SET', 'k', '2')
        assert reader.read_push(5 * SLOW) == ['invalidate', ['k']]


def test_a_hit_of_a_lease_is_a_read():
    """CACHE.LEASE answered here at once, after a miss, and after waiting for who fills; OPTIN counts when it was asked."""
    with Cluster(3) as cluster, cluster.nodes[0].client(proto=3) as reader, cluster.nodes[1].client() as writer, cluster.nodes[0].client(proto=3) as watch:
        def old_after(write, *key):
            assert reader.pushes == []
            writer.cmd(*write)
            assert list(reader.read_push()) == ['invalidate', list(key)]
        reader.cmd('CLIENT', 'TRACKING', 'ON')
        writer.cmd('SET', 'k', '1')
        for value in ('1', '2'):
            assert reader.cmd('CACHE.LEASE', 'k')['value'] == value
            assert reader.cmd('CACHE.LEASE', 'k')['value'] == value
            old_after(('SET', 'k', str(int(value) + 1)), 'k')
        token = writer.cmd('CACHE.LEASE', 'w')[3]
        reader.send(encode('CACHE.LEASE', 'w', 'WAIT', '20000'))
        wait_for('the reader to wait', lambda: watch.cmd('CACHE.STATS')['lease_waiters'] == 1)
        assert writer.cmd('SET', 'w', 'filled', 'FILL', str(token)) == 'OK'
        assert reader.cmd_reply()['value'] == 'filled'
        old_after(('SET', 'w', 'x'), 'w')
        reader.cmd('CLIENT', 'TRACKING', 'OFF')
        reader.cmd('CLIENT', 'TRACKING', 'ON', 'OPTIN')
        reader.cmd('CACHE.LEASE', 'k')
        writer.cmd('SET', 'k', '7')
        assert reader.cmd('PING') == 'PONG' and reader.pushes == []
        reader.cmd('CLIENT', 'CACHING', 'YES')
        reader.cmd('CACHE.LEASE', 'k')
        old_after(('DEL', 'k'), 'k')


def test_what_tracking_refuses():
    with Cluster(1) as cluster, cluster.nodes[0].client(proto=3) as three, cluster.nodes[0].client() as two:
        assert two.cmd('CLIENT', 'TRACKING', 'ON') == 'OK'
        assert 'both OPTIN mode and OPTOUT' in error_of(three, 'CLIENT', 'TRACKING', 'ON', 'OPTIN', 'OPTOUT')
        assert 'syntax error' in error_of(three, 'CLIENT', 'TRACKING', 'MAYBE')
        assert 'in tracking mode' in error_of(three, 'CLIENT', 'CACHING', 'YES')


def test_the_cache_over_http():
    with Cluster(3) as cluster:
        first, second = cluster.nodes[0], cluster.nodes[1]
        status, body = first.request('POST', '/cache', {'key': 'h', 'value': 'v', 'ttl': 60})
        assert (status, body) == (200, {'ok': True}), body
        status, body = second.request('GET', '/cache/h')
        assert status == 200 and body['value'] == 'v' and body['state'] in ('E', 'S') and int(body['version']) > 0, body
        status, body = second.request('GET', '/cache/none')
        assert status == 404 and body['code'] == 'NOKEY', body
        status, body = first.request('POST', '/cache/invalidate', {'key': 'h'})
        assert status == 200 and body['copies'] >= 1, body
        assert second.request('GET', '/cache/h')[1]['value'] == 'v'
        status, body = second.request('GET', '/stats')
        assert status == 200 and body['misses'] >= 1 and 0 <= body['hit_rate'] <= 1, body
        assert first.request('POST', '/cache', {'key': 'h'})[0] == 400
        assert first.request('POST', '/cache', {'key': 'h', 'value': 'v', 'more': 1})[0] == 400
        first.request('POST', '/cache', {'key': 'short', 'value': 'v', 'ttl_ms': 300})
        wait_for('the key to go', lambda: second.request('GET', '/cache/short')[0] == 404)
        first.request('POST', '/cache', {'key': 'long', 'value': 'v', 'ttl': 30 * 86400})
        with second.client() as client:
            assert 29 * 86400 < client.cmd('TTL', 'long') <= 30 * 86400


def test_values_over_http_come_back_as_they_were_written():
    """Text, bytes and other JSON: what GET answers can be posted again, and the key has the same bytes."""
    coded = {'encoding': 'base64', 'data': 'AP9h'}
    values = (('grün', 'grün'.encode(), 'grün'), (coded, b'\0\xffa', coded), (5, b'5', '5'), (None, b'null', 'null'), ({'a': [1]}, b'{"a":[1]}', '{"a":[1]}'),
              ({'encoding': 'base64'}, b'{"encoding":"base64"}', '{"encoding":"base64"}'))
    with Cluster(1) as cluster:
        node, client = Checked(cluster.nodes[0]), cluster.nodes[0].client()
        for value, stored, shown in values:
            for posted in (value, shown):
                assert node.request('POST', '/cache', {'key': 'k', 'value': posted}) == (200, {'ok': True}), posted
                client.send(encode('GET', 'k'))
                assert client.read() == stored, posted
                assert node.request('GET', '/cache/k', template='/cache/{key}')[1]['value'] == shown, posted
        status, body = node.request('POST', '/cache', {'key': 'k', 'value': {'encoding': 'hex', 'data': '00'}})
        assert status == 400 and 'value.encoding must be' in body['error'], body
        status, body = node.request('POST', '/cache', {'key': 'k', 'value': {'encoding': 'base64', 'data': '*'}})
        assert status == 400 and 'value.data is not base64' in body['error'], body
        node.request('GET', '/stats')
        node.request('POST', '/cache/invalidate', {'key': 'k'})
