"""Checks the form of a cron rule for `manage.py check`, which cannot ask the cluster. schedule.lua has the grammar."""
import re

_MACROS = ('@hourly', '@daily', '@midnight', '@weekly', '@monthly', '@yearly', '@annually')
_FIELDS = (('minute', 0, 59, ''), ('hour', 0, 23, ''), ('day', 1, 31, ''),
           ('month', 1, 12, 'jan feb mar apr may jun jul aug sep oct nov dec'),
           ('weekday', 0, 7, 'sun mon tue wed thu fri sat'))
_ITEM = re.compile(r'(?:\*|(\w+)(?:-(\w+))?)(?:/(\d+))?', re.ASCII)


def check_cron(rule: str) -> None:
    """Raises ValueError for a malformed rule."""
    if rule.lower() in _MACROS:
        return
    if len(parts := rule.lower().split()) != len(_FIELDS):
        raise ValueError('a cron rule has five fields: minute, hour, day, month and weekday')
    for part, (field, low, high, names) in zip(parts, _FIELDS):
        numbers = {name: number for number, name in enumerate(names.split(), low)}
        for item in part.split(','):
            if match := _ITEM.fullmatch(item):
                first, last = (int(word) if word.isdigit() else numbers.get(word, -1)
                               for word in (match[1] or str(low), match[2] or str(high)))
                last = high if field == 'weekday' and last == 0 else last
                if low <= first <= last <= high and 1 <= int(match[3] or 1) <= high + 1:
                    continue
            raise ValueError(f'the {field} of a cron rule takes *, or values from {low} to {high} as in 1,3-5 or */2')
