"""Turns the example of a command into a call that asks for as much memory as the server accepts.

Nothing here knows a particular command. A change is derived from the example and the command's syntax, and is kept if
the server still executes the call.
"""
import dataclasses
import random
import re
from collections.abc import Callable, Iterator

from resp import encode

KIB, MIB = 1 << 10, 1 << 20
SIZES = (4 * MIB, 1000 * KIB, 60 * KIB, 4 * KIB, 120)
COUNTS = (10_000, 1000, 60)
NUMBERS = (100_000_000, 4_000_000, 10_000, 1000, 30)
NUMBER_MARK = '.####'  # A repetition's number replaces this.
# These options make a call wait, or do nothing.
UNWANTED_OPTIONS = {'BLOCK', 'WAIT', 'FOREVER', 'NX', 'XX', 'JUSTID', 'FENCE', 'SINCE'}


@dataclasses.dataclass(frozen=True)
class Word:
    text: str
    size: int = 0  # The text is padded to this size.
    is_numbered: bool = False  # Each repetition of the call has another value.

    def value(self) -> str:
        return (self.text + NUMBER_MARK * self.is_numbered).ljust(self.size, 'x')


Words = list[Word]


def arguments(words: Words) -> list[str]:
    return [word.value() for word in words]


def repetitions(words: Words, count: int, max_bytes: int) -> list[bytes]:
    """Encodes the call `count` times, or as often as fits into `max_bytes`."""
    call = encode(*arguments(words))
    return [call.replace(NUMBER_MARK.encode(), b'.%04d' % i) for i in range(min(count, max(max_bytes // len(call), 1)))]


def wire_bytes(words: Words) -> int:
    return sum(max(len(word.text), word.size) + 8 for word in words)


def describe(words: Words) -> str:
    shown = [word.text[:20] + '.N' * word.is_numbered + (f'({word.size} bytes)' if word.size else '') for word in words]
    return ' '.join(shown if len(shown) < 16 else [*shown[:7], f'({len(shown) - 14} more)', *shown[-7:]])


def is_number(word: Word) -> bool:
    return re.fullmatch(r'-?\d+', word.text) is not None


def replaced(words: Words, at: int, *new: Word) -> Words:
    return [*words[:at], *new, *words[at + 1:]]


def with_option(words: Words, option: list[str]) -> Iterator[Words]:
    for value in '1000', '1':
        added = [Word(option[0]), *(Word(value) for _ in option[1:])]
        for at in range(len(words), 0, -1):
            yield [*words[:at], *added, *words[at:]]


def with_number(words: Words, at: int, is_negative: bool) -> Iterator[Words]:
    for number in NUMBERS:
        yield replaced(words, at, Word(str(-number if is_negative else number)))


def with_padding(words: Words, at: int) -> Iterator[Words]:
    for size in SIZES:
        yield replaced(words, at, dataclasses.replace(words[at], size=size))


def with_repetition(words: Words, at: int, width: int, are_distinct: bool) -> Iterator[Words]:
    """Repeats `width` arguments. An earlier number may count them, or the next argument may need as many copies."""
    part, rest = words[at:at + width], words[at + width:]
    for count in COUNTS:
        copies = [word if word.text.isupper() else Word(f'{word.text}{i}') for i in range(count) for word in part] if are_distinct else part * count
        for k in range(1, at):
            if is_number(words[k]):
                yield [*replaced(words[:at], k, Word(str(int(words[k].text) + count))), *copies, *part, *rest]
        yield [*words[:at], *copies, *part, *rest]
        yield [*words[:at], *copies, *part, *rest[:1] * count, *rest]


class Amplifier:
    """Applies a random choice of changes to a call. `accepts` sends a call, and returns whether the server executed it."""

    def __init__(self, words: list[str], accepts: Callable[[Words], bool], rng: random.Random, max_bytes: int):
        self.words, self.accepts, self.rng, self.max_bytes = [Word(word) for word in words], accepts, rng, max_bytes

    def first_accepted(self, candidates: Iterator[Words]) -> bool:
        found = next((words for words in candidates if wire_bytes(words) <= self.max_bytes and self.accepts(words)), None)
        self.words = found or self.words
        return found is not None

    def positions(self, share: float) -> list[int]:
        """Returns a random share of the positions that hold values, leaving out the middle of a long call."""
        count = len(self.words)
        values = [at for at in range(1, count) if (at < 5 or at >= count - 10) and not self.words[at].text.isupper()]
        return [at for at in self.rng.sample(values, len(values)) if self.rng.random() < share]

    def add_options(self, syntax: str) -> None:
        for option in re.findall(r'[\[<|] ?([A-Z]{2,}(?: [a-z][\w-]*)*)', syntax):
            name, *values = option.split()
            if name not in UNWANTED_OPTIONS and name not in arguments(self.words) and self.rng.random() < (0.8 if values else 0.3):
                self.first_accepted(with_option(self.words, option.split()))

    def multiply_counts(self, syntax: str) -> None:
        for at in self.positions(0.8 if '...' in syntax else 0):
            distinct = self.rng.random() < 0.3
            if any(self.first_accepted(with_repetition(self.words, at, width, distinct)) for width in (1, 2)):
                return

    def multiply_numbers(self) -> None:
        for at in self.positions(0.8):
            if is_number(self.words[at]) and self.words[at].text != '0':
                is_negative = self.rng.random() < 0.3
                self.first_accepted(with_number(self.words, at, is_negative))

    def multiply_sizes(self, names: list[str]) -> None:
        """Changing a name would lose the data that is stored under it, so that is rarer."""
        for at in self.positions(0.8):
            word = self.words[at]
            if word.text not in names:
                self.first_accepted(with_padding(self.words, at))
            if self.rng.random() < (0.15 if word.text in names else 0.5):
                self.first_accepted(iter([replaced(self.words, at, dataclasses.replace(self.words[at], is_numbered=True))]))
