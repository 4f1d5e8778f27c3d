"""The loggers of handlers and tasks. They escape control characters, so that a job's data cannot forge a line."""
import logging
import re
import traceback

_CONTROL = re.compile('[\x00-\x1f\x7f-\x9f\u2028\u2029]')
# A part of a traceback keeps the line breaks at its ends, and those before an indented line.
_CONTROL_IN_TRACEBACK = re.compile(rf'(?!\n){_CONTROL.pattern}|(?<=.)\n(?=[^ \n])', re.DOTALL)


def _escaped(text: str, pattern: re.Pattern[str] = _CONTROL) -> str:
    return pattern.sub(lambda match: repr(match[0])[1:-1], text)


def _escape(record: logging.LogRecord) -> bool:
    """Leaves the format and the exception in the record, because error trackers group records by them."""
    if isinstance(record.args, tuple):
        record.args = tuple(_escaped(str(value)) if isinstance(value, (str, Exception)) else value for value in record.args)
    if record.exc_info:
        parts = traceback.format_exception(*record.exc_info)
        record.exc_text = ''.join(_escaped(part, _CONTROL_IN_TRACEBACK) for part in parts).rstrip('\n')
    return True


def logger(name: str) -> logging.Logger:
    (log := logging.getLogger(name)).addFilter(_escape)
    return log
