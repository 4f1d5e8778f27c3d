"""Programs written for the client libraries of a release keep working. tests/compat/make_interfaces.py has stored their interfaces."""
import json
import pathlib
import re
import tempfile

from harness import RELEASE_VERSIONS, ROOT
from libraries.library_interfaces import c_breaks, describe_declarations, describe_function, describe_package, node_breaks, python_breaks
from support import node_library
from support.c_client import BUILD, output
from support.compat_data import FOLDER
from support.python_client_help import synaxis
from traits import traits


def stored(name):
    """Returns the contents of a file for each release, oldest first."""
    texts = [path.read_text('utf-8') for release in RELEASE_VERSIONS if (path := pathlib.Path(FOLDER, release, 'interfaces', name)).exists()]
    assert texts
    return texts


@traits(tier='extended')
def test_python_keeps_its_names_and_signatures():
    for text in stored('python.json'):
        released = json.loads(text)
        # The released default of 30 s wrongly overrode the topic's visibility timeout.
        released['Queue.work']['parameters']['visibility']['default'] = 'None'
        # The released default let a commit fail silently.
        for name in 'Message.commit', 'asyncio.Message.commit':
            released[name]['parameters']['raise_on_error']['default'] = 'True'
        breaks = python_breaks(released, describe_package(synaxis))
        assert not breaks, '\n'.join(breaks)


@traits(tier='extended')
def test_node_keeps_its_exports_and_types():
    [current] = describe_declarations(f'{node_library.build()}/dist/index.d.ts')
    for text in stored('node.json'):
        released = json.loads(text)
        # Only a message that asks for an outcome or opens a batch, which that release could not do, has these states.
        for place in 'Queue/state/(0)/<Promise>/state', 'Queue/scan/(0)/<AsyncGenerator>/state':
            if place in released:
                released[place]['types'] += [f'"{state}"' for state in 'waiting succeeded cancelled purged skipped expired discarded outcome_expired'.split()]
        breaks = node_breaks(released, current)
        assert not breaks, '\n'.join(breaks)


def test_c_keeps_its_declarations_and_layouts():
    for header in stored('synaxis.h.txt'):
        breaks = c_breaks(header, pathlib.Path(ROOT, 'src/client/synaxis.h').read_text('utf-8'))
        assert not breaks, breaks


def test_c_keeps_its_soname_and_versioned_symbols():
    library = f'{BUILD}/src/client/libsynaxis.so'
    exported = set(re.findall(r' T (\w+)@+(\w+)', output('nm', '--dynamic', '--defined-only', library)))
    for text in stored('symbols.txt'):
        assert f'[{text.split()[0]}]' in output('readelf', '--dynamic', library)
        symbols = set(re.findall(r'(synaxis_\w+)@(\w+)', text))
        assert symbols and symbols <= exported, symbols - exported


def test_python_breaks_are_told_from_additions():
    def breaks(function):
        return python_breaks({'f': describe_function(lambda a, b=1, *, c=2: 0)}, {'f': describe_function(function)})
    assert not breaks(lambda a=0, b=1, c=2, *more, d=3: 0)
    for function in (lambda x, b=1, *, c=2: 0, lambda a, c=2, b=1: 0, lambda a, *, b=1, c=2: 0, lambda a, /, b=1, *, c=2: 0,
                     lambda a, b, *, c=2: 0, lambda a, b=1, *, c=3: 0, lambda a, b=1: 0, lambda a, b=1, *, c=2, d: 0):
        assert breaks(function), describe_function(function)
    text = stored('python.json')[0]
    for name in ('connect', 'Client.cache', 'Lock.token', 'Lock.__exit__', 'Message.payload', 'LockedError.code', 'Exception'):
        assert python_breaks(json.loads(text), json.loads(text.replace(f'"{name}"', '"renamed"'))), name


@traits(tier='extended')
def test_node_breaks_are_told_from_additions():
    text = 'export class Queue extends Error { list(name: string, options?: { data?: Uint8Array, count?: number }): Promise<{ id: string }[]> }'
    additions = [('count?', 'after?: string, count?'), ('id:', 'key: string, id:'), ('name: string', 'name: string | string[]'), ('})', '}, more?: 1)'),
                 ('Uint8Array', 'ArrayBufferView')]
    breaks = [('Queue', 'Topic'), (' extends Error', ''), ('list', 'page'), ('count?', 'limit?'), ('count?', 'count'), ('options?', 'options'),
              ('count?', 'after: string, count?'), ('id:', 'id?:'), ('name: string', 'name: number'), ('[]', ''), ('Uint8Array', 'DataView')]
    with tempfile.TemporaryDirectory() as folder:
        paths = {change: pathlib.Path(folder, f'{number}.d.ts') for number, change in enumerate([('', ''), *additions, *breaks])}
        for change, path in paths.items():
            path.write_text(text.replace(*change))
        described = describe_declarations(*paths.values())
    assert [change for change, new in zip(paths, described, strict=True) if node_breaks(described[0], new)] == breaks


@traits(tier='extended')
def test_c_breaks_are_told_from_additions():
    header = stored('synaxis.h.txt')[0]
    assert not c_breaks(header, header.replace('uint64_t reserved[8];', 'uint64_t added, reserved[7];'))
    for old, new in (('reserved[8]', 'reserved[9]'), ('*name, *value', '*value, *name'), ('uint32_t database', 'int32_t database'),
                     ('*lock, void *arg)', '*lock)'), ('SYNAXIS_RETRY = 1', 'SYNAXIS_RETRY = 3'), ('UINT64_MAX', '0'),
                     ('void synaxis_close', 'void synaxis_free'), ('uint64_t timeout_ms)', 'int timeout_ms)'), ('typedef char', 'typedef void')):
        assert c_breaks(header, header.replace(old, new)), old
