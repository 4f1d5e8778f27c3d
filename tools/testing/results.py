"""What a test step reports, and how ./test prints it."""
import re
from dataclasses import dataclass, field

# CI shows only the end of the output, so the summary quotes a few lines of the first few failures.
QUOTED_FAILURES = 8
QUOTED_CAUSES = 3
QUOTED_LAST_LINES = 6
QUOTED_COLUMNS = 240
CAUSE = re.compile(r'error|ERROR|FAILED|[Aa]ssert|SUMMARY')
CMOCKA_PROGRESS = re.compile(r'\[( RUN      |       OK |==========|  PASSED  )\]')


@dataclass(frozen=True)
class Failure:
    """One failed test, its output, and the shell command that runs only this test again."""
    name: str
    output: str
    rerun: str


@dataclass(frozen=True)
class Outcome:
    """One test that has ended. `passed` is the number of its cases, or 0 if it failed or was skipped."""
    test: str
    passed: int
    seconds: float
    cpu_seconds: float


@dataclass
class Result:
    """The outcome of one step. `skipped` holds the reason for each part that cannot run on this machine."""
    passed: int = 0
    failures: list[Failure] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Finished:
    """A step that has run, with the time it took."""
    name: str
    result: Result
    seconds: float
    cpu_seconds: float


def excerpt(output: str) -> list[str]:
    """Returns the first lines of the output that look like the cause of a failure, followed by its last lines."""
    lines = [line for line in output.splitlines() if line.strip() and not CMOCKA_PROGRESS.match(line)]
    causes = [line for line in lines[:-QUOTED_LAST_LINES] if CAUSE.search(line)]
    return [line[:QUOTED_COLUMNS] for line in causes[:QUOTED_CAUSES] + lines[-QUOTED_LAST_LINES:]]


def describe(failure: Failure, lines: list[str]) -> list[str]:
    return [f'failed: {failure.name}', *(f'    {line}' for line in lines), f'    rerun: {failure.rerun}']


def step_report(step: Finished) -> str:
    """Returns what is printed when a step ends: the whole output of each failure, and the counts."""
    lines = [line for failure in step.result.failures for line in describe(failure, failure.output.strip('\n').splitlines())]
    lines.append(f'== {step.name}: {step.result.passed} passed, {len(step.result.failures)} failed in {step.seconds:.0f} s, CPU {step.cpu_seconds:.0f} s')
    return '\n'.join(lines)


def summary(steps: list[Finished], seconds: float, remarks: list[str]) -> str:
    """Returns what is printed at the end: each step's time, the remarks, the failures in short, and the line 'N passed, N failed'."""
    lines = ['', f'{"step":34} {"passed":>7} {"failed":>7} {"seconds":>8} {"CPU":>6}']
    for step in steps:
        lines.append(f'{step.name:34} {step.result.passed:7} {len(step.result.failures):7} {step.seconds:8.0f} {step.cpu_seconds:6.0f}')
    lines.append(f'{"total (some steps overlap)":50} {seconds:8.0f} {sum(step.cpu_seconds for step in steps):6.0f}')
    lines += remarks
    lines += [f'skipped: {reason}' for step in steps for reason in step.result.skipped]
    failures = [failure for step in steps for failure in step.result.failures]
    for failure in failures[QUOTED_FAILURES:]:
        lines += describe(failure, [])
    for failure in failures[:QUOTED_FAILURES]:
        lines += describe(failure, excerpt(failure.output))
    lines.append(f'{sum(step.result.passed for step in steps)} passed, {len(failures)} failed')
    return '\n'.join(lines)
