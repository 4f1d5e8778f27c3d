"""The table of guarantees in docs/internals/verification.md covers docs/promises.md, and CI runs the tests that it names."""
import re
import sys
from pathlib import Path

import catalogue
from harness import ROOT

sys.path.append(str(Path(ROOT, 'tools/testing')))
import steps  # noqa: E402 The path must be set first.
import tiers  # noqa: E402


def read(path: str | Path) -> str:
    return Path(ROOT, path).read_text('utf-8')


def table_rows(text: str) -> list[tuple[str, str]]:
    """Returns the cells of a text's only table, which has two columns, without its heading."""
    return re.findall(r'^\| (.*) \| (.*) \|$', text, re.M)[2:]


def guarantees() -> list[str]:
    """Returns the failures in the table of promises.md and its bold sentences, without links and line breaks."""
    text = re.sub(r'\[([^]]*)\]\([^)]*\)', r'\1', read('docs/promises.md').split('## What is not guaranteed')[0])
    return [failure for failure, _ in table_rows(text)] + [' '.join(bold.split()) for bold in re.findall(r'\*\*(.*?)\*\*', text, re.S)]


def rows() -> list[tuple[str, str]]:
    return table_rows(read('docs/internals/verification.md').split('\n## Guarantees\n')[1].split('\n## ')[0])


def steps_of_ci() -> list[steps.Step]:
    calls = re.findall(r'^\./test(.*)', read('.ci/run'), re.M)
    return [step for options in calls for tier in re.findall(r'--(\w+)', options) or ['default'] for step in tiers.TIERS[tier]]


def process_tests(ci: list[steps.Step]) -> set[str]:
    options = {step.options for step in ci if isinstance(step, steps.Processes)}
    return {name for name, test in catalogue.find_tests().items() if f'--tier {test.traits.tier}' in options}


def is_unit_test(name: str, ci: list[steps.Step]) -> bool:
    folder, program, function = re.split(r'[/.]', name)
    return (any(step.selects(f'{folder}/{program}') for step in ci if isinstance(step, steps.Unit) and step.build == tiers.RELEASE)
            and f"'{program}'" in read(f'tests/{folder}/meson.build')
            and f'static void {function}(void **' in read(f'tests/{folder}/test_{program}.c'))


def test_each_guarantee_has_one_row() -> None:
    quotes, promised = [quote for quote, _ in rows()], guarantees()
    for guarantee in promised:
        assert sum(guarantee.startswith(quote) for quote in quotes) == 1, f'one row must quote the first words of "{guarantee}"'
    for quote in quotes:
        assert sum(guarantee.startswith(quote) for guarantee in promised) == 1, f'one guarantee must begin with "{quote}"'


def test_ci_runs_the_tests_of_each_row() -> None:
    ci = steps_of_ci()
    processes, simulations = process_tests(ci), {step.name for step in ci if isinstance(step, steps.Simulator)}
    checks = {label for path in Path(ROOT, 'sim').rglob('*.c') for label in re.findall(r'"([A-Z][\w-]+)[: ]', read(path))}

    def is_in_ci(name: str) -> bool:
        step, _, check = name.partition(':')
        if step in simulations:
            return not check or check in checks
        return is_unit_test(name, ci) if '/' in name else name in processes

    for quote, cell in rows():
        for name in cell.split(', '):
            assert is_in_ci(name.strip('`')), f'{name}, the test of "{quote}", does not exist or is not run by CI'
