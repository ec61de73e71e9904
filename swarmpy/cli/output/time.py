"""Formats and parses timestamps, ages and durations."""

import math
import re
from datetime import UTC, datetime, timedelta

import typer

from swarmpy.cli.flags.parse import duration_s
from swarmpy.core.model.durations import format_duration as format_duration  # noqa: PLC0414
from swarmpy.daemon.clock import SystemClock


def now_ms() -> int:
    """Return milliseconds since the Unix epoch."""
    return int(SystemClock().now() * 1000)


def age(at_ms: int) -> str:
    """Format the time since `at_ms`; "" if it is 0."""
    return format_duration((now_ms() - at_ms) / 1000) if at_ms else ""


def remaining(until_ms: int) -> str:
    """Format the time left until `until_ms`, rounded up so that a new one-hour token shows 1h."""
    left_s = math.ceil((until_ms - now_ms()) / 1000)
    return format_duration(left_s) if left_s > 0 else "expired"


def parse(text: str) -> int:
    """Parse an ISO 8601 time into ms since the Unix epoch. The default zone is the local one.

    Raises:
        typer.BadParameter: the time is invalid.
    """
    try:
        return round(datetime.fromisoformat(text).timestamp() * 1000)
    except ValueError:
        raise typer.BadParameter(
            f"invalid time {text!r}: expected a value such as 2026-12-01T22:00Z"
        ) from None


def past_ms(text: str) -> int:
    """Parse an ISO 8601 time, a Unix time or a duration before now ("10m") into epoch ms."""
    if re.fullmatch(r"[0-9]{10}(\.[0-9]+)?", text):
        return round(float(text) * 1000)
    return parse(text) if "-" in text else now_ms() - int(duration_s(text) * 1000)


def parse_range(since: str, until: str) -> tuple[int, int]:
    """Parse the values of --since and --until as `past_ms` does. An empty one becomes 0."""
    since_ms = max(past_ms(since), 0) if since else 0
    until_ms = max(past_ms(until), 1) if until else 0
    if until and until_ms < since_ms:
        raise typer.BadParameter(f"--until {until} is earlier than --since {since}")
    return since_ms, until_ms


def format_timestamp(at_ms: int) -> str:
    """Format a time as ISO 8601 in UTC, with milliseconds."""
    # On Windows, `fromtimestamp` refuses a time before 1970, which a file can have.
    at = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=at_ms)
    return at.isoformat(timespec="milliseconds").replace("+00:00", "Z")
