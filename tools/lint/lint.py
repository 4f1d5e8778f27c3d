#!/usr/bin/env python3
"""Runs the linters on the sources of this tree, except the files listed in tools/lint/lint_exempt.txt.

  clang-format  C, in the style of .clang-format; `clang-format -i FILE` fixes its findings
  clang-tidy    C, with the checks of .clang-tidy and the compiler flags of build/compile_commands.json
  cppcheck      C
  shellcheck    shell scripts, recognised by their extension or first line
  flake8        Python
  mypy          Python except tests; every function needs type annotations, and the Python library must pass --strict
  eslint, tsc   JavaScript (lint_js.mjs); all code except tests needs JSDoc types
                TypeScript, with typescript-eslint's typed rules and the nearest tsconfig.json
  gofmt, go vet Go in examples/; the other Go programs need libraries that are optional

eslint and tsc come from npm. If they are not installed, JavaScript is skipped with a notice. A run over the whole tree
skips the C files that were clean last time, unless they or their headers have changed. It lists them in
lint-clean.txt, in the folder $SYN_TEST_CACHE or else in build/.

Exit codes: 0 if clean, 1 if there are findings, 2 if an argument is wrong or a linter is missing.
"""
import argparse
import functools
import os
import pathlib
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from check_structure import list_files
from lint_cache import CleanFiles

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
PACKAGES = os.path.join(ROOT, '.run', 'tools', 'console')  # the npm packages
EXEMPT = 'tools/lint/lint_exempt.txt'
PYTHON_LIBRARY = 'clients/python/synaxis'
TOOLS = ('clang-format', 'clang-tidy', 'cppcheck', 'shellcheck', 'flake8', 'mypy', 'go', 'gofmt')
JOBS = len(os.sched_getaffinity(0))
BATCH = 8  # files per linter process; small batches keep all cores busy until the end
FINDING = re.compile(r'^(?P<file>[^\s:]+):(?P<line>\d+):(?:\d+:)? (?P<text>.*)')
# Matches a note that belongs to the previous finding. A note that ends with a check's name in brackets is a finding.
REMARK = re.compile(r'note:.*[^\]]$')
UNREADABLE = r'\[(clang-diagnostic-error|syntaxError)\]$'


def kind_of(root: str, name: str) -> str:
    """Returns 'c', 'shell', 'python', 'go' or 'javascript' (which includes TypeScript), or '' if no linter handles the file."""
    if name.endswith(('.c', '.h')):
        return 'c'
    if name.endswith('.py'):
        return 'python'
    if name.endswith(('.sh', '.bash')):
        return 'shell'
    if name.endswith(('.js', '.mjs', '.ts')):
        return 'javascript'
    if name.endswith('.go') and name.startswith('examples/'):
        return 'go'
    if '.' in os.path.basename(name):
        return ''
    with open(os.path.join(root, name), 'rb') as stream:
        first = stream.readline(80)
    return 'shell' if re.match(rb'#!.*\b(ba|da)?sh\b', first) else 'python' if re.match(rb'#!.*\bpython', first) else ''


def read_exempt(root: str) -> set[str]:
    """Returns the paths that no linter reads."""
    with open(os.path.join(root, EXEMPT), encoding='utf-8') as lines:
        return {line.strip() for line in lines if line.strip() and not line.startswith('#')}


def select(root: str, names: Iterable[str]) -> tuple[list[str], list[str]]:
    """Returns the files to lint, and a finding for each exempt path that does not exist."""
    exempt = read_exempt(root)
    missing = sorted(name for name in exempt if not os.path.exists(os.path.join(root, name)))
    findings = [f'{EXEMPT}:1: {name} does not exist; give its new path, or remove the line' for name in missing]
    return [name for name in names if name not in exempt and kind_of(root, name)], findings


def is_test(name: str) -> bool:
    return name.startswith('tests/') or re.search(r'(^|/)test_|_test\.', name) is not None


def clang_format(root: str, build: str, names: list[str]) -> list[str]:
    return ['clang-format', '--dry-run', '--Werror', '--ferror-limit=1', f'--style=file:{ROOT}/.clang-format', *names]


def clang_tidy(root: str, build: str, names: list[str]) -> list[str]:
    # -w disables compiler warnings, which the build reports. -p locates the compiler flags; a header gets those of the
    # most similar source file.
    return ['clang-tidy', '--quiet', f'--config-file={ROOT}/.clang-tidy', '-p', build, '--extra-arg=-w', *names]


