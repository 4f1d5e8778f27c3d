"""The fixtures of synaxis.testing, which pytest loads when the package is installed."""
from collections.abc import Iterator

import pytest

from ._blocking import Client
from .testing import Server


def _server() -> Iterator[Server]:
    """Provides an empty Synaxis server for one test."""
    with Server() as server:
        yield server


def _client(synaxis_server: Server) -> Iterator[Client]:
    """Provides a blocking client of `synaxis_server`."""
    with synaxis_server.connect() as client:
        yield client


synaxis_server = pytest.fixture(_server, name='synaxis_server')
synaxis_client = pytest.fixture(_client, name='synaxis_client')
