"""Parses the addresses of nodes, and prepares their TLS settings."""
import ipaddress
import os
import re
import ssl
from dataclasses import dataclass, field
from typing import TypeAlias

FilePath: TypeAlias = str | os.PathLike[str]

DEFAULT_PORT = 7379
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
        if '@' in text:  # The message must not repeat a password.
            raise ValueError('an address cannot contain a user or a password: pass them as user= and password=')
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
    tls: ssl.SSLContext | None
    user: str | None
    password: str | None = field(repr=False)
    database: int


def tls_context(address: Address, ca: FilePath | None, cert: FilePath | None, key: FilePath | None) -> ssl.SSLContext:
    """Returns a context that verifies the node with `ca`, or else with the system's authorities."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # A local connection cannot be intercepted on the network, and certificates seldom list loopback addresses.
    context.check_hostname = not address.is_loopback
    try:
        if ca:
            context.load_verify_locations(ca)
        else:
            context.load_default_certs()
        if cert:
            context.load_cert_chain(cert, key)
    except OSError as error:
        files = ', '.join(str(file) for file in (ca, cert, key) if file)
        raise ValueError(f'cannot load the TLS files ({files}): {error}') from error
    return context
