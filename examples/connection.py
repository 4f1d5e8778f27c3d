"""Connects to a Synaxis cluster through redis-py's Sentinel client, which moves to another node when one fails."""
import os

from redis import Redis, exceptions
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

# The `synaxis` command reads the same variable. The default is the cluster that ./run starts.
NODES = os.environ.get("SYNAXIS_NODES", "127.0.0.1:7379,127.0.0.1:7389,127.0.0.1:7399").split(",")

# Give up on a failed sentinel quickly. By default, recent versions of redis-py retry it for several seconds.
SENTINEL_OPTIONS = {"socket_timeout": 0.5, "retry": Retry(NoBackoff(), 0)}


def connect() -> Redis:
    """Returns a client for the cluster. Every node acts as a sentinel."""
    addresses = [(host, int(port)) for host, port in (node.rsplit(":", 1) for node in NODES)]
    sentinel = Sentinel(addresses, sentinel_kwargs=SENTINEL_OPTIONS)
    client: Redis = sentinel.master_for("mymaster", socket_timeout=5, decode_responses=True, encoding_errors="replace")
    return client


def is_temporary(error: exceptions.RedisError) -> bool:
    """Returns True if a node failed or was not ready. The command may or may not have taken effect."""
    if isinstance(error, (exceptions.ConnectionError, exceptions.TimeoutError)):
        return not isinstance(error, exceptions.AuthenticationError)  # redis-py reports LOADING as a ConnectionError.
    return str(error).startswith(("NOQUORUM", "NOREPLICAS", "BUSY", "UNCERTAIN"))
