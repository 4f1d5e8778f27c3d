"""Reads how much memory the nodes use for keys."""
from resp import as_map

# Databases 1 to 6 are spread over several groups.
DATABASES = range(1, 7)


def info(client, field):
    return dict(line.split(':', 1) for line in client.cmd('INFO').splitlines() if ':' in line)[field]


def connect(node, database):
    client = node.client(timeout=30)
    assert client.cmd('SELECT', database) == 'OK'
    return client


def used(node):
    with node.client() as client:
        return as_map(client.cmd('CACHE.STATS'))['memory_bytes']


def group_of(client):
    return as_map(client.cmd('CACHE.STATE', 'probe'))['group']
