"""Describes the interfaces of the client libraries, and finds the changes that would break a program written for a release."""
import dataclasses
import inspect
import json
import pathlib
import re
import subprocess

from support import node_library

# --- Python

POSITIONAL = ('POSITIONAL_ONLY', 'POSITIONAL_OR_KEYWORD', 'VAR_POSITIONAL')


def describe_function(function):
    signature, parameters = inspect.signature(function), {}
    for position, (name, parameter) in enumerate(signature.parameters.items()):
        kind = parameter.kind.name
        if name != 'self' and not name.startswith('_'):
            parameters[name] = {'position': position if kind in POSITIONAL else None, 'is_variadic': kind.startswith('VAR_'),
                                'is_keyword': 'KEYWORD' in kind, 'default': None if parameter.default is parameter.empty else repr(parameter.default)}
    return {'kind': 'coroutine' if inspect.iscoroutinefunction(function) else 'function', 'parameters': parameters}


def describe_members(cls):
    """Describes the methods and attributes of a class. Applications construct only exceptions and data classes."""
    is_data = dataclasses.is_dataclass(cls)
    special = {'__enter__', '__exit__', '__aenter__', '__aexit__', *(['__init__'] if is_data or issubclass(cls, Exception) else [])}
    members = {field.name: None for field in dataclasses.fields(cls)} if is_data else {}
    for base in reversed(cls.__mro__):
        if base.__module__.startswith('synaxis'):
            members.update(dict.fromkeys(re.findall(r'self\.(\w+)(?:: [^=\n]+)? = ', inspect.getsource(base))), **vars(base))
    return {name: describe_function(value) if inspect.isfunction(value) else {'kind': 'attribute'}
            for name, value in members.items() if name in special or not name.startswith('_')}


def public_values(package):
    yield from ((name, getattr(package, name)) for name in (*package.__all__, '__version__'))
    for prefix in ('asyncio', 'testing'):
        if module := getattr(package, prefix, None):
            yield from ((f'{prefix}.{name}', getattr(module, name)) for name in module.__all__)


def describe_package(package):
    """Maps each public name of the Python library, such as `Client.lock`, to its description."""
    described = {}
    for name, value in public_values(package):
        if inspect.isclass(value):
            described[name] = {'kind': 'class', 'bases': [base.__name__ for base in value.__mro__[1:]]}
            described.update({f'{name}.{member}': description for member, description in describe_members(value).items()})
        else:
            described[name] = describe_function(value) if inspect.isfunction(value) else {'kind': 'attribute'}
    return described


def broken_parameters(old, new):
    """Returns the names of the parameters because of which a valid call would fail or change its meaning."""
    def is_kept(was, now):
        return now is not None and all(value is None or value is False or now[trait] == value for trait, value in was.items())
    return ([name for name, was in old.items() if not is_kept(was, new.get(name))]
            + [name for name, now in new.items() if name not in old and now['default'] is None and not now['is_variadic']])


def python_breaks(old, new):
    """Compares two results of describe_package(), and returns a sentence for each incompatible change."""
    breaks = []
    for name, was in old.items():
        now = new.get(name, {})
        if now.get('kind') != was['kind']:
            breaks.append(f"the {was['kind']} {name} is gone")
            continue
        breaks += [f'{name} no longer derives from {base}' for base in was.get('bases', []) if base not in now['bases']]
        breaks += [f'{name} has changed its parameter {one}' for one in broken_parameters(was.get('parameters', {}), now.get('parameters', {}))]
    return breaks


# --- Node.js

def describe_declarations(*paths):
    """Returns the interface that each of these TypeScript declaration files exports, in the form of node_interface.mjs."""
    command = ['node', pathlib.Path(__file__).with_name('node_interface.mjs'), f'{node_library.build()}/node_modules', *paths]
    return [json.loads(line) for line in subprocess.check_output(command).splitlines()]


def with_subtypes(types):
    """Returns the names of the types, and of the built-in types that they include."""
    return {*types, *(('Uint8Array', 'Buffer') if 'ArrayBufferView' in types else ())}


def node_breaks(old, new):
    """Returns a sentence for each incompatible change. An input may accept more types, and an output may have fewer."""
    breaks = [f'{place} is gone' for place in old if place not in new]
    for place, now in new.items():
        outer, _, name = place.rpartition('/')
        if place in old:
            narrow, wide = (old[place], now) if now['is_input'] else (now, old[place])
            if not set(narrow['types']) <= with_subtypes(wide['types']):
                breaks.append(f"{place} has changed from {old[place]['types']} to {now['types']}")
        elif now['is_input'] and outer in old and not new[outer].get('is_sealed') and name.isalnum() and 'undefined' not in now['types']:
            breaks.append(f'{place} is new and required')
    return breaks


# --- C

def layout_assertions(name, body):
    """Yields the conditions under which a structure has its released layout. New fields may only replace `reserved`."""
    old, new = f'struct released_{name}', f'struct {name}'
    yield f'sizeof({old}) == sizeof({new}) && _Alignof({old}) == _Alignof({new})'
    for field in re.findall(r'(\w+)(?:\[\d+\])?[,;]', re.sub(r'\(\*(\w+)\)\([^)]*\)', r'\1', body)):
        if field != 'reserved':
            yield f'offsetof({old}, {field}) == offsetof({new}, {field})'
            yield f'__builtin_types_compatible_p(typeof(&(({old} *)0)->{field}), typeof(&(({new} *)0)->{field}))'


def c_breaks(old_header, new_header):
    """Returns the compiler's errors for each constant, layout or declaration of a released header that the new one has changed.

    The compiler lays out both sets of structures, so the result holds for the processor that runs the test.
    """
    old = re.sub(r'(?s)/\*.*?\*/', '', old_header)
    lines = [new_header]
    conditions = [f'{name} == {value}' for name, value in re.findall(r'(SYNAXIS_\w+) (?:= )?(\w+)', old)]
    for name, body in re.findall(r'(?s)struct (\w+) \{(.*?)\};', old):
        lines.append(f'struct released_{name} {{{body}}};')
        conditions += layout_assertions(name, body)
    for declaration, name in re.findall(r'(?m)^(\w[^;{(\n]*\b(synaxis_\w+)\([^;]*;)', old):
        lines.append(declaration.replace(f'{name}(', f'released_{name}('))
        conditions.append(f'__builtin_types_compatible_p(typeof(released_{name}), typeof({name}))')
    lines += [f'_Static_assert({condition}, "{condition}");' for condition in conditions]
    done = subprocess.run(['cc', '-std=gnu17', '-fsyntax-only', '-x', 'c', '-'], input='\n'.join(lines), capture_output=True, text=True, check=False)
    return done.stderr if done.returncode else ''
