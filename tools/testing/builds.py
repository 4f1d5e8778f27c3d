"""The Meson builds that tests run on: how to configure and compile them, and which unit tests they contain."""
import json
import os
import re
from dataclasses import dataclass
from typing import Any

from results import Failure, Result
from shell import ROOT, Shell, query

TEST_OPTIONS = ('-Dtests=enabled',)
BUILD_ERRORS_MAX = 8
NINJA_PROGRESS = re.compile(r'\[(\d+)/\d+\] ')


@dataclass(frozen=True)
class UnitTest:
    """A test() of a meson.build file. The first suite is its subject."""
    name: str
    suites: tuple[str, ...]
    command: tuple[str, ...]


@dataclass(frozen=True)
class Build:
    """A build folder and the options it is created with."""
    folder: str
    options: tuple[str, ...]

    def introspect(self, what: str) -> Any:
        return json.loads(query(['meson', 'introspect', self.folder, what]))

    def configure(self, shell: Shell) -> Result:
        """Creates the folder or brings it up to date. An existing folder keeps its compiler flags, so that nothing is compiled twice."""
        command = ['meson', 'setup', self.folder, *self.options, *TEST_OPTIONS]
        if os.path.exists(os.path.join(ROOT, self.folder, 'build.ninja')):
            current = {f"-D{option['name']}={str(option['value']).lower()}" for option in self.introspect('--buildoptions')}
            up_to_date = ['ninja', '-C', self.folder, 'build.ninja']
            command = up_to_date if current.issuperset(TEST_OPTIONS) else ['meson', 'setup', '--reconfigure', self.folder, *TEST_OPTIONS]
        code, output = shell.run(command)
        return Result(failures=[Failure(f'configure {self.folder}', output, ' '.join(command))] if code else [])

    def compile(self, shell: Shell, targets: list[str]) -> Result:
        """Builds these Ninja targets, and reports each one that does not compile or link."""
        code, output = shell.run(['ninja', '-C', self.folder, '-k', str(BUILD_ERRORS_MAX), *targets], show=is_milestone)
        if code == 0:
            return Result(passed=1)
        errors = re.findall(r'^FAILED: (?:\[code=\d+\] )?(\S+).*\n.*\n((?:(?!\[\d+/\d+\] |ninja: |FAILED: ).*\n)*)', output, re.M)
        failures = [Failure(f'build {target}', text, f'ninja -C {self.folder} {target}') for target, text in errors]
        return Result(failures=failures or [Failure(f'build {self.folder}', output, f'ninja -C {self.folder}')])

    def unit_tests(self) -> list[UnitTest]:
        return [UnitTest(test['name'], tuple(suite.split(':')[-1] for suite in test['suite']), tuple(test['cmd'])) for test in self.introspect('--tests')]

    def target_of(self, test: UnitTest) -> str:
        return os.path.relpath(os.path.realpath(test.command[0]), os.path.realpath(os.path.join(ROOT, self.folder)))


def is_milestone(line: str) -> bool:
    """Selects every hundredth line of Ninja's progress."""
    progress = NINJA_PROGRESS.match(line)
    return progress is not None and int(progress[1]) % 100 == 0


# These are the options of ./run. CI creates the folder beforehand, with the options of the shipped program and -Werror (.ci/run).
RELEASE = Build('build', ('-Doptimization=1',))
# CI makes this build, so it has little optimisation and only the debug information for stack traces. Any finding ends the program.
ASAN = Build('build-asan', ('-Doptimization=1', '-Ddebug=false', '-Dc_args=-g1 -fno-sanitize-recover=all', '-Db_sanitize=address,undefined',
                            '-Db_lundef=false', '-Dwerror=true'))
TSAN = Build('build-tsan', ('--buildtype=debugoptimized', '-Db_sanitize=thread', '-Db_lundef=false', '-Dwerror=true'))
