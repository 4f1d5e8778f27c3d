"""Merges Lua's static libraries into one and renames symbols in it, so that the work of scripts can be metered.

Usage: metered_lua.py OUTPUT.a INPUT.a...

Calls to C library functions that can be slow, or whose results can differ between machines, are redirected to
metered_<name> (src/lua/metered_libc.c). The Lua core functions in CORE are renamed to core_<name> in the
object file that defines them. The rest of Lua therefore calls the wrappers of metered_core.h, which have the original
names, count the work, and call core_<name>.

The build fails if the merged library still calls a function that is not listed here. x86_results.py then deals
with the instructions whose results depend on the processor.
"""
import os
import subprocess
import sys
import tempfile

from x86_results import give_x86_results

LIBC = ('memcmp', 'memcpy', 'strcoll', 'strtod', 'strtoul', '__sprintf_chk', '__snprintf_chk', 'malloc', 'realloc', 'free',
        'pow', 'exp', 'log', 'log10', 'sin', 'cos', 'tan', 'asin', 'acos', 'atan', 'atan2', 'sinh', 'cosh', 'tanh',
        'floor', 'ceil', 'modf', 'sqrt', 'frexp', 'ldexp', 'fmod',
        '__ctype_b_loc', '__ctype_tolower_loc', '__ctype_toupper_loc', 'localeconv', 'strncasecmp')
# The headers of newer C libraries redirect calls to these names.
ALIASES = {'__isoc23_strtoul': 'strtoul'}
# These may remain calls of the C library, also in their fortified form __NAME_chk. They copy, compare or search bytes
# or jump, so they have one possible result.
PLAIN = {'memchr', 'memcpy', 'memmove', 'memset', 'stpcpy', 'strcat', 'strchr', 'strcmp', 'strcpy', 'strcspn', 'strlen',
         'strncat', 'strncmp', 'strncpy', 'strpbrk', 'strstr', 'setjmp', 'longjmp', 'stack_chk_fail', 'stack_chk_guard',
         'GLOBAL_OFFSET_TABLE'}
# No script reaches these: they belong to functions that the engine removes or replaces, and to fatal errors.
UNREACHED = {'abort', 'assert_fail', 'errno_location', 'exit', 'fclose', 'feof', 'ferror', 'fopen', 'fprintf', 'fputc',
             'fputs', 'fread', 'freopen', 'fwrite', 'getc', 'putc', 'rand', 'srand', 'stderr', 'stdin', 'stdout',
             'strerror', 'ungetc', 'vfprintf', 'vsnprintf'}
CORE = ('luaH_get', 'luaH_getnum', 'luaH_getstr', 'luaH_set', 'luaH_setnum', 'luaH_setstr', 'luaH_next', 'luaH_getn', 'luaS_newlstr',
        'luaD_precall', 'luaD_throw', 'luaD_poscall', 'luaL_addlstring', 'luaL_prepbuffer', 'lua_pcall', 'lua_resume', 'lua_tointeger', 'lua_checkstack',
        'lua_setmetatable', 'luaL_addvalue', 'luaL_pushresult', 'luaC_step', 'luaD_call', 'luaK_concat', 'luaK_infix')
# cjson scans every string that it fetches, so its calls to these functions are metered too.
JSON = ('lua_tolstring', 'luaL_checklstring')
# The libraries that give access to files, processes and clocks are not linked at all.
LEFT_OUT = ('liolib.o', 'loslib.o', 'loadlib.o', 'ldblib.o', 'linit.o')


def run(tool: str, *arguments: str, cwd: str | None = None) -> str:
    """Runs a tool of binutils. The variable of the same name, such as OBJCOPY, names that of the target."""
    words = [os.environ.get(tool.upper(), tool), *arguments]
    return subprocess.run(words, cwd=cwd, check=True, capture_output=True, text=True).stdout


def defined(members: list[str]) -> dict[str, set[str]]:
    """Returns the external symbols that each object file defines."""
    names: dict[str, set[str]] = {member: set() for member in members}
    for line in run('nm', '--defined-only', '--extern-only', '--print-file-name', *members).splitlines():
        member, symbol = line.rsplit(':', 1)
        names[member].add(symbol.split()[-1])
    return names


def unknown_calls(members: list[str]) -> set[str]:
    """Returns the symbols that the members need from outside and that are not known to be equal on all machines."""
    own = set(CORE).union(*defined(members).values())
    needed = {line.split()[-1] for line in run('nm', '--undefined-only', '--print-file-name', *members).splitlines()}
    return {name for name in needed - own
            if not name.startswith('metered_') and name.strip('_').removesuffix('_chk') not in PLAIN | UNREACHED}


def main() -> None:
    output, archives = os.path.abspath(sys.argv[1]), sys.argv[2:]
    members: list[str] = []
    with tempfile.TemporaryDirectory() as scratch:
        for number, archive in enumerate(archives):
            folder = os.path.join(scratch, str(number))
            os.mkdir(folder)
            run('ar', 'x', os.path.abspath(archive), cwd=folder)
            members += [os.path.join(folder, name) for name in sorted(os.listdir(folder)) if name not in LEFT_OUT]
        found: set[str] = set()
        for member, names in defined(members).items():
            own = names & set(CORE)
            found |= own
            renames = [f'--redefine-sym={name}=metered_{name.strip("_")}' for name in LIBC] + [f'--redefine-sym={name}=core_{name}' for name in own]
            if os.path.basename(member) == 'lua_cjson.o':
                renames += [f'--redefine-sym={name}=metered_{name}' for name in JSON]
            for alias, name in ALIASES.items():
                run('objcopy', f'--redefine-sym={alias}={name}', member)
            run('objcopy', *renames, member)
        if unknown := unknown_calls(members):
            sys.exit(f'metered_lua.py: this Lua calls {", ".join(sorted(unknown))}, whose results may differ between '
                     'machines: replace each (LIBC), or list it as harmless (PLAIN, UNREACHED)')
        for member in members:
            give_x86_results(run, member)
        if found != set(CORE):
            sys.exit(f'metered_lua.py: this Lua has no {", ".join(sorted(set(CORE) - found))}')
        if os.path.exists(output):
            os.remove(output)
        run('ar', 'rcsD', output, *members)


if __name__ == '__main__':
    main()
