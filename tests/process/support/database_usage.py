"""Reads INFO databases, and adds the user that drains a full database."""
import re

from harness import Node, retry, wait_for
from resp import Client


def usage_of(client: Client) -> dict[tuple[int, str], dict[str, str]]:
    """Returns the fields of each line, by database and resource."""
    lines = re.findall(r'^database(\d+)_(\w+):(.*)\r$', client.cmd('INFO', 'databases'), re.M)
    return {(int(db), resource): dict(field.split('=') for field in fields.split(',')) for db, resource, fields in lines}


def is_full(client: Client, database: int, resource: str) -> bool:
    return usage_of(client).get((database, resource), {}).get('full') == '1'


def add_worker(node: Node) -> None:
    """Adds the user `jobs`, with the password `secret` and the rule `worker`, and waits until this node knows it."""
    with node.client(timeout=60) as client:
        retry(client.cmd, 'ACL', 'SETUSER', 'jobs', 'on', '>secret', '~*', '&*', '+@all', 'worker')
        wait_for('the user', lambda: client.cmd('AUTH', 'jobs', 'secret'))
