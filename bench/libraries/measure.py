"""Measures one row of the libraries profile on running servers, and stores its rounds in the raw results.

A client program takes the arguments LIBRARY TASK PORTS NAME CONCURRENCY. LIBRARY is "synaxis" or "redis", and NAME is
that of its lock, queue or keys.

- With the task "work", it runs jobs. After the last job of a run, it prints the sum of the jobs' numbers.
- With any other task, it reads lines of CALLERS COUNT SECONDS STAGGER. The callers start STAGGER seconds apart, and
  repeat the operation until COUNT have begun or SECONDS have passed. When the first of them stops, the program prints
  how many operations are complete, how many of them followed another caller's, and how many callers have completed
  one. When the last has stopped, it prints the first number again.
"""
import argparse
import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from asyncio.subprocess import PIPE, Process
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
PROGRAMS = {
    'python': [sys.executable, str(HERE / 'blocking_client.py')],
    'asyncio': [sys.executable, str(HERE / 'asyncio_client.py')],
    'node': ['node', str(HERE / 'node_client.mjs')],
}
CALLERS = {'lock-free': 1, 'lock-contended': 50, 'jobs-1': 1, 'jobs-50': 50, 'cache-set': 50, 'cache-hit': 1}
# In these rows, the Redis library also runs on Synaxis.
DRIVER_ROWS = ('cache-set-python', 'cache-set-asyncio', 'cache-set-node', 'cache-hit-node', 'jobs-1-node', 'jobs-50-node')
UNLIMITED = 10**9
WARM_UP_S = 1.5
# Contenders start over one polling interval of redis-py's lock, so that they do not all poll at the same moment.
STAGGER_S = 0.1 / CALLERS['lock-contended']


def machine_ticks() -> list[int]:
    """Returns the clock ticks that the hypervisor has stolen from all processors, and their total ticks."""
    ticks = [int(word) for word in Path('/proc/stat').read_text(encoding='ascii').split()[1:9]]
    return [ticks[7], sum(ticks)]


def members_of(groups: list[int]) -> list[int]:
    """Returns the processes of these process groups."""
    members = []
    for pid in map(int, filter(str.isdigit, os.listdir('/proc'))):
        with contextlib.suppress(ProcessLookupError):
            if os.getpgid(pid) in groups:
                members.append(pid)
    return members


