"""Which revision a rollback returns to, also in histories that an older release wrote."""

import pytest

from swarmpy.core.release.history import rollback_target
from swarmpy.core.release.outcome import infer_outcome
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_UNKNOWN,
    Revision,
    RevisionOutcome,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import StackSpec
from tests.support.builders import service


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        ("a:succeeded b:failed c:succeeded", 1),
        ("a:succeeded b:succeeded c:failed", 2),
        ("a:succeeded b:superseded c:in_progress", 1),
        ("a:unknown b:unknown c:unknown", 2),
        ("a:unknown b:failed c:succeeded", 1),
        ("a:succeeded b:succeeded c:failed b:succeeded", 1),
        ("a:succeeded b:failed a:succeeded", None),
        ("a:failed b:succeeded", None),
        ("a:succeeded", None),
        ("", None),
    ],
)
def test_the_target_is_the_newest_good_revision_that_differs(history, expected):
    revisions = [
        StackRevision(
            number=number,
            spec=StackSpec(name=entry[0]),
            outcome=RevisionOutcome.Value(f"REVISION_OUTCOME_{entry[2:].upper()}"),
        )
        for number, entry in enumerate(history.split(), start=1)
    ]
    target = rollback_target(revisions)
    assert (target and target.number) == expected


def test_an_automatic_rollback_in_a_service_history_marks_an_old_revision_as_failed():
    reasons = ("created", "deployed", "rolled back: 1 of 2 tasks did not come up", "deployed")
    history = [
        Revision(number=number, created_at_ms=number * 1000, reason=reason)
        for number, reason in enumerate(reasons, start=1)
    ]
    found = [
        infer_outcome(StackRevision(created_at_ms=at_ms), [(service(), history)]).outcome
        for at_ms in (1000, 2000, 4000)
    ]
    assert found == [REVISION_OUTCOME_UNKNOWN, REVISION_OUTCOME_FAILED, REVISION_OUTCOME_UNKNOWN]
