"""Checks the order of the layers within src/nodes, and the boundary of src/nodes/legacy.

A file may include headers of its own layer and of the layers below it. check_structure.py runs these rules:
  layer   an upward include that is not in EXCEPTIONS, an exception that is no longer needed, or a folder without a layer
  legacy  too many files include headers of legacy/

docs/internals/architecture.md, "Layers", describes the order.
"""
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

NODES = 'src/nodes/'
LEGACY = NODES + 'legacy/'
LEGACY_USERS_MAX = 12
THIS_FILE = 'tools/lint/structure_layers.py'

# Receives a finding: the file, the line, the rule and the text.
Report = Callable[[str, int, str, str], None]


class Include(NamedTuple):
    """One #include line. Both paths are relative to the repository's root."""

    source: str
    line: int
    header: str


class Layer(NamedTuple):
    """A layer and its files, as a regular expression for their paths below src/nodes."""

    name: str
    files: str


def folders(*patterns: str) -> str:
    """Returns an expression for the files that lie directly in these folders."""
    return f'({"|".join(patterns)})/[^/]+'


# The code that every replica runs. structure_replicated.py keeps it apart from the node.
FROZEN_FILES = r'(replicated|state_machine|\w+/machine)/.+'

# The files that connect the layers: they dispatch events, fill in tables of hooks, or inspect a service for tests.
WIRING = (
    r'(node|node_api|node_lifecycle|shutdown|services|service_(calls|seal)|gateway_admission|access/access_service)\.c',
    r'keyspace/dump_keys\.[ch]',
    r'(lock_manager|queue_node|cache_node)/(\w+_(service|txn_ops|sim_probes)|doors/\w+_api)\.c',
    r'keyspace/(engine_service|batch_admission|engine_split|disk_sharing|upgrade_forecast)\.[ch]',
)

# The lowest layer comes first. A file that matches several layers belongs to the highest of them.
LAYERS = (
    Layer('replicated code', FROZEN_FILES + r'|service_ids\.h|' + folders('queue_node/log')),
    Layer('core', folders(r'base_node(/\w+)?', 'tenants') + r'|(?!service_ids\.h)[^/]+'),
    Layer('access and coherence', folders('access', 'cache_node/coherence')),
    Layer('doors', folders(r'doors(/\w+)?')),
    Layer('services', folders('lock_manager', 'queue_node', 'cache_node')),
    Layer('engine host', folders('keyspace/host', 'keyspace/eviction', 'keyspace/survey')),
    Layer('cache doors', folders('cache_node/doors')),
    Layer('routing', folders('keyspace/routing')),
    Layer('cache commands', r'cache_node/doors/cmd_\w+\.c'),
    Layer('blocking and pub/sub', folders('keyspace/blocking', 'keyspace/pubsub')),
    Layer('lock and queue doors', folders('lock_manager/doors', 'queue_node/doors')),
    Layer('wiring', '|'.join(WIRING)),
)

# The upward includes that must stay, as (file, header): reason. This list should only shrink.
EXCEPTIONS: Mapping[tuple[str, str], str] = {
    ('base_node/membership/cluster_version.c', 'doors/doors.h'):
        'The doors must switch their handlers and limits before the next command, which may be in the same turn.',
    ('base_node/membership/node_types.c', 'doors/doors.h'):
        'The layout decides which commands exist, so the doors must learn of it at once too.',
    ('base_node/routing/reply_transfer.c', 'doors/doors.h'):
        'A long reply is pulled only when the clients have memory for it, and the doors keep that account.',
    ('access/accounts.c', 'doors/doors.h'):
        'Connections must release a deleted account in the middle of the update, before it is freed.',
    ('cache_node/group_cache.h', 'keyspace/eviction/eviction.h'):
        'The cache embeds the state of eviction, and it and the engine report every use of a key to it.',
    ('cache_node/memory_sharing.c', 'keyspace/host/ceiling_votes.h'):
        'A leader votes on the ceiling whenever it revises its memory bound and its eviction policies.',
    ('cache_node/node_cacher.c', 'keyspace/routing/line_command.h'):
        'The cacher holds a command until its cached copy is ready, and then hands it back to routing.',
    ('queue_node/group_queue.c', 'keyspace/host/stream_links.h'):
        'A queue operation that changes a stream must update its key in the same log entry.',
    ('queue_node/queue_machine.c', 'keyspace/host/stream_links.h'):
        'The queue machine is created with callbacks for the keys and the memory limit of streams.',
    ('cache_node/doors/cache_door.c', 'keyspace/routing/route_command.h'):
        'Split commands, tracking and fill leases issue further commands, which must be routed.',
    ('cache_node/doors/cache_door.c', 'keyspace/routing/line_command.h'):
        'The reply from a cached copy may say that the command must be routed to the leader instead.',
}


def is_layered(path: str) -> bool:
    """Returns True if the file must have a layer. legacy/ stands beside the layers, and has its own rule."""
    return path.startswith(NODES) and not path.startswith(LEGACY) and path.endswith(('.c', '.h'))


def rank_of(path: str) -> int | None:
    """Returns the index of the file's layer in LAYERS, or None if it has no layer."""
    below = path.removeprefix(NODES)
    return max((rank for rank, layer in enumerate(LAYERS) if re.fullmatch(layer.files, below)), default=None)


def check_layers(files: Iterable[str], includes: Sequence[Include], exceptions: Mapping[tuple[str, str], str],
                 report: Report) -> None:
    """Reports files without a layer, upward includes that are not excepted, and stale exceptions."""
    ranks = {path: rank_of(path) for path in files if is_layered(path)}
    for path, rank in ranks.items():
        if rank is None:
            report(path, 1, 'layer', f'its folder has no layer: add it to LAYERS in {THIS_FILE}')
    upward = set()
    for source, line, header in includes:
        own, other = ranks.get(source), ranks.get(header)
        if own is None or other is None or other <= own:
            continue
        pair = (source.removeprefix(NODES), header.removeprefix(NODES))
        upward.add(pair)
        if pair not in exceptions:
            report(source, line, 'layer',
                   f'"{LAYERS[own].name}" must not include the higher layer "{LAYERS[other].name}" ({pair[1]})')
    for source, header in sorted(exceptions.keys() - upward):
        report(THIS_FILE, 1, 'layer', f'{source} has no upward include of {header}: remove the exception')


def check_legacy(includes: Sequence[Include], report: Report) -> None:
    """Reports the files that include legacy/, if there are too many. Tests may include any of its headers."""
    users: dict[str, int] = {}
    for source, line, header in includes:
        if header.startswith(LEGACY) and source.startswith(('src/', 'sim/')) and not source.startswith(LEGACY):
            users.setdefault(source, line)
    if len(users) > LEGACY_USERS_MAX:
        for source, line in users.items():
            report(source, line, 'legacy', f'one of {len(users)} files that include legacy/, at most {LEGACY_USERS_MAX}')


def check(files: Sequence[str], includes: Sequence[Include], report: Report) -> None:
    """Runs both rules on a tree. The exceptions apply only to a tree that contains this file."""
    check_layers(files, includes, EXCEPTIONS if THIS_FILE in files else {}, report)
    check_legacy(includes, report)
