"""Reads and replaces the marked blocks of the manual, each of which holds the output of one command."""
import pathlib
import re
import sys
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
Table = list[list[str]]  # The first row has the titles.


class Block(NamedTuple):
    page: str
    source: str  # This is the command that the markers name.
    rows: str = ''  # This is BENCH_ROWS, if the block has only some of the command's rows.

    def split(self) -> tuple[str, str, str]:
        """Returns the page's text up to the block, the block, and the rest. It exits if a marker is missing."""
        source = re.escape(self.source)
        found = re.fullmatch(f'(.*<!-- begin: output of {source} -->\n)(.*)(<!-- end: output of {source} -->.*)',
                             (ROOT / self.page).read_text('utf-8'), re.S)
        if not found:
            sys.exit(f'publish: {self.page} has no markers for the output of {self.source}')
        return found[1], found[2], found[3]

    def read(self) -> str:
        return self.split()[1]

    def write(self, text: str) -> None:
        before, _, after = self.split()
        (ROOT / self.page).write_text(before + text.strip('\n') + '\n' + after, 'utf-8')

    def tables(self) -> list[Table]:
        found = [text.splitlines() for text in re.findall(r'(?:^\|.*\n)+', self.read(), re.M)]
        return [[[cell.strip() for cell in line.split('|')[1:-1]] for line in (titles, *body)] for titles, _, *body in found]


PERFORMANCE, INTERNALS = 'docs/performance.md', 'docs/internals/benchmarks.md'
BENCHMARKS = {
    'libraries': Block(PERFORMANCE, 'bench/speed/speed.sh --profile libraries'),
    'copies': Block(PERFORMANCE, 'bench/speed/speed.sh --profile copies'),
    'cloud': Block(PERFORMANCE, 'bench/speed/speed.sh --profile cloud'),
    'cpu': Block(PERFORMANCE, 'bench/speed/speed.sh --profile cpu'),
    'local': Block(PERFORMANCE, 'bench/speed/speed.sh'),
    'copy-writes': Block(INTERNALS, 'bench/speed/speed.sh --profile copy-writes'),
    'copy-failover': Block(INTERNALS, 'bench/copies/failover.py'),
    'lost-jobs': Block(INTERNALS, 'bench/faults/lost_jobs.sh', rows='gateway|synaxis|redis|tight'),
    'release': Block(INTERNALS, 'bench/commands/counts.sh --release'),
}
