"""Carries the application's values as JSON. A value arrives equal, or is refused."""
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeAlias

EncodeHook: TypeAlias = Callable[[Any], object]
DecodeHook: TypeAlias = Callable[[dict[str, Any]], object]

_EXACT = frozenset({str, int, bool, type(None)})


@dataclass(frozen=True)
class Codec:
    """The hooks of connect(), which replace the values that JSON cannot carry."""
    encode: EncodeHook | None = None
    decode: DecodeHook | None = None

    def plain(self, value: object, what: str) -> object:
        """Returns a value that JSON restores, or raises a TypeError that calls it `what`, and names the place in it."""
        try:
            return self._plain(value, what, '')
        except RecursionError:
            raise TypeError(f'{what} is not JSON: it is circular, or nested too deeply') from None

    def restored(self, value: Any) -> Any:
        """Applies `decode` to each object in parsed JSON, from the inside out."""
        if self.decode and isinstance(value, dict):
            return self.decode({key: self.restored(item) for key, item in value.items()})
        return [*map(self.restored, value)] if self.decode and isinstance(value, list) else value

    def _plain(self, value: object, what: str, place: str) -> object:
        if value is None or isinstance(value, (str, int)) or (isinstance(value, float) and math.isfinite(value)):
            if type(value) in _EXACT or type(value) is float or value == _as_base(value):
                return value
        elif isinstance(value, list) and (type(value) is list or value == [*value]):
            return [item if type(item) in _EXACT else self._plain(item, what, f'{place}[{index}]')
                    for index, item in enumerate(value)]
        elif isinstance(value, dict) and all(isinstance(key, str) for key in value) and value == dict(value.items()):
            return {key: item if type(item) in _EXACT else self._plain(item, what, f'{place}[{key!r}]')
                    for key, item in value.items()}
        found = f'the float {value}' if type(value) is float else f'a value of the type {type(value).__name__}'
        if type(value) is dict:
            found = f'the key {next(key for key in value if not isinstance(key, str))!r}, which is not a string'
        refusal = TypeError(f"{what} is not JSON: it has {found}{place and f' at {place}'}. Use only dict, list, str, "
                            'int, float, bool and None, or convert it with the option encode=')
        try:
            replacement = self.encode(value) if self.encode else None
        except Exception as error:
            raise refusal from error
        if replacement is None or replacement is value:
            raise refusal
        return self._plain(replacement, what, place)


def _as_base(value: Any) -> object:
    """Returns what an instance of a subclass of str, int or float becomes in JSON."""
    return str.__str__(value) if isinstance(value, str) else int.__int__(value) if isinstance(value, int) else float.__float__(value)


NO_HOOKS = Codec()
