#!/usr/bin/env python3
"""Tests PBFT against each Byzantine strategy on many seeds, and prints a table of the results.

  tools/testing/adversaries.py [--seeds N] [--first SEED] [--jobs N] [--build DIR] [--only NAME,...]

A seed determines the network, disk and clock faults, and which replicas are Byzantine: one of four or, in every fourth
seed, two of seven with the same strategy. Every step checks agreement, validity, and progress after the faults have
stopped (tests/consensus/pbft/).

The last rows run whole nodes in the simulator, with the lock, queue and key checkers enabled. In every second seed, one
node forges operations and sends conflicting messages to different nodes.

The exit code is 1 if a seed failed. Each failed process is printed with its failed seeds, its exit status and its command.
"""
import argparse
import concurrent.futures
import os
import re
import shlex
import signal
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# The Byzantine strategies, in the order of enum lie (tests/consensus/pbft/pbft_net.h).
LIES = ['silence', 'silence towards one', 'two batches for one place', 'votes for whatever is asked', 'forged certificates', 'certificates held back',
        'new views with parts that do not fit',
        'another state signed', 'another state handed out', 'bytes changed', 'old messages again', 'times that are not now',
        'everything late', 'two requests with one number', 'claims to be far ahead',
        'votes with invalid signatures', 'forged requests of other nodes']
WORKS = ['locks', 'queues', 'cache', 'transactions']
PORTION = 250  # seeds per process


def run(command: list[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, errors='replace', check=False)


def describe_failure(done: subprocess.CompletedProcess[str]) -> str:
    """Returns the lines of a failed portion that name its failed seeds, followed by its exit status and its command."""
    output = done.stdout + done.stderr
    lines = re.findall(r'^(?:seed|SEED) .*$', output, re.M) or output.strip().splitlines()[-1:]
    lines += [line for line in re.findall(r'^replay: .*$', output, re.M) if line not in lines]
    code = done.returncode
    status = f'exit status {code}' if code > 0 else f'killed by signal {-code} ({signal.strsignal(-code)})'
    return '\n'.join([*lines, f'{status}: {shlex.join(done.args)}'])


def portions(build: str, name: str, seeds: range) -> list[list[str]]:
    """Returns the commands that together run these seeds for one row of the table."""
    parts = [seeds[start:start + PORTION] for start in range(0, len(seeds), PORTION)]
    if name in LIES:
        program = os.path.join(build, 'tests/consensus/pbft/test_pbft_random')
        return [[program, str(part[0]), str(len(part)), str(1 << LIES.index(name))] for part in parts]
    program = os.path.join(build, 'sim/synaxis-sim')
    work = name.split()[-1]
    return [[program, '--consensus', 'pbft', '--work', work, '--lite', '--quiet', '--seeds', f'{part[0]}..{part[-1]}'] for part in parts]


def main() -> int:
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument('--seeds', type=int, default=10000)
    options.add_argument('--first', type=int, default=1)
    options.add_argument('--jobs', type=int, default=os.cpu_count() or 1)
    options.add_argument('--build', default=os.path.join(ROOT, 'build'))
    options.add_argument('--only', default='')
    chosen = options.parse_args()
    rows = [name for name in LIES + [f'forged operations on {work}' for work in WORKS] if not chosen.only or name in chosen.only.split(',')]
    seeds = range(chosen.first, chosen.first + chosen.seeds)
    failed = 0
    print(f'| what the liars do | seeds | failed |\n| {"-" * 50} | ----- | ------ |', flush=True)
    with concurrent.futures.ThreadPoolExecutor(chosen.jobs) as pool:
        for name in rows:
            bad = [done for done in pool.map(run, portions(chosen.build, name, seeds)) if done.returncode != 0]
            failed += len(bad)
            print(f'| {name:50} | {chosen.seeds:5} | {len(bad):6} |', flush=True)
            for done in bad:
                print(describe_failure(done), file=sys.stderr)
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
