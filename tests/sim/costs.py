#!/usr/bin/env python3
"""Checks that peer messages and flushes per operation stay flat as nodes and partitions grow, and prints the figures.

Usage: tests/sim/costs.py build/sim/synaxis-sim

The figures are counts in virtual time (docs/internals/simulator.md, "Costs"), so the machine's speed does not matter.
"""
import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from statistics import mean

Shape = tuple[int, int]  # nodes, partitions
Costs = dict[str, dict[str, float]]

# The first three have 100 partitions in each topic, and the last two have 6.
SMALL, MEDIUM, LARGE, SMALL_FEW, LARGE_FEW = SHAPES = (5, 1000), (15, 3000), (50, 10000), (5, 60), (50, 600)
OPERATIONS = ('set', 'lock', 'publish', 'consume')
FLUSH_RATIO = 1.2
# The load 'wait' is so short that periodic traffic shifts a single run by several messages, so figures are means.
SEEDS = (1, 2, 3)

# Each row has a shape, a larger one, the loads to compare, and the factor by which their messages and frames may grow.
# In a small cluster more requests arrive at their group's leader, and more messages share a frame.
# 'wait' includes one watch for each group of the consumer's partitions, which 'rewait' finds in place. Both are light
# loads, so keepalives and clock samples are a large part of them at 50 nodes.
COMPARISONS = [
    (SMALL, LARGE, (*OPERATIONS, 'rewait'), 1.35),
    (SMALL, LARGE, ('wait',), 1.7),
    (MEDIUM, LARGE, (*OPERATIONS, 'rewait'), 1.2),
    (MEDIUM, LARGE, ('wait',), 1.35),
    (SMALL_FEW, LARGE_FEW, OPERATIONS, 1.35),
    (SMALL_FEW, LARGE_FEW, ('wait', 'rewait'), 1.9),
    (LARGE_FEW, LARGE, (*OPERATIONS, 'idle'), 1.15),
]


def measure_once(simulator: str, shape: Shape, seed: int) -> Costs:
    command = [simulator, '--costs', '--nodes', str(shape[0]), '--partitions', str(shape[1]), '--seed', str(seed)]
    run = subprocess.run([*command, '--summary', 'json'], stdout=subprocess.PIPE, text=True, check=False)
    if run.returncode != 0:
        sys.exit(f"{run.stdout}{' '.join(command)} ended with exit code {run.returncode}")
    costs: Costs = json.loads(run.stdout)['costs']
    return costs


def measure(simulator: str, shape: Shape) -> Costs:
    with ThreadPoolExecutor() as pool:
        runs = list(pool.map(lambda seed: measure_once(simulator, shape, seed), SEEDS))
    return {load: {count: round(mean(run[load][count] for run in runs), 2) for count in counts}
            for load, counts in runs[0].items()}


def problems(costs: dict[Shape, Costs]) -> list[str]:
    found = []
    for before, after, loads, ratio in COMPARISONS:
        for load in loads:
            for count, limit in (('messages', ratio), ('frames', ratio), ('flushes', FLUSH_RATIO)):
                old, new = costs[before][load][count], costs[after][load][count]
                if new > old * limit or (new == 0 and load != 'idle'):
                    found.append(f'{load}: {old} {count} at {before}, but {new} at {after}')
    for shape in SHAPES:
        idle = costs[shape]['idle']
        if idle['flushes'] > 0.1 or idle['messages'] > 8 * (shape[0] - 1):
            found.append(f'an idle node at {shape} flushes, or sends a peer more than 8 messages a second: {idle}')
    return found


def main() -> int:
    costs = {shape: measure(sys.argv[1], shape) for shape in SHAPES}
    print('messages / frames / flushes per operation; for idle, per second of one node')
    print('nodes partitions', *(f'{load:>21}' for load in costs[SMALL]))
    for (nodes, partitions), loads in costs.items():
        cells = (f"{c['messages']:.1f} / {c['frames']:.1f} / {c['flushes']:.2f}" for c in loads.values())
        print(f'{nodes:5} {partitions:10}', *(f'{cell:>21}' for cell in cells))
    found = problems(costs)
    for problem in found:
        print(problem)
    return 1 if found else 0


if __name__ == '__main__':
    sys.exit(main())
