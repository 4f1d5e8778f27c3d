"""The image, the tarballs, the Debian package and the benchmarks compile and link the program as CI does.

Each test runs the line with which a recipe configures its build, and compares the resulting commands with those of CI.
"""
import functools
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile

from harness import ROOT, Skip
from traits import traits

TRAITS = traits(tier='extended')

# These arguments do not affect the program's code. With -ffat-lto-objects, the objects also have code for the tests.
HARMLESS = re.compile(r'-Werror|-Wl,--fatal-warnings|-g|-ffile-prefix-map=.*|-ffat-lto-objects')
LTO = re.compile(r'-f(no-)?lto.*')
FLAG_VARIABLES = ('CC', 'CFLAGS', 'CPPFLAGS', 'LDFLAGS')


def read(name):
    return pathlib.Path(ROOT, name).read_text('utf-8')


def run(folder, *command):
    env = {name: value for name, value in os.environ.items() if name not in FLAG_VARIABLES}
    done = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@functools.cache
def options_after(script):
    """Runs a shell script that configures one build in a copy of the checkout. Returns the compiler's options by output file."""
    with tempfile.TemporaryDirectory() as folder:
        for name in os.listdir(ROOT):
            if name == 'debian':  # debhelper writes into this folder.
                shutil.copytree(f'{ROOT}/{name}', f'{folder}/{name}')
            elif not name.startswith(('build', 'obj-', '.')):
                os.symlink(f'{ROOT}/{name}', f'{folder}/{name}')
        run(folder, 'bash', '-ec', script)
        [ninja_file] = pathlib.Path(folder).glob('*/build.ninja')
        commands = run(ninja_file.parent, 'ninja', '-t', 'commands', 'synaxis').splitlines()
        # A recipe may also build other programs, which cannot be linked without -flto unless the objects have ordinary code.
        rules = ninja_file.read_text('utf-8')
        assert '-ffat-lto-objects' in rules or not re.search('LINK_ARGS = .*-fno-lto', rules)
    found = {}
    # The names of the objects that are compiled from Debian's sources, such as llhttp, depend on the sysroot.
    for words in (shlex.split(line) for line in commands if re.match(r'(\S*ccache )?\S*cc ', line) and not re.search(r' -c \S*/usr/(src|share)/', line)):
        found[words[words.index('-o') + 1]] = [word for word in words if re.match('-(?![IL]|isystem|Wl,-rpath)', word) and not HARMLESS.fullmatch(word)]
    # When GCC links, -flto cancels an earlier -fno-lto.
    link = found['synaxis']
    assert [word for word in link if LTO.fullmatch(word)][-2:] == ['-flto', '-flto=auto'], link
    return {**found, 'synaxis': [word for word in link if not LTO.fullmatch(word)]}


def line_of(name, pattern):
    """Returns the only match of a pattern in a file whose continued lines have been joined."""
    [line] = re.findall(pattern, read(name).replace('\\\n', ' '))
    return line


def options_of_ci():
    return options_after('verb=setup; ' + line_of('.ci/run', r'(?m)^meson .*'))


def check_is_as_in_ci(options):
    expected = options_of_ci()
    assert options.keys() == expected.keys(), options.keys() ^ expected.keys()
    for output, words in options.items():
        assert words == expected[output], f'{output}:\n  {shlex.join(words)}\nbut in CI:\n  {shlex.join(expected[output])}'


def check_the_code_of_ci():
    objects = {output: words for output, words in options_of_ci().items() if output != 'synaxis'}
    assert len(objects) > 1000
    for output, words in objects.items():
        assert {'-O3', '-flto=auto', '-fno-strict-aliasing'} <= set(words) and '-fstrict-aliasing' not in words, (output, words)


def check_the_image():
    check_is_as_in_ci(options_after(line_of('Dockerfile', r'RUN (meson setup [^&]*?) +&&')))
    assert not re.search('|'.join(FLAG_VARIABLES[1:]), read('Dockerfile'))


def check_the_benchmarks():
    words = line_of('bench/common/measured.py', r"\['meson', 'setup', BUILD.name, (.*?)\]")
    check_is_as_in_ci(options_after('meson setup build ' + re.sub("[',]", '', words)))


def check_the_tarballs():
    """This machine's root stands in for the sysroot. The tarballs differ only in being linked statically."""
    writer = line_of('tools/sysroot.sh', r'(?ms)^write_cross_file\(\) \{$.*?^\}$')
    setup = line_of('tools/archive.sh', r'quietly (meson setup .*)')
    options = options_after(f'arch=$(uname -m) work=. checkout=. sysroot=$PWD/sysroot\n{writer}\nmkdir sysroot\nln -s /usr /lib /lib64 sysroot\n'
                            f'ln -s /usr/bin/env sysroot/run\nwrite_cross_file >sysroot/cross.ini\n{setup}')
    assert '-static' in options['synaxis']
    static = re.compile(r'--sysroot=.*|-B.*|-static|-DSYN_STATIC')
    linking = re.compile(r'-l.*|-pthread')
    options = {output: [word for word in words if not static.fullmatch(word)] for output, words in options.items()}
    linked, expected = ([word for word in words if not linking.fullmatch(word)] for words in (options['synaxis'], options_of_ci()['synaxis']))
    assert linked == expected, (linked, expected)
    check_is_as_in_ci({**options, 'synaxis': options_of_ci()['synaxis']})


def check_the_package():
    if not shutil.which('dh_auto_configure'):
        raise Skip('debhelper is not installed: tools/setup.sh debhelper')
    assert not re.search(r'dh_auto_build|meson configure', read('debian/rules')), 'the package changes its build after configuring it'
    check_is_as_in_ci(options_after('dpkg-buildpackage --no-check-builddeps --rules-target=override_dh_auto_configure'))


def test_everything_that_we_ship_has_the_options_of_ci():
    for check in (check_the_code_of_ci, check_the_image, check_the_benchmarks, check_the_tarballs, check_the_package):
        check()
