"""The audit files are bounded, searchable, and survive damage and a full disk."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.observe.audit_log import FILES, AuditLog
from swarmpy.pb.audit_pb2 import (
    AUDIT_OUTCOME_DENIED,
    AUDIT_OUTCOME_FAILED,
    AUDIT_OUTCOME_SUCCEEDED,
    AuditEntry,
    AuditQuery,
)

GOLDEN = Path(__file__).parent / "golden/audit-format-1.jsonl"
FILE_BYTES = 2000


@pytest.fixture
def log(tmp_path):
    with closing(AuditLog(tmp_path, FILE_BYTES)) as made:
        yield made


def times(log, **filters):
    return [entry.at_ms for entry in log.read(AuditQuery(**filters)).entries]


def test_format_1_is_read_whole_and_written_the_same(log, tmp_path):
    shutil.copy(GOLDEN, tmp_path / "calls.jsonl")
    [entry] = log.read(AuditQuery()).entries
    assert (entry.user, entry.outcome) == ("system:serviceaccount:shop:ci", AUDIT_OUTCOME_FAILED)
    log.record(entry)
    assert (tmp_path / "calls.jsonl").read_text() == GOLDEN.read_text() * 2


def test_a_flood_of_denials_is_rotated_and_keeps_other_entries(log, tmp_path):
    log.record(AuditEntry(at_ms=1, outcome=AUDIT_OUTCOME_SUCCEEDED))
    for at_ms in range(2, 1000):
        log.record(AuditEntry(at_ms=at_ms, outcome=AUDIT_OUTCOME_DENIED))
    assert sum(path.stat().st_size for path in tmp_path.glob("denials*")) <= FILES * FILE_BYTES
    first, *denials = times(log, limit=1000)
    assert (first, denials) == (1, list(range(denials[0], 1000)))
    assert 50 < len(denials) < 200


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({}, [1, 2, 3]),
        ({"since_ms": 2, "until_ms": 2}, [2]),
        ({"user": "zoë"}, [1, 3]),
        ({"verb": "get"}, [2]),
        ({"source": "192.0.2.1"}, [1]),
        ({"object": "secret/"}, [2]),
        ({"outcome": AUDIT_OUTCOME_DENIED}, [3]),
        ({"limit": 2}, [2, 3]),
    ],
)
def test_filters(log, filters, expected):
    log.record(AuditEntry(at_ms=1, user="zoë", source="192.0.2.1", objects=["service/get"]))
    log.record(AuditEntry(at_ms=2, verb="get", source="192.0.2.10", objects=["secret/a"]))
    log.record(AuditEntry(at_ms=3, impersonated_user="zoë", outcome=AUDIT_OUTCOME_DENIED))
    assert times(log, **filters) == expected
    assert log.read(AuditQuery(**filters)).truncated == ("limit" in filters)


def test_a_limit_above_the_maximum_is_refused(log):
    with pytest.raises(InvalidInput, match="at most 10000"):
        log.read(AuditQuery(limit=10_001))


def test_a_line_that_a_crash_cut_off_costs_no_other_entry(tmp_path):
    (tmp_path / "calls.jsonl").write_bytes(GOLDEN.read_bytes() + b'{"format": 1, "at_\xff')
    with closing(AuditLog(tmp_path)) as log:
        log.record(AuditEntry(at_ms=2**50))
        found = log.read(AuditQuery())
    assert len(found.entries) == 2
    assert list(found.warnings) == ["1 damaged lines in calls.jsonl were skipped"]


def test_a_failed_write_does_not_raise_but_is_reported(tmp_path):
    with closing(AuditLog(tmp_path / "missing/audit")) as log:
        log.record(AuditEntry())
        assert list(log.read(AuditQuery()).warnings) == ["1 writes to calls.jsonl failed"]
