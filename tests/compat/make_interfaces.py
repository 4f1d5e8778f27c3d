#!/usr/bin/env python3
"""Records the interfaces of a release's server and client libraries in tests/compat/COMMIT/interfaces.

  tests/compat/make_interfaces.py COMMIT

Only those of the last release are kept, so delete the folder of the one before.
"""
import importlib
import json
import lzma
import pathlib
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / 'process'))

import harness  # noqa: E402
from libraries.library_interfaces import describe_declarations, describe_package  # noqa: E402
from support import node_library  # noqa: E402
from support.upgrades import offered  # noqa: E402

COPIED = {'src/client/synaxis.h': 'synaxis.h.txt', 'debian/libsynaxis0.symbols': 'symbols.txt'}


def write_sorted(path: pathlib.Path, described: dict[str, object]) -> None:
    """Writes JSON with one line for each name, so that the files of two releases can be compared."""
    lines = ',\n'.join(f'{json.dumps(name)}: {json.dumps(value)}' for name, value in sorted(described.items()))
    path.write_text(f'{{\n{lines}\n}}\n', 'utf-8')


def record_libraries(commit: str, folder: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as source:
        for path, name in COPIED.items():
            (folder / name).write_bytes(subprocess.check_output(['git', 'show', f'{commit}:{path}'], cwd=harness.ROOT))
        clients = node_library.unpack_libraries(commit, source)
        sys.path.insert(0, f'{clients}/python')
        sys.path.append('/usr/lib/python3/dist-packages')  # An interpreter without redis-py uses Debian's.
        write_sorted(folder / 'python.json', describe_package(importlib.import_module('synaxis')))
        if (package := pathlib.Path(clients, 'node')).exists():
            write_sorted(folder / 'node.json', *describe_declarations(package / 'dist/index.d.ts'))


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1] not in harness.RELEASE_VERSIONS:
        sys.exit(__doc__)
    folder = HERE / sys.argv[1] / 'interfaces'
    folder.mkdir(parents=True, exist_ok=True)
    record_libraries(sys.argv[1], folder)
    server = json.dumps(offered(harness.released(sys.argv[1])), indent=1)
    (folder / 'server.json.xz').write_bytes(lzma.compress(server.encode()))


if __name__ == '__main__':
    main()
