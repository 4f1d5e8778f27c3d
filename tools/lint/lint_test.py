#!/usr/bin/env python3
"""Tests that lint.py reports a planted fault for each linter, skips exempt files, and caches clean files."""
import json
import os
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import lint  # noqa: E402

CLEAN = {
    'src/utils/sum.h': '#ifndef SUM_H\n#define SUM_H\nint sum(int a, int b);\n#endif\n',
    'src/utils/sum.c': '#include "utils/sum.h"\nint sum(int a, int b)\n{\n    return a + b;\n}\n',
    'src/utils/seek.h': 'enum seek_to { SEEK_BEGIN, SEEK_END };\n',
    'src/utils/seek.c': '#include "utils/seek.h"\nint seek(void);\nint seek(void)\n{\n    return SEEK_END;\n}\n',
    'tools/add.py': '"""Adds."""\n\n\ndef add(a: int, b: int) -> int:\n    return a + b\n',
    'tests/process/test_add.py': 'def test_add():\n    assert 1 + 1 == 2\n',
    'tools/add.sh': '#!/bin/sh\necho "$(($1 + $2))"\n',
    'README.md': 'no linter reads this\n',
}
# Maps each faulty file to its text and to a pattern that its findings must match.
PLANTED = {
    'examples/spaces/main.go': ('package main\n\nfunc  main() {}\n', 'gofmt'),
    'examples/assign/main.go': ('package main\n\nfunc main() {\n\ta := 1\n\ta = a\n}\n', 'self-assignment'),
    'src/utils/loop.c': ('void f(int n);\nvoid f(int n)\n{\n    for (char i = 0; i < n; i++) {\n    }\n}\n', 'too-small-loop-variable'),
    'src/utils/names.h': ('#include "utils/sum.h"\nint f(int a);\nint f(int b);\n', 'inconsistent-declaration-parameter-name|redundant-declaration'),
    'src/utils/broken.h': ('extern missing_t m;\n', 'clang-diagnostic-error'),
    'tests/utils/leak.c': ('#include <stdlib.h>\nint f(void);\nint f(void)\n{\n    char *p = malloc(3);\n    return p != NULL;\n}\n', 'memleak'),
    'src/utils/ragged.h': ('int  f(int a);\n', 'clang-format-violations'),
    'tools/unquoted.sh': ('#!/bin/sh\nrm $1\n', 'SC2086'),
    'start': ('#!/usr/bin/env bash\nrm $1\n', 'SC2086'),
    'tests/process/test_unused.py': ('import os\n', 'F401'),
    'tools/untyped.py': ('def add(a, b):\n    return a + b\n', 'no-untyped-def'),
    'clients/python/synaxis/lax.py': ('from typing import cast\n\nONE = cast(int, len(""))\n', 'redundant-cast'),
    'examples/misuse.py': ('import synaxis\n\nsynaxis.connect(timeout="5s")\n', 'arg-type'),
    'tools/wrong.py': ('def add(a: int) -> str:\n    return a + 1\n', 'Incompatible return value'),
}


if lint.has_eslint():
    CLEAN['src/console/add.js'] = '/** @param {number} a @param {number} b */\nexport const add = (a, b) => a + b;\n'
    CLEAN['tests/console/add.mjs'] = 'export const add = (a, b) => a + b;\n'
    MARKUP = '/** @param {Element} a */\nexport const f = (a) => {\n  a.innerHTML = "";\n};\n'
    PLANTED['src/console/markup.js'] = (MARKUP, 'no-restricted-properties')
    PLANTED['src/console/untyped.js'] = ('export const f = (a) => a;\n', 'TS7006')
    PLANTED['tests/console/unused.mjs'] = ('const a = 1;\n', 'no-unused-vars')
    CLEAN['library/tsconfig.json'] = '{"compilerOptions": {"strict": true, "lib": ["ES2022"], "types": [], "skipLibCheck": true}}\n'
    CLEAN['library/add.ts'] = 'export const add = (a: number, b: number): number => a + b;\n'
    PLANTED['library/floating.ts'] = ('export function f(a: () => Promise<void>): void {\n  a();\n}\n', 'no-floating-promises')
    PLANTED['library/mistyped.ts'] = ('export const a: string = null;\n', 'TS2322')
    PLANTED['src/console/loose.d.ts'] = ('export type Anything = any;\n', 'no-explicit-any')


def plant(root, files):
    for name, text in files.items():
        path = os.path.join(root, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, 'w', encoding='utf-8') as stream:
            stream.write(text)


