"""Runs the program in docs/migrate.md that copies keys from a Redis server."""
import re
import subprocess

from harness import SLOW, Cluster, Skip, wait_raised
from manual_examples import PYTHON, read
from resp import Client
from streams_compare import Redis


def program(old, new):
    code = re.search(r'## Bringing keys along.*?```python\n(.*?)```', read('docs/migrate.md'), re.S)[1]
    assert 'port=6379' in code and 'port=7379' in code, code
    return code.replace('port=6379', f'port={old}').replace('port=7379', f'port={new}')


def test_keys_come_along():
    if subprocess.run([PYTHON, '-c', 'import redis'], capture_output=True, check=False).returncode:
        raise Skip('python3-redis is not installed')
    with Redis() as redis, Cluster(3) as cluster, Client(redis.port) as old, cluster.nodes[1].client() as new:
        wait_raised(cluster)
        for i in range(2500):
            old.cmd('SET', f'k{i}', f'v{i}')
        old.cmd('SET', b'\xff\r\n', '', 'PX', 10 ** 9)
        for i in range(1, 1500):
            old.cmd('XADD', 'log', f'{i}-1', 'n', i, 'm', i)
        old.cmd('XGROUP', 'CREATE', 'log', 'g', '1000-1')
        old.cmd('EXPIRE', 'log', 10 ** 6)
        old.cmd('XGROUP', 'CREATE', 'empty', 'g', '$', 'MKSTREAM')
        old.cmd('LPUSH', 'list', 1)
        done = subprocess.run([PYTHON, '-c', program(redis.port, cluster.nodes[0].resp)], capture_output=True, text=True, timeout=60 * SLOW, check=False)
        assert (done.returncode, done.stdout) == (0, "stays behind: list b'list'\n"), done
        assert new.cmd('DBSIZE') == 2503 and new.cmd('GET', 'k2499') == 'v2499' and new.cmd('TTL', 'k0') == -1
        assert new.cmd('GET', b'\xff\r\n') == '' and 0 < new.cmd('PTTL', b'\xff\r\n') <= 10 ** 9
        assert new.cmd('XRANGE', 'log', '-', '+', 'COUNT', 5000) == old.cmd('XRANGE', 'log', '-', '+')
        assert 0 < new.cmd('TTL', 'log') <= 10 ** 6 and len(new.cmd('XINFO', 'GROUPS', 'empty')) == 1
        [[_, [[first, _]]]] = new.cmd('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 1, 'STREAMS', 'log', '>')
        assert first == '1001-1'