def cpu_seconds(pids: list[int]) -> float:
    """Returns the CPU time of the processes, including that of the threads that have ended."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)  # This is the clock of clock_getcpuclockid(3).


class Application:
    """The client processes of one row on one system: the callers and, for jobs, a worker."""

    def __init__(self, system: str, library: str, ports: str, args: argparse.Namespace) -> None:
        self.system, self.library, self.ports, self.args = system, library, ports, args
        self.callers = CALLERS[args.load]
        self.has_jobs = args.load.startswith('jobs')
        self.processes: list[Process] = []
        self.rate = 0.0

    async def start(self) -> None:
        args = self.args
        # Celery has no interface for asyncio.
        is_celery = self.has_jobs and self.library == 'redis' and args.language != 'node'
        program = PROGRAMS['python' if is_celery else args.language]
        name = f'{args.load}-{args.language}-{self.system.split()[0]}'
        python_path = os.pathsep.join([str(args.clients / 'python'), *filter(None, [os.environ.get('PYTHONPATH')])])
        environment = {**os.environ, 'PYTHONPATH': python_path, 'BENCH_CLIENTS': str(args.clients)}
        for task in ['publish', 'work'] if self.has_jobs else [args.load]:
            self.processes.append(await asyncio.create_subprocess_exec(
                *program, self.library, task, self.ports, name, str(self.callers),
                stdin=PIPE, stdout=PIPE, env=environment, preexec_fn=os.setpgrp))

    async def stop(self) -> None:
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()

    async def read_number(self, process: Process) -> int:
        assert process.stdout
        try:
            return int(await asyncio.wait_for(process.stdout.readline(), 60 + 10 * self.args.seconds))
        except (ValueError, asyncio.TimeoutError):
            raise RuntimeError(f'a client of {self.system} has ended or does not finish') from None

    async def run(self, callers: int, count: int = UNLIMITED, seconds: float = UNLIMITED) -> dict[str, float]:
        """Runs the load once, and returns its figures."""
        caller, pids = self.processes[0], members_of([process.pid for process in self.processes])
        assert caller.stdin
        began, cpu_before = time.monotonic(), cpu_seconds(pids)
        caller.stdin.write(f'{callers} {count} {seconds} {STAGGER_S if self.args.load == "lock-contended" else 0}\n'.encode())
        completed, changes, served = [await self.read_number(caller) for _ in range(3)]
        if self.has_jobs:
            if await self.read_number(self.processes[1]) != count * (count + 1) // 2:
                raise RuntimeError(f'not every job ran exactly once on {self.system}')
            completed = count
        elapsed, cpu = time.monotonic() - began, cpu_seconds(pids) - cpu_before
        await self.read_number(caller)
        self.rate = completed / elapsed
        return {'messages': completed, 'messages_per_s': self.rate, 'client_cpu_us_per_message': cpu * 1e6 / completed,
                'changes_per_s': changes / elapsed, 'callers_served': served}

    async def run_for(self, seconds: float) -> dict[str, float]:
        """Runs the load for that long. Publishers can outrun a worker, so jobs get a count that fits the last rate."""
        if self.has_jobs:
            return await self.run(self.callers, count=max(self.callers, round(self.rate * seconds)))
        return await self.run(self.callers, seconds=seconds)

    async def warm_up(self) -> None:
        await self.run(1, count=1)
        if self.args.language == 'node' and self.args.load == 'lock-free':
            await self.run(50, count=10_000, seconds=3)  # One caller would need a minute until V8 has optimised the code.
        end = time.monotonic() + WARM_UP_S * (3 if self.args.language == 'node' else 1)
        while time.monotonic() < end:
            await self.run_for(WARM_UP_S / 2)

    async def find_job_rate(self) -> None:
        """Repeats a round until the rate stops growing, so that the measured rounds have enough jobs.

        A short run underestimates the rate, because a BullMQ worker reaches its concurrency one job at a time.
        """
        previous = 0.0
        while self.rate > 1.2 * previous:
            previous = self.rate
            await self.run_for(self.args.seconds)


async def measure(args: argparse.Namespace) -> list[Any]:
    """Returns an entry for each round of each system."""
    systems = [('Synaxis', 'synaxis', args.direct), (args.redis_name, 'redis', args.redis), ('gateway', 'synaxis', args.gateway),
               ('everysec', 'redis', args.everysec)]
    if args.driver and f'{args.load}-{args.language}' in DRIVER_ROWS:
        systems += [('driver', 'redis', args.driver), ('driver-gateway', 'redis', args.gateway)]
    applications = [Application(system, library, ports, args) for system, library, ports in systems if ports]
    entries = []
    task = asyncio.current_task()
    assert task
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    async with contextlib.AsyncExitStack() as cleanup:
        for application in applications:
            cleanup.push_async_callback(application.stop)
            await application.start()
        await asyncio.gather(*(application.warm_up() for application in applications))
        for application in applications:
            if application.has_jobs:
                await application.find_job_rate()
        for _ in range(args.rounds):
            for application in applications:
                ticks = machine_ticks()
                result = await application.run_for(args.seconds)
                entries.append({'system': application.system, 'load': f'{args.load}-{args.language}', 'seconds': args.seconds,
                                'ticks': [ticks, machine_ticks()], 'result': result})
    return entries


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--rounds', required=True, type=int)
    parser.add_argument('--seconds', required=True, type=int)
    parser.add_argument('--clients', required=True, type=Path, help='the folder that has the libraries')
    for path in 'direct', 'gateway', 'redis', 'everysec', 'driver':
        parser.add_argument(f'--{path}', metavar='PORTS', help='measure this path, at these ports on loopback')
    parser.add_argument('--redis-name', default='Redis')
    parser.add_argument('load', choices=CALLERS)
    parser.add_argument('language', choices=PROGRAMS)
    parser.add_argument('results', type=Path, help='the raw results, in which earlier rounds of this row are replaced')
    args = parser.parse_args()
    try:
        entries = asyncio.run(measure(args))
    except (RuntimeError, asyncio.CancelledError) as error:
        sys.exit(f'bench: {str(error) or "interrupted"}')
    earlier = map(json.loads, args.results.read_text(encoding='utf-8').splitlines())
    kept = [entry for entry in earlier if entry['load'] != f'{args.load}-{args.language}']
    args.results.write_text(''.join(f'{json.dumps(entry)}\n' for entry in kept + entries), encoding='utf-8')


if __name__ == '__main__':
    main()