@functools.cache
def cppcheck_suppressions() -> list[str]:
    """Returns the options that turn off what cppcheck 2.17 (Debian 13) reports wrongly and 2.10 (Debian 12) does not."""
    version = subprocess.run(['cppcheck', '--version'], check=True, capture_output=True, text=True).stdout
    if [int(part) for part in re.findall(r'\d+', version)[:2]] <= [2, 10]:
        return []
    checks = ('normalCheckLevelMaxBranches',  # This is a remark on the depth of the analysis, and not a finding.
              'uninitvar',  # It takes the buffer in slice_of(text, print(text)) for uninitialised. GCC has its own check.
              'nullPointerOutOfMemory:tests/*', 'ctunullpointer:tests/*')  # A test may crash if it runs out of memory.
    return [f'--suppress={check}' for check in checks]


def cppcheck(root: str, build: str, names: list[str]) -> list[str]:
    # cppcheck always treats SEEK_END as the macro of stdio.h, and fails on code that defines its own SEEK_END.
    return ['cppcheck', '--quiet', '--language=c', '--std=c11', '--enable=warning,performance,portability', '--inline-suppr',
            '-D_GNU_SOURCE', '-DCPPCHECK', '-USEEK_END', '-Isrc', '-Isim', '-Itests', '--template={file}:{line}: {message} [{id}]',
            *cppcheck_suppressions(), *names]


def shellcheck(root: str, build: str, names: list[str]) -> list[str]:
    return ['shellcheck', '--format=gcc', '--external-sources', *names]


def flake8(root: str, build: str, names: list[str]) -> list[str]:
    return ['flake8', '--isolated', '--max-line-length=160', *names]


def mypy(root: str, build: str, names: list[str]) -> list[str]:
    folder = os.path.dirname(names[0])
    # The library subclasses parts of redis-py that have no types. The examples are checked against the library's types.
    extra = {PYTHON_LIBRARY: ['--strict', '--allow-subclassing-any'], 'examples': [os.path.join(ROOT, PYTHON_LIBRARY)]}.get(folder, [])
    # Despite --ignore-missing-imports, Debian 12's mypy reports libraries whose stubs it knows of, such as redis-py.
    return ['mypy', '--no-error-summary', '--no-color-output', f'--cache-dir={build}/mypy', '--follow-imports=silent', '--ignore-missing-imports',
            '--disable-error-code=import',
            '--disallow-untyped-defs', '--disallow-any-generics', '--warn-return-any', '--warn-unused-ignores', '--strict-equality', *extra, *names]


def eslint(root: str, build: str, names: list[str]) -> list[str]:
    return ['node', os.path.join(ROOT, 'tools', 'lint', 'lint_js.mjs'), PACKAGES, *names]


def gofmt(root: str, build: str, names: list[str]) -> list[str]:
    # gofmt only lists the files that it would change, and exits with 0.
    return ['sh', '-c', 'gofmt -l "$@" | sed "s/$/:1: run gofmt -w on this file/"', 'gofmt', *names]


def go_vet(root: str, build: str, names: list[str]) -> list[str]:
    return ['env', 'GO111MODULE=off', 'GOPATH=/usr/share/gocode', 'CGO_ENABLED=0', 'go', 'vet', f'./{os.path.dirname(names[0])}']


def has_eslint() -> bool:
    return shutil.which('node') is not None and os.path.isdir(os.path.join(PACKAGES, 'node_modules', 'eslint'))


def run(root: str, words: list[str], names: list[str]) -> list[str]:
    """Runs one linter command and returns its findings in `names`.

    Findings in other files, such as exempt headers, are returned only if they are parse errors.
    """
    done = subprocess.run(words, cwd=root, check=False, capture_output=True, text=True, errors='replace')
    found = []
    for line in done.stdout.splitlines() + done.stderr.splitlines():
        match = FINDING.match(line)
        name = os.path.relpath(os.path.join(root, match['file']), root) if match else ''
        if match and (name in names or re.search(UNREADABLE, line)) and not REMARK.match(match['text']):
            found.append(f"{name}:{match['line']}: {match['text']} ({words[0]})")
    if done.returncode and not found:
        found.append(f'{words[0]} ended with {done.returncode}: {(done.stdout + done.stderr).strip()[-500:]}')
    return found


def batches(root: str, build: str, names: Iterable[str]) -> list[tuple[list[str], list[str]]]:
    """Returns the linter commands to run, each with the files that it checks."""
    kinds: dict[str, list[str]] = {'c': [], 'shell': [], 'python': [], 'javascript': [], 'go': []}
    for name in names:
        kinds.get(kind_of(root, name), []).append(name)
    out = []

    def add(tool: Callable[[str, str, list[str]], list[str]], some: list[str], size: int) -> None:
        for start in range(0, len(some), size):
            part = some[start:start + size]
            out.append((tool(root, build, part), part))
    add(clang_format, kinds['c'], len(kinds['c']) or 1)
    add(clang_tidy, kinds['c'], BATCH)
    add(cppcheck, kinds['c'], BATCH)
    add(shellcheck, kinds['shell'], BATCH)
    add(flake8, kinds['python'], len(kinds['python']) or 1)
    if has_eslint():
        add(eslint, kinds['javascript'], len(kinds['javascript']) or 1)
    add(gofmt, kinds['go'], BATCH)
    for folder in sorted({os.path.dirname(name) for name in kinds['go']}):
        add(go_vet, [name for name in kinds['go'] if os.path.dirname(name) == folder], len(kinds['go']))
    # mypy runs once per folder, because scripts import their siblings and two folders may use the same module name.
    typed = [name for name in kinds['python'] if not is_test(name)]
    for folder in sorted({os.path.dirname(name) for name in typed}):
        add(mypy, [name for name in typed if os.path.dirname(name) == folder], len(typed))
    return out


