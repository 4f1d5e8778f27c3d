"""Makes the floating-point instructions of Lua's object files give the results of x86-64. metered_lua.py calls it.

On arm64, each instruction whose result may differ is replaced by a branch to a stub. The stub executes the original,
and unless the result is certain to be equal, passes it to x86_result() (src/lua/x86_results.h) for correction.

The build fails if an object file has a floating-point instruction that is not listed here.
"""
import re
import struct
import sys
from collections.abc import Callable
from dataclasses import dataclass

Run = Callable[..., str]

# The values are those of enum x86_operation.
ARITHMETIC, ROUNDING, MULTIPLY_ADD, MULTIPLY_SUBTRACT, TO_INT32, TO_INT64, TO_UINT64 = range(7)
# The instructions to correct, by their mnemonic and the kinds of their registers.
CORRECTED = {
    'fadd ddd': ARITHMETIC, 'fsub ddd': ARITHMETIC, 'fmul ddd': ARITHMETIC, 'fdiv ddd': ARITHMETIC, 'fsqrt dd': ARITHMETIC,
    'frintm dd': ROUNDING, 'frintp dd': ROUNDING, 'fmadd dddd': MULTIPLY_ADD, 'fmsub dddd': MULTIPLY_SUBTRACT,
    'fcvtzs wd': TO_INT32, 'fcvtzs xd': TO_INT64, 'fcvtzu xd': TO_UINT64,
}
# These copy, compare or change the sign, and so have the same result on both processors.
EQUAL = {'fmov', 'fcsel', 'fcmp', 'fcmpe', 'fccmp', 'fccmpe', 'fabs', 'fneg'}
FUSED_ON_X86 = re.compile(r'vfn?m(add|sub)')

# A stub's stack frame holds struct x86_instruction in its first 32 bytes, and then x0 and x30. It keeps the flags.
STUB = '''
x86_stub_{address}:
    stp {first}, {second}, [sp, #-48]!
    str {third}, [sp, #16]
    stp x0, x30, [sp, #32]
    {original}
    str {result}, [sp, #24]
    {skip_if_equal}
    mov x0, #{operation}
    bl correct_result
1:  ldp x0, x30, [sp, #32]
    ldr {result}, [sp, #24]
    add sp, sp, #48
x86_return_{address}:
    udf #0
'''
SKIP_IF_FINITE = 'ldr x0, [sp, #24]; ubfx x0, x0, #52, #11; eor x0, x0, #0x7ff; cbnz x0, 1f'
SKIP_IF_SMALL = 'ldr x0, [sp]; lsr x0, x0, #52; sub x0, x0, #(1023 + 31); tbnz x0, #63, 1f'  # from +0 to below 2^31
SKIP_IF_EQUAL = {ARITHMETIC: SKIP_IF_FINITE, ROUNDING: SKIP_IF_FINITE, MULTIPLY_ADD: '', MULTIPLY_SUBTRACT: '',
                 TO_INT32: SKIP_IF_SMALL, TO_INT64: SKIP_IF_SMALL, TO_UINT64: SKIP_IF_SMALL}


@dataclass(frozen=True)
class Instruction:
    section: str
    function: str
    address: int
    mnemonic: str
    operands: tuple[str, ...]

    def __str__(self) -> str:
        return f'{self.mnemonic} {", ".join(self.operands)}'

    def operation(self) -> int | None:
        return CORRECTED.get(f'{self.mnemonic} {"".join(operand[0] for operand in self.operands)}')


def disassemble(listing: str) -> list[Instruction]:
    """Parses the output of objdump."""
    instructions, section, function = [], '', ''
    for line in listing.splitlines():
        if match := re.match(r'Disassembly of section (\S+):', line):
            section = match[1]
        elif match := re.match(r'[0-9a-f]+ <([^.>]+).*>:', line):
            function = match[1]
        elif match := re.match(r' *([0-9a-f]+):\s+(\S+)\s*(.*)', line):
            instructions.append(Instruction(section, function, int(match[1], 16), match[2], tuple(match[3].split(', '))))
    return instructions


def stub(instruction: Instruction, operation: int) -> str:
    result, *sources = instruction.operands
    first, second, third = (sources * 3)[:3]
    return STUB.format(address=instruction.address, original=instruction, operation=operation, result=result,
                       first=first, second=second, third=third, skip_if_equal=SKIP_IF_EQUAL[operation])


def correct_result() -> str:
    """Returns the routine with which stubs call x86_result(). It keeps every register but x0, and the flags."""
    pairs = [f'q{n}, q{n + 1}' for n in range(0, 32, 2)] + [f'x{n}, x{n + 1}' for n in range(1, 19, 2)]
    sizes = [32 if pair[0] == 'q' else 16 for pair in pairs]
    return '\n'.join([
        'correct_result:', *(f'stp {pair}, [sp, #-{size}]!' for pair, size in zip(pairs, sizes, strict=True)),
        'mrs x1, nzcv', 'stp x1, x30, [sp, #-16]!', f'add x1, sp, #{sum(sizes) + 16}', 'bl x86_result',
        'ldp x1, x30, [sp], #16', 'msr nzcv, x1',
        *reversed([f'ldp {pair}, [sp], #{size}' for pair, size in zip(pairs, sizes, strict=True)]), 'ret', ''])


def add_stubs(run: Run, member: str, stubs: dict[int, str]) -> None:
    """Appends the stubs to the member's code, and connects each with the instruction at its address."""
    with open(f'{member}.s', 'w', encoding='ascii') as source:
        source.write('.text\n' + ''.join(stubs.values()) + correct_result() + '.section .note.GNU-stack, "", %progbits\n')
    run('as', '-o', f'{member}.stubs', f'{member}.s')
    run('ld', '-r', '-o', f'{member}.joined', member, f'{member}.stubs')
    labels = {name: int(address, 16) for address, name in re.findall(r'^(\w+) t (x86_\w+)$', run('nm', f'{member}.joined'), re.M)}
    [code_offset] = re.findall(r'^ *\d+ \.text +\w+ +\w+ +\w+ +(\w+)', run('objdump', '-h', f'{member}.joined'), re.M)
    with open(f'{member}.joined', 'rb') as joined:
        contents = bytearray(joined.read())
    for address in stubs:
        for origin, target in ((address, labels[f'x86_stub_{address}']), (labels[f'x86_return_{address}'], address + 4)):
            branch = 0x14000000 | (target - origin) // 4 & 0x3ffffff
            struct.pack_into('<I', contents, int(code_offset, 16) + origin, branch)
    with open(member, 'wb') as output:
        output.write(contents)


def give_x86_results(run: Run, member: str) -> None:
    """Rewrites an object file for arm64, and only checks one for x86-64. `run` runs a tool of the target's binutils."""
    listing = run('objdump', '--disassemble', '--no-show-raw-insn', member)
    is_arm64 = 'elf64-littleaarch64' in listing
    stubs = {}
    for instruction in disassemble(listing):
        may_differ = instruction.mnemonic[0] == 'f' and instruction.mnemonic not in EQUAL if is_arm64 else FUSED_ON_X86.match(instruction.mnemonic)
        if not may_differ:
            continue
        operation = instruction.operation()
        if operation is None or instruction.section != '.text':
            sys.exit(f"x86_results.py: {instruction.function} of this Lua has the instruction '{instruction}', whose result may differ "
                     "from that of other nodes: build with Debian's Lua, or correct it (CORRECTED) or list it as harmless (EQUAL)")
        stubs[instruction.address] = stub(instruction, operation)
    if stubs:
        add_stubs(run, member, stubs)
