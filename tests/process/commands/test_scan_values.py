"""Tests the option WITHVALUES of SCAN, with which `synaxis export` reads short strings."""
from typing import Any

from harness import CALM, Cluster, wait_for, wait_raised
from resp import Client, as_map
from support.import_support import pipeline


def scan(client: Client, *options: object) -> dict[str, tuple[Any, Any]]:
    """Returns the value and the TTL of each key."""
    found, cursor = {}, None
    while cursor != '0':
        cursor, names, columns = client.cmd('SCAN', cursor or 0, *options, 'WITHVALUES')
        found.update(zip(names, zip(as_map(columns)['values'], as_map(columns)['ttls'], strict=True), strict=True))
    return found


def test_short_strings_come_with_their_names() -> None:
    with Cluster(3, env=CALM, sharded=True) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            pipeline(client, [('SET', i, i) for i in range(50)])
            assert scan(client) == {str(i): (str(i), -1) for i in range(50)}
            client.cmd('SELECT', 9)
            strings = {f'of {length}': 'x' * length for length in (0, 1, 1023)} | {f'k{i}': str(i) for i in range(50)}
            strings['prefixed'] = '{db#9}value'
            pipeline(client, [*(('SET', *pair) for pair in strings.items()), ('RPUSH', 'list', 'item'),
                              ('SET', 'of 1024', 'x' * 1024), ('SET', 'timed', 1, 'EX', 3600)])
        for node, proto in zip(cluster.nodes, (2, 3, 2), strict=True):
            with Client(node.resp, proto=proto) as client:
                client.cmd('SELECT', 9)
                found = scan(client)
                assert 0 < found.pop('timed')[1] <= 3600000
                assert found.pop('list') == found.pop('of 1024') == (None, None)
                assert found == {key: (value, -1) for key, value in strings.items()}
                assert scan(client, 'MATCH', 'k?7') == {f'k{i}': (str(i), -1) for i in (17, 27, 37, 47)}
                assert len(client.cmd('SCAN', 0, 'MATCH', 'WITHVALUES')) == 2


def test_values_are_bounded_and_need_the_right_to_read_them() -> None:
    with Cluster(1, env=CALM) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            pipeline(client, [('SET', i, 'x' * 1000) for i in range(1500)])
            values = [value for value, _ in scan(client, 'COUNT', 5000).values()]
            assert len(values) == 1500 and 1000 < values.count('x' * 1000) < 1100
            pipeline(client, [('FLUSHALL',), ('MSET', 'open', 1, 'secret', 2)])
            client.cmd('ACL', 'SETUSER', 'ann', 'on', '>password', '~*', '+scan', '+pttl', '(~open +get)')
            client.cmd('ACL', 'SETUSER', 'bob', 'on', '>password', '~*', '+scan', '+get')
            for user, readable in (('ann', ('1', -1)), ('bob', (None, None))):
                client.cmd('AUTH', user, 'password')
                assert scan(client) == {'open': readable, 'secret': (None, None)}


def test_write_back_yields_no_values() -> None:
    with Cluster(1, env={**CALM, 'CACHE_WRITE_POLICY': 'back'}) as cluster:
        wait_raised(cluster)
        with cluster.nodes[0].client() as client:
            client.cmd('SET', 'key', 'old')
            assert wait_for('the flush', lambda: scan(client)) == {'key': (None, None)}
