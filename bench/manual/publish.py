#!/usr/bin/env python3
"""Runs a benchmark, replaces its marked block in the manual with the output, and updates the README's tables.

Without a benchmark, it only updates the README from the manual. Review the result with `git diff`.
"""
import argparse
import os
import subprocess
import sys

import blocks
import summary

# The options change only the length and the weight of a run, which its output states.
OPTIONS = ('--rounds', '--seconds', '--trials', '--faults', '--freezes', '--rate')


def refuse_partial_tables(name: str) -> None:
    """Exits if a variable would leave rows or columns out of the published tables, or add some."""
    allowed = {'BENCH_ROWS': name == 'libraries' and os.environ.get('BENCH_AMEND') == 'yes', 'BEFORE': name == 'release'}
    for variable in 'BENCH_ROWS', 'BENCH_PATHS', 'BENCH_KEYS', 'BENCH_NODE', 'BEFORE':
        if os.environ.get(variable) and not allowed.get(variable):
            sys.exit(f'publish: the manual has whole tables of the default loads, so unset {variable}')


def publish(name: str, options: list[str]) -> None:
    refuse_partial_tables(name)
    block = blocks.BENCHMARKS[name]
    block.read()  # A missing marker is better found before the run.
    environment = {**os.environ, **({'BENCH_ROWS': block.rows} if block.rows else {})}
    run = subprocess.run([*block.source.split(), *options], cwd=blocks.ROOT, env=environment, stdout=subprocess.PIPE, encoding='utf-8', check=False)
    print(run.stdout, end='')
    if run.returncode != 0:
        sys.exit(f'publish: {block.source} failed, so {block.page} is unchanged')
    block.write(run.stdout)


def main() -> None:
    parser = argparse.ArgumentParser(prog='bench/manual/publish.py', description=__doc__)
    parser.add_argument('benchmark', nargs='?', choices=blocks.BENCHMARKS)
    for option in OPTIONS:
        parser.add_argument(option, type=int, metavar='N', help='is passed to the benchmark')
    args = parser.parse_args()
    if args.benchmark:
        given = {option: getattr(args, option[2:]) for option in OPTIONS}
        publish(args.benchmark, [word for option, value in given.items() if value is not None for word in (option, str(value))])
    for block, text in summary.tables().items():
        block.write(text)


if __name__ == '__main__':
    main()
