#!/usr/bin/env python3
"""Keeps code for cluster versions below the floor out of everything that serves. check_structure.py runs this rule:
  version  a file outside frozen code and STORED_DATA tests for a version that every serving cluster has reached, or a
           client library provides for an older cluster; a file in STORED_DATA has no such test any more

Usage: tools/lint/structure_versions.py --next      prints what the next release, whose floor is one higher, can delete
"""
import argparse
import os
import re
from collections.abc import Collection, Iterator, Mapping

from structure_layers import LEGACY, NODES, Report
from structure_names import strip_comments
from structure_replicated import is_frozen

THIS_FILE = 'tools/lint/structure_versions.py'
FEATURES = NODES + 'replicated/cluster_features.h'
LIBRARIES = ('clients/', 'src/client/')

# These files apply old entries, read old snapshots, backups or archives, or write what PBFT replicas compare.
STORED_DATA = frozenset({
    'sim/check_agreement.c',
    'src/io/offline/restore_shards.c',
    'src/nodes/base_node/clocks/group_clock.c',
    'src/nodes/base_node/fault_model.c',
    'src/nodes/base_node/membership/cluster_meta.c',
    'src/nodes/base_node/membership/processors.c',
    'src/nodes/base_node/membership/redundancy.c',
    'src/nodes/base_node/membership/version_floor.c',
    'src/nodes/base_node/membership/version_reports.c',
    'src/nodes/base_node/recovery/switch.c',
    'src/nodes/base_node/rejoin.c',
    'src/nodes/base_node/replica/apply.c',
    'src/nodes/base_node/replica/divergence.c',
    'src/nodes/base_node/replica/level_machine.c',
    'src/nodes/base_node/replica/recorded_levels.c',
    'src/nodes/base_node/snapshots.c',
    'src/nodes/base_node/state_transfer/checkpoint.c',
    'src/nodes/base_node/state_transfer/checkpoint_snapshot.c',
    'src/nodes/base_node/state_transfer/state_transfer_recv.c',
    'src/nodes/cache_node/cache_service.c',
    'src/nodes/keyspace/engine_service.c',
    'src/nodes/queue_node/group_queue.c',
    'src/nodes/queue_node/queue_machine.c',
    'src/utils/version_limits.h',
})

DEFINITION = re.compile(r'\b([A-Z][A-Z0-9_]*) = (\d+)\b')
# The version in a command's row follows its release. It decides what the scripts in old entries may call.
ROW_VERSION = re.compile(r'"\d+\.\d+\.\d+",\s*$')
FEATURE = re.compile(r'\b(?:FEATURE_\w+|CLUSTER_VERSION_FIRST)\b')
VERSION = r'(?:cluster_?[vV]ersion\w*|version_max|newest_version|env(?:\.|->)version)\b(?:\((?:[^()]|\([^()]*\))*\))?'
OPERATOR = r'\s*(?<![<>-])(?:[<>]=?|[=!]==?)(?![<>])\s*'
NUMBER = r'\b(\d+|[A-Z][A-Z0-9_]*)[uU]?\b'
COMPARISON = re.compile(rf'{VERSION}{OPERATOR}{NUMBER}|{NUMBER}{OPERATOR}[\w.>-]*{VERSION}')
# A library learns the version only from refusals, so its fallbacks name it, in a constant or in a comment.
FALLBACK = re.compile(r'(?:\b(before|below) )?\b(?:\w*VERSION_|[Cc]luster version )(\d+)\w*')

Finding = tuple[str, int, str]


def read_constants(texts: Mapping[str, str]) -> dict[str, int]:
    """Returns the constants that cluster_features.h and the other C sources define as a number."""
    sources = [text for path, text in texts.items() if path.startswith(('src/', 'sim/')) and path.endswith(('.c', '.h'))]
    return {name: int(value) for text in [*sources, texts[FEATURES]] for name, value in DEFINITION.findall(text)}


def find_in_code(code: str, constants: Mapping[str, int], floor: int) -> Iterator[re.Match[str]]:
    """Yields the tests of versions up to `floor`. The number 0 is no version: it means that none is known yet."""
    for match in FEATURE.finditer(code):
        if 0 < constants.get(match[0], 0) <= floor and not ROW_VERSION.search(code, max(match.start() - 60, 0), match.start()):
            yield match
    for match in COMPARISON.finditer(code):
        number = match[1] or match[2]
        is_reported = FEATURE.fullmatch(number) or number == 'CLUSTER_VERSION_NEWEST'
        if not is_reported and 0 < (int(number) if number.isdigit() else constants.get(number, 0)) <= floor:
            yield match


def find(texts: Mapping[str, str], floor_offset: int = 0) -> list[Finding]:
    """Returns each file, line and text that is obsolete at today's floor plus the offset, except in frozen code."""
    constants = read_constants(texts)
    floor = constants['CLUSTER_VERSION_NEWEST'] - 1 + floor_offset
    findings = []
    for path, text in texts.items():
        is_code = path.startswith(('src/', 'sim/', 'clients/')) and path.endswith(('.c', '.h', '.py', '.ts'))
        if not is_code or is_frozen(path) or path.startswith(LEGACY):
            continue
        matches = list(find_in_code(strip_comments(text), constants, floor))
        if path.startswith(LIBRARIES):
            matches += [match for match in FALLBACK.finditer(text) if int(match[2]) - bool(match[1]) < floor]
        findings += [(path, match.string.count('\n', 0, match.start()) + 1, ' '.join(match[0].split())) for match in matches]
    return sorted(findings)


def check(texts: Mapping[str, str], report: Report, stored_data: Collection[str] = STORED_DATA) -> None:
    """Runs the rule on the contents of the tree's files."""
    if FEATURES not in texts:
        return
    findings = find(texts)
    for path, line, text in findings:
        if path not in stored_data:
            report(path, line, 'version', f'{text}: no cluster below CLUSTER_VERSION_FLOOR serves, so delete this, unless it '
                   f'reads stored data and belongs in frozen code or in a file that {THIS_FILE} lists')
    for path in sorted(set(stored_data) - {path for path, _, _ in findings}):
        report(THIS_FILE, 1, 'version', f'{path} tests no old version any more: remove it from STORED_DATA')


def find_next(texts: Mapping[str, str], stored_data: Collection[str] = STORED_DATA) -> list[Finding]:
    """Returns what becomes a finding when the floor rises by one."""
    today = set(find(texts))
    return [finding for finding in find(texts, 1) if finding not in today and finding[0] not in stored_data]


def main() -> None:
    from check_structure import list_files, read_text  # That module imports this one.
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument('--next', action='store_true', required=True)
    options.parse_args()
    root = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    names = [name for name in list_files(root) if name.startswith(('src/', 'sim/', 'clients/'))]
    for path, line, text in find_next({name: read_text(root, name) for name in names}):
        print(f'{path}:{line}: {text}')


if __name__ == '__main__':
    main()