class Findings(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        with tempfile.TemporaryDirectory() as root:
            flags = [{'directory': root, 'file': 'src/utils/sum.c', 'command': 'cc -Isrc -c src/utils/sum.c'}]
            plant(root, {**CLEAN, **{name: text for name, (text, _) in PLANTED.items()}, 'build/compile_commands.json': json.dumps(flags)})
            cls.found = lint.lint(root, os.path.join(root, 'build'), [*CLEAN, *PLANTED])

    def test_clean_files_have_none(self):
        self.assertEqual([line for line in self.found if line.split(':')[0] not in PLANTED], [])


def planted_test(name, wanted):
    def test(self):
        mine = [line for line in self.found if line.startswith(f'{name}:')]
        self.assertTrue(mine)
        for line in mine:
            self.assertRegex(line, wanted)
    return test


for number, (planted, (_, says)) in enumerate(PLANTED.items(), 1):
    setattr(Findings, f'test_{number:02d}_{os.path.basename(planted)}', planted_test(planted, says))


class Exempt(unittest.TestCase):
    def select(self, files, exempt):
        with tempfile.TemporaryDirectory() as root:
            plant(root, {**dict.fromkeys(files, 'int a;\n'), lint.EXEMPT: '# A comment.\n' + exempt})
            return lint.select(root, files)

    def test_a_listed_file_is_skipped(self):
        self.assertEqual(self.select(['src/old.c', 'src/new.c'], 'src/old.c\n'), (['src/new.c'], []))

    def test_a_listed_file_that_moved_is_reported(self):
        names, findings = self.select(['src/moved.c'], 'src/old.c\n')
        self.assertEqual(names, ['src/moved.c'])
        self.assertEqual(len(findings), 1)
        self.assertIn('src/old.c does not exist', findings[0])


class CommandLine(unittest.TestCase):
    def run_lint(self, argument):
        command = [sys.executable, lint.__file__, argument]
        return subprocess.run(command, cwd=lint.ROOT, capture_output=True, text=True, check=False)

    def test_help_prints_the_usage(self):
        done = self.run_lint('--help')
        self.assertEqual((done.returncode, done.stderr), (0, ''))
        self.assertIn('usage: lint.py [-h] [--since COMMIT] [FILE', done.stdout)

    def test_a_path_that_is_not_a_file_is_an_error(self):
        for name, reason in (('absent', 'does not exist'), ('absent.c', 'does not exist'), ('tools', 'is a directory')):
            done = self.run_lint(name)
            self.assertEqual(done.returncode, 2)
            self.assertIn(f'error: {name} {reason}', done.stderr)


class Cache(unittest.TestCase):
    SOURCES = {'src/a.c': '#include "utils/a.h"\n', 'src/utils/a.h': '#include "../deep.h"\n', 'src/deep.h': '', 'src/b.c': ''}

    def linted_again(self, findings=(), edit=None, settings=b''):
        """Returns the files that a second run lints, after a first run with these findings and an edit."""
        def run(settings):
            lint.lint_changed(root, root, list(self.SOURCES), lint.CleanFiles(root, f'{root}/clean.txt', self.SOURCES, settings))
        with tempfile.TemporaryDirectory() as root, mock.patch.object(lint, 'lint', return_value=list(findings)) as linters:
            plant(root, self.SOURCES)
            run(b'')
            plant(root, edit or {})
            run(settings)
            return linters.call_args.args[2]

    def test_unchanged_files_are_skipped(self):
        self.assertEqual(self.linted_again(), [])

    def test_a_changed_header_affects_all_that_include_it(self):
        self.assertEqual(self.linted_again(edit={'src/deep.h': 'int a;\n'}), ['src/a.c', 'src/utils/a.h', 'src/deep.h'])

    def test_a_file_with_findings_is_linted_again(self):
        self.assertEqual(self.linted_again(['src/b.c:1: leak [memleak] (cppcheck)']), ['src/b.c'])

    def test_nothing_is_remembered_when_a_linter_could_not_finish(self):
        for finding in ('cppcheck ended with 139: ', 'src/deep.h:1: unknown type [clang-diagnostic-error] (clang-tidy)'):
            self.assertEqual(self.linted_again([finding]), list(self.SOURCES))

    def test_other_settings_affect_all_files(self):
        self.assertEqual(self.linted_again(settings=b'another version'), list(self.SOURCES))


class Since(unittest.TestCase):
    def test_only_c_files_that_were_linted_in_the_commit_are_omitted(self):
        with tempfile.TemporaryDirectory() as root:
            def shell(script):
                subprocess.run(['sh', '-ec', script], cwd=root, check=True, capture_output=True)
            shell(f'git init; mkdir -p tools/lint; echo exempt.c >{lint.EXEMPT}; touch same.c same.py edited.h exempt.c .clang-tidy; git add .;'
                  'git -c user.name=test -c user.email=test@example.org commit -m release; echo >edited.h; touch new.c')
            self.assertEqual(lint.unchanged_c_files(root, 'HEAD'), {'same.c'})
            self.assertEqual(lint.unchanged_c_files(root, 'unknown'), set())
            shell('echo >.clang-tidy')
            self.assertEqual(lint.unchanged_c_files(root, 'HEAD'), set())


if __name__ == '__main__':
    unittest.main()
