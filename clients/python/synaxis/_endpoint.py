"""Turns the arguments of connect() into the addresses, credentials and TLS settings of the nodes."""
import ipaddress
import os
import re
import ssl
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias
from urllib.parse import unquote

from ._tls_files import TlsFiles

FilePath: TypeAlias = str | os.PathLike[str]

DEFAULT_PORT = 7379
DATABASES = 16
_CREDENTIALS = re.compile(r'(?P<scheme>rediss?://)(?P<user>[^:]*)(?::(?P<password>.*))?@(?P<rest>[^@]*)')
_ADDRESS = re.compile(r"""(?: (?P<scheme>rediss?):// )?
                          (?: \[(?P<ipv6>[\w:.%-]+)\] | (?P<host>(?:[\w-]{1,63}\.)*[\w-]{1,63}\.?) )
                          (?: :(?P<port>[0-9]+) )?
                          (?: /(?P<database>[0-9]*) )?""", re.VERBOSE | re.ASCII)


def parse_ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Returns the IP address that `host` spells, or None if it is a name."""
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None


@dataclass(frozen=True)
class Address:
    """One element of the list of nodes."""
    host: str
    port: int = DEFAULT_PORT
    database: int | None = None
    wants_tls: bool = False

    @classmethod
    def parse(cls, text: str) -> 'Address':
        if parse_ip(text):
            return cls(text)
        match = _ADDRESS.fullmatch(text)
        if not match or not 0 < (port := int(match['port'] or DEFAULT_PORT)) < 65536:
            raise ValueError(f'{text!r} is not an address: use host[:port] or redis[s]://host[:port][/database]')
        database = int(match['database']) if match['database'] else None
        return cls(match['ipv6'] or match['host'], port, database, match['scheme'] == 'rediss')

    @property
    def is_loopback(self) -> bool:
        ip = parse_ip(self.host)
        return ip.is_loopback if ip else self.host == 'localhost'

    def __str__(self) -> str:
        return f'[{self.host}]:{self.port}' if ':' in self.host else f'{self.host}:{self.port}'


@dataclass(frozen=True)
class Endpoint:
    """All that is needed to connect to one node and to log in."""
    address: Address
    tls: ssl.SSLContext | TlsFiles | None
    server_name: str | None
    user: str | None
    password: str | None = field(repr=False)
    database: int
    client_name: str | None


# These belong to synaxis.testing. The login and TLS settings in the environment are meant for another cluster.
test_servers: set[Address] = set()


def endpoints(nodes: str | Iterable[str] | None, user: str | None, password: str | None, tls: bool | ssl.SSLContext,
              ca: FilePath | None, cert: FilePath | None, key: FilePath | None, server_name: str | None,
              database: int | None, client_name: str | None) -> list[Endpoint]:
    addresses, url_user, url_password = _parse_nodes(os.environ.get('SYNAXIS_NODES', '') if nodes is None else nodes)
    database = _choose_database(addresses, database)
    environment: Mapping[str, str] = {} if test_servers.issuperset(addresses) else os.environ
    server_name = server_name or environment.get('SYNAXIS_TLS_SERVER_NAME')
    settings = _tls_settings(addresses, tls, ca, cert, key, server_name, environment.get('SYNAXIS_TLS_CA'))
    if user is None:
        user = url_user or environment.get('SYNAXIS_USER')
    if password is None:
        password = url_password or environment.get('SYNAXIS_PASSWORD', '')
    password = password.rstrip('\r\n')  # A password that was read from a file may end with a newline.
    if client_name and not re.fullmatch('[!-~]+', client_name):
        raise ValueError('client_name must consist of printable ASCII characters other than the space')
    return [Endpoint(address, settings, server_name, user, password, database, client_name) for address in addresses]


def _parse_nodes(nodes: str | Iterable[str]) -> tuple[list[Address], str, str]:
    """Returns the addresses, and the user and the password that they name."""
    text = nodes if isinstance(nodes, str) else ','.join(nodes)
    if not text:
        raise ValueError('no nodes are given: pass their addresses, or set SYNAXIS_NODES')
    addresses, credentials = [], set()
    for part in map(str.strip, text.split(',')):
        if match := _CREDENTIALS.fullmatch(part):
            credentials.add((match['user'], match['password'] or ''))
            part = match['scheme'] + match['rest']
        try:
            addresses.append(Address.parse(part))
        except ValueError:
            if '@' not in text:
                raise
            raise ValueError('the URL is not redis[s]://[user]:password@host[:port],...[/database]; '
                             'write a comma in the password as %2C') from None  # The part may contain the password.
    if len(credentials) > 1:
        raise ValueError('the addresses name different users or passwords')
    user, password = credentials.pop() if credentials else ('', '')
    return addresses, unquote(user, errors='surrogateescape'), unquote(password, errors='surrogateescape')


def _choose_database(addresses: list[Address], given: int | None) -> int:
    named = {number for number in (given, *(address.database for address in addresses)) if number is not None}
    if len(named) > 1:
        raise ValueError('the addresses and options name different databases')
    database = named.pop() if named else 0
    if database not in range(DATABASES):
        raise ValueError(f'database must be from 0 to {DATABASES - 1}, not {database!r}')
    return database


def _tls_settings(addresses: list[Address], tls: bool | ssl.SSLContext, ca: FilePath | None, cert: FilePath | None,
                  key: FilePath | None, server_name: str | None, default_ca: str | None) -> ssl.SSLContext | TlsFiles | None:
    """Returns the caller's context, the files to make one from, or None if TLS is off."""
    if isinstance(tls, ssl.SSLContext):
        if ca or cert or key:
            raise ValueError('an SSLContext cannot be combined with tls_ca, tls_cert or tls_key')
        return tls
    if key and not cert:
        raise ValueError('tls_key needs tls_cert')
    ca = ca or default_ca
    if not (tls or ca or cert or server_name or any(address.wants_tls for address in addresses)):
        return None
    # A private CA's certificates seldom list loopback addresses. A public one signs for anybody, so the name matters.
    checks_name = {address.host: bool(server_name or not ca or not address.is_loopback) for address in addresses}
    ca, cert, key = (os.fsdecode(file) if file else None for file in (ca, cert, key))
    return TlsFiles(ca, cert, key, checks_name)
