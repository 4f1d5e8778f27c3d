"""Checks the boundary around the code that every replica runs. check_structure.py runs this rule:
  replicated  a frozen file includes a header of the node, even indirectly, or names one of the node's structures;
              a function that executes a command lies outside the frozen folders; a report to the node returns a value

docs/internals/architecture.md, "Replicated code", describes the boundary.
"""
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from structure_layers import FROZEN_FILES, LEGACY, NODES, Include, Report

# The other headers of src/nodes that frozen files may include. Their own includes must follow the same rule.
OPEN_HEADERS = (NODES + 'service_ids.h', NODES + 'queue_node/log/queue_log.h', LEGACY + 'replay/')
REPORTS = NODES + 'replicated/engine/exec_report.h'

NODE_STRUCTURE = re.compile(r'\bstruct (node|node_group|conn|doors)\b')
EXEC_FUNCTION = re.compile(r'^(?:static )?void (\w+)\(struct command_context \*\w+\)$', re.MULTILINE)
REPORT_WITH_VALUE = re.compile(r'^(?!void )\w.*\b(report_\w+)\(', re.MULTILINE)


def is_frozen(path: str) -> bool:
    """Returns True if the file is part of the replicated code."""
    return path.startswith(NODES) and re.fullmatch(FROZEN_FILES, path.removeprefix(NODES)) is not None


def find_node_header(header: str, included: Mapping[str, list[str]], seen: set[str]) -> str | None:
    """Returns a header of the node that `header` is or leads to. Frozen headers are not followed, because each is checked."""
    if header in seen or is_frozen(header) or not header.startswith(NODES):
        return None
    if not header.startswith(OPEN_HEADERS):
        return header
    seen.add(header)
    return next(filter(None, (find_node_header(other, included, seen) for other in included.get(header, ()))), None)


def find_lines(pattern: re.Pattern[str], code: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the first group of each match."""
    for match in pattern.finditer(code):
        yield code.count('\n', 0, match.start()) + 1, match.group(1)


def check(sources: Mapping[str, str], includes: Sequence[Include], report: Report) -> None:
    """Runs the rule. `sources` has the C files of src/nodes, without their comments and literals."""
    included = defaultdict(list)
    for source, _, header in includes:
        included[source].append(header)
    for source, line, header in includes:
        found = find_node_header(header, included, set()) if is_frozen(source) else None
        if found is not None:
            report(source, line, 'replicated', f'replicated code must not include {found}: use its environment (exec_env.h)')
    for path, code in sources.items():
        if is_frozen(path):
            for line, name in find_lines(NODE_STRUCTURE, code):
                report(path, line, 'replicated', f'replicated code must not use struct {name}: use its environment (exec_env.h)')
        else:
            for line, name in find_lines(EXEC_FUNCTION, code):
                report(path, line, 'replicated', f'{name} can run on replicas, so it belongs in {NODES}replicated/commands/')
    for line, name in find_lines(REPORT_WITH_VALUE, sources.get(REPORTS, '')):
        report(REPORTS, line, 'replicated', f'{name} must return void, because the answers of nodes would differ')
