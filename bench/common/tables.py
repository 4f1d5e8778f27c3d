"""Reads the benchmarks' raw results, and prints their figures as Markdown tables."""
import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any


def read_results(path: str | Path) -> list[Any]:
    """Returns the entries of a file that has one JSON value on each line."""
    return [json.loads(line) for line in Path(path).read_text(encoding='utf-8').splitlines()]


def print_row(*cells: object) -> None:
    """Prints a row at once, because the next one may take minutes to measure."""
    print(f'| {" | ".join(map(str, cells))} |', flush=True)


def print_header(*titles: str, right_aligned: int = 0) -> None:
    """Begins a table, whose last `right_aligned` columns are aligned to the right."""
    print_row(*titles)
    print_row(*['---'] * (len(titles) - right_aligned), *['---:'] * right_aligned)


def print_table(rows: Iterable[Sequence[str]]) -> None:
    """Prints a whole table and an empty line. The first row has the titles."""
    titles, *body = rows
    print_header(*titles)
    for row in body:
        print_row(*row)
    print()
