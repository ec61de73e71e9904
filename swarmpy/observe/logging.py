"""Configures structured logging: colored text on a terminal, and JSON lines otherwise."""

import io
import logging
import os
import re
import threading
from collections.abc import Callable, Mapping, MutableMapping
from typing import Any, Final, TextIO

import structlog

from swarmpy.errors import InvalidInput

LEVEL_VARIABLE: Final = "SWARMPY_LOG"
LEVELS: Final = ("debug", "info", "warning", "error")
BACKLOG_BYTES: Final = 256 << 10
"""Log output that is kept in memory while it cannot be written; later lines are dropped."""

_SECRET: Final = re.compile(r"(^|_)(secret|token|password|key|key_pem|credentials?)$")
_TOKEN_TEXT: Final = re.compile(r"SWMPY-1-\S+")


class LogWriter:
    """A structlog logger that never raises, so that a log file on a full disk stops nothing.

    Lines that cannot be written are kept and written with the next event that can. The oldest are
    kept, because they record how the failure began.
    """

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._backlog = bytearray()
        self._lock = threading.Lock()

    def msg(self, message: str) -> None:
        """Write one line."""
        line = f"{message}\n".encode(errors="backslashreplace")
        with self._lock:
            self._flush()
            if len(self._backlog) < BACKLOG_BYTES:
                self._backlog += line
                self._flush()

    debug = info = warning = error = critical = exception = msg

    def _flush(self) -> None:
        try:
            while self._backlog:
                del self._backlog[: self._write(bytes(self._backlog))]
        except OSError:
            return

    def _write(self, data: bytes) -> int:
        """Return how many bytes were written. A stream's own buffer would hide that number."""
        try:
            descriptor = self._stream.fileno()
        except io.UnsupportedOperation:
            self._stream.write(data.decode())
            self._stream.flush()
            return len(data)
        return os.write(descriptor, data)


def configure(
    stream: TextIO,
    environ: Mapping[str, str],
    create_writer: Callable[[TextIO], LogWriter] = LogWriter,
) -> None:
    """Write all events at or above the level in SWARMPY_LOG (default: info) to `stream`.

    Tracebacks omit local variables, which may contain keys and tokens.

    Raises:
        InvalidInput: SWARMPY_LOG is not a valid level.
    """
    name = environ.get(LEVEL_VARIABLE, "info").lower()
    if name not in LEVELS:
        raise InvalidInput(
            f"{LEVEL_VARIABLE}={name} is not a valid log level",
            remedy=f"use one of {', '.join(LEVELS)}",
        )
    if stream.isatty():
        renderers: list[Any] = [
            structlog.processors.TimeStamper(fmt="%H:%M:%S", utc=False),
            structlog.dev.ConsoleRenderer(
                colors="NO_COLOR" not in environ,
                exception_formatter=structlog.dev.plain_traceback,
            ),
        ]
    else:
        renderers = [
            structlog.processors.TimeStamper(fmt="iso"),
            structlog.processors.ExceptionRenderer(
                structlog.tracebacks.ExceptionDictTransformer(show_locals=False)
            ),
            structlog.processors.JSONRenderer(),
        ]
    writer = create_writer(stream)
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            redact_secrets,
            *renderers,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(
            logging.getLevelNamesMapping()[name.upper()]
        ),
        logger_factory=lambda *_names: writer,
        cache_logger_on_first_use=False,
    )


def redact_secrets(
    _logger: Any, _method: str, event: MutableMapping[str, Any]
) -> MutableMapping[str, Any]:
    """Redact fields whose names suggest a secret, and join tokens in all string fields."""
    for name, value in event.items():
        if _SECRET.search(name):
            event[name] = "***"
        elif isinstance(value, str) and "SWMPY-1-" in value:
            event[name] = _TOKEN_TEXT.sub("SWMPY-1-***", value)
    return event