def lint(root: str, build: str, names: Iterable[str]) -> list[str]:
    """Lints the files in parallel, and returns the sorted findings in the form 'file:line: text'."""
    with ThreadPoolExecutor(JOBS) as pool:
        results = pool.map(lambda job: run(root, *job), batches(root, build, names))
        return sorted(set(line for found in results for line in found))


def c_settings() -> bytes:
    """Returns what else decides the findings in C files: this script, the linters' versions and settings, and the project's compiler flags."""
    files = [__file__, f'{ROOT}/.clang-format', f'{ROOT}/.clang-tidy', f'{ROOT}/meson.build']
    versions = [subprocess.run([tool, '--version'], check=True, capture_output=True).stdout for tool in ('clang-format', 'clang-tidy', 'cppcheck')]
    return b'\0'.join([*(pathlib.Path(name).read_bytes() for name in files), *versions])


def lint_changed(root: str, build: str, names: list[str], cache: CleanFiles) -> list[str]:
    """Lints the files that the cache does not know to be clean, and updates the cache."""
    findings = lint(root, build, [name for name in names if not cache.is_clean(name)])
    with_findings = {finding.split(':')[0] for finding in findings}
    # A linter that crashed, or could not read an exempt header, leaves it unknown which files are clean.
    if with_findings.issubset(names) and not any(re.search(UNREADABLE, finding.rsplit(' (', 1)[0]) for finding in findings):
        cache.store(name for name in names if name not in with_findings)
    return findings


def unchanged_c_files(root: str, commit: str) -> set[str]:
    """Returns the C files that are the same in the commit. It returns none if the commit is unknown, or had other checks."""
    try:
        known, changed = (set(subprocess.run(['git', *words], cwd=root, check=True, capture_output=True, text=True).stdout.splitlines())
                          for words in (['ls-tree', '-r', '--name-only', commit], ['diff', '--name-only', commit]))
        exempt = subprocess.run(['git', 'show', f'{commit}:{EXEMPT}'], cwd=root, check=True, capture_output=True, text=True).stdout.split()
    except (OSError, subprocess.CalledProcessError):
        return set()
    return set() if '.clang-tidy' in changed else {name for name in known - changed - set(exempt) if name.endswith(('.c', '.h'))}


def parse(arguments: list[str]) -> tuple[list[str], str]:
    """Returns the files named on the command line, relative to ROOT, and the commit of --since. Exits on --help or on a wrong argument."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('files', nargs='*', metavar='FILE', help='lint only these files, even if they are exempt')
    parser.add_argument('--since', default='', metavar='COMMIT', help='check only the format of the C files that are the same in this commit')
    options = parser.parse_args(arguments)
    for name in options.files:
        if os.path.isdir(name):
            parser.error(f'{name} is a directory; name the files in it')
        if not os.path.exists(name):
            parser.error(f'{name} does not exist')
    return [os.path.relpath(name, ROOT) for name in options.files], options.since


def main() -> int:
    files, since = parse(sys.argv[1:])
    missing = [tool for tool in TOOLS if not shutil.which(tool)]
    if missing:
        print(f"lint: {', '.join(missing)} missing: tools/setup.sh lint")
        return 2
    names, findings = (files, []) if files else select(ROOT, list_files(ROOT))
    if since and (unchanged := sorted(unchanged_c_files(ROOT, since).intersection(names))):
        findings += run(ROOT, clang_format(ROOT, '', unchanged), unchanged)
        names = [name for name in names if name not in unchanged]
    left = [] if has_eslint() else [name for name in names if kind_of(ROOT, name) == 'javascript']
    if left:
        print(f'lint: {len(left)} files of JavaScript are left out: tools/setup.sh lint could not fetch eslint')
    build = os.path.join(ROOT, 'build')
    if files:
        findings += lint(ROOT, build, names)
    else:
        sources = [name for name in list_files(ROOT) if kind_of(ROOT, name) == 'c']
        path = os.path.join(os.environ.get('SYN_TEST_CACHE') or build, 'lint-clean.txt')
        findings += lint_changed(ROOT, build, names, CleanFiles(ROOT, path, sources, c_settings()))
    print('\n'.join([*findings, f'lint: {len(names)} files, {len(findings)} findings']))
    return 1 if findings else 0


if __name__ == '__main__':
    sys.exit(main())
