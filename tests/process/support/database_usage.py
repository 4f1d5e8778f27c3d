"""Reads INFO databases."""
import re

from resp import Client


def usage_of(client: Client) -> dict[tuple[int, str], dict[str, str]]:
    """Returns the fields of each line, by database and resource."""
    lines = re.findall(r'^database(\d+)_(\w+):(.*)\r$', client.cmd('INFO', 'databases'), re.M)
    return {(int(db), resource): dict(field.split('=') for field in fields.split(',')) for db, resource, fields in lines}


def is_full(client: Client, database: int, resource: str) -> bool:
    return usage_of(client).get((database, resource), {}).get('full') == '1'
