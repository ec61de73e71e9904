"""Schedules fire as crontab(5) specifies, including across DST changes."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.orchestrator.cron import parse
from swarmpy.errors import InvalidInput

HOUR_MS = 3600 * 1000


def at(text: str) -> int:
    """Parse a UTC time to milliseconds since the epoch."""
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * 1000


def times(schedule: str, zone: str, start: str, count: int) -> list[str]:
    found, time_ms = [], at(start)
    for _ in range(count):
        following = parse(schedule, zone).after(time_ms)
        assert following is not None
        time_ms = following
        found.append(f"{datetime.fromtimestamp(time_ms / 1000, UTC):%m-%d %H:%M}")
    return found


BERLIN = "Europe/Berlin"  # 2026-03-29 01:00Z: 2:00 is 3:00; 2026-10-25 01:00Z: 3:00 is 2:00 again

TABLE = [
    ("*/20 * * * *", "", "2026-01-01T00:05", ["01-01 00:20", "01-01 00:40", "01-01 01:00"]),
    ("0 9 * * mon-fri", "", "2026-01-02T10:00", ["01-05 09:00", "01-06 09:00"]),
    ("0 0 1 jan *", "", "2026-01-02T00:00", ["01-01 00:00"]),
    ("0 0 29 2 *", "", "2026-01-02T00:00", ["02-29 00:00"]),
    ("0 0 13 * fri", "", "2026-02-01T00:00", ["02-06 00:00", "02-13 00:00", "02-20 00:00"]),
    ("@hourly", "", "2026-01-01T00:00", ["01-01 01:00", "01-01 02:00"]),
    ("@Weekly", "", "2026-01-01T00:00", ["01-04 00:00", "01-11 00:00"]),
    ("0 12 * * *", "America/New_York", "2026-07-01T00:00", ["07-01 16:00", "07-02 16:00"]),
    ("30 2 * * *", BERLIN, "2026-03-27T12:00", ["03-28 01:30", "03-29 01:00", "03-30 00:30"]),
    ("0,30 2 * * *", BERLIN, "2026-03-28T12:00", ["03-29 01:00", "03-30 00:00", "03-30 00:30"]),
    ("30 2 * * *", BERLIN, "2026-10-24T12:00", ["10-25 00:30", "10-26 01:30"]),
    ("30 2 * * *", BERLIN, "2026-10-25T01:10", ["10-26 01:30"]),
    ("*/30 * * * *", BERLIN, "2026-10-25T00:00", ["10-25 00:30", "10-25 01:00", "10-25 01:30"]),
]


@pytest.mark.parametrize(("schedule", "zone", "start", "expected"), TABLE)
def test_next_scheduled_times(schedule: str, zone: str, start: str, expected: list[str]) -> None:
    assert times(schedule, zone, start, len(expected)) == expected


@pytest.mark.parametrize(
    ("schedule", "zone", "start", "expected"),
    [
        ("*/20 * * * * *", "", "2026-01-01T00:00:25", ["00:00:40", "00:01:00", "00:01:20"]),
        ("30 0 12 * * ?", "", "2026-01-01T12:00:10", ["12:00:30", "12:00:30"]),
        ("15 30 2 * * *", BERLIN, "2026-03-28T12:00", ["01:00:15", "00:30:15"]),
        ("@every 1m30s", "", "2026-01-01T00:00:07", ["00:01:37", "00:03:07"]),
        ("@every 1.9s", "", "2026-01-01T00:00:07", ["00:00:08", "00:00:09"]),
        ("@every 5ms", "", "2026-01-01T00:00:07", ["00:00:08", "00:00:09"]),
    ],
)
def test_seconds_and_intervals(schedule: str, zone: str, start: str, expected: list[str]) -> None:
    read, time_ms, found = parse(schedule, zone, origin_ms=at(start) + 400), at(start) + 400, []
    for _ in expected:
        time_ms = read.after(time_ms) or 0
        found.append(f"{datetime.fromtimestamp(time_ms / 1000, UTC):%H:%M:%S}")
    assert found == expected


@given(
    schedule=st.sampled_from(
        [
            "*/7 * * * *",
            "30 2 * * *",
            "0,30 1-3 * * *",
            "0 0 1 * *",
            "10,50 30 2 * * ?",
            "@every 90s",
        ]
    ),
    zone=st.sampled_from(["", BERLIN, "America/New_York", "Australia/Lord_Howe"]),
    start_ms=st.integers(at("2026-01-01T00:00"), at("2026-12-31T00:00")),
    span_ms=st.integers(0, 40 * 24 * HOUR_MS),
)
def test_newest_returns_the_last_time_in_the_interval(
    schedule: str, zone: str, start_ms: int, span_ms: int
) -> None:
    read = parse(schedule, zone)
    newest = read.newest(start_ms, start_ms + span_ms)
    if newest is None:
        following = read.after(start_ms)
        assert following is not None
        assert following > start_ms + span_ms
        return
    assert start_ms < newest <= start_ms + span_ms
    after_newest = read.after(newest)
    assert after_newest is not None
    assert after_newest > start_ms + span_ms


@pytest.mark.parametrize(
    ("schedule", "zone", "message"),
    [
        ("", "", "expected five fields"),
        ("* * * *", "", "expected five fields"),
        ("0 0 * * * * *", "", "expected five fields"),
        ("60 * * * * *", "", "whose second is invalid"),
        ("0 0 0 30 2 *", "", "which never fires"),
        ("@every", "", "expected a duration"),
        ("@every 5", "", "expected a duration"),
        ("@every 9999999w", "", "at most 50 years"),
        ("61 * * * *", "", "whose minute is invalid"),
        ("* * * * funday", "", "whose day-of-week is invalid"),
        ("*/0 * * * *", "", "whose minute is invalid"),
        ("0 0 30 2 *", "", "which never fires"),
        ("0 0 1 13 *", "", "whose month is invalid"),
        ("@daily", "Europe/Atlantis", "unknown time zone 'Europe/Atlantis'"),
        ("@daily", "../etc/passwd", "unknown time zone"),
    ],
)
def test_an_invalid_schedule_is_rejected_with_its_reason(
    schedule: str, zone: str, message: str
) -> None:
    with pytest.raises(InvalidInput, match=message):
        parse(schedule, zone)
