"""Which version of a service a stack's data belongs to."""

import pytest

from swarmpy.core.release.composition import current_release
from swarmpy.core.release.outcome import StackState
from swarmpy.pb.objects_pb2 import Revision, Service, StackRevision, Task
from swarmpy.pb.specs_pb2 import ServiceSpec


def spec(image):
    return ServiceSpec(name="db", task={"containers": [{"name": "db", "image": image}]})


def revision_that_counts(outcome, state, current_image="db:2", **fields):
    """Revision 2 has updated `db`. With another image, a later change has replaced that."""
    revisions = [
        StackRevision(number=n, spec={"services": [spec(f"db:{n}")]}, spec_versions={"db": n})
        for n in (1, 2)
    ]
    revisions[1].MergeFrom(StackRevision(outcome=f"REVISION_OUTCOME_{outcome}", **fields))
    version = 2 if current_image == "db:2" else 3
    service = Service(id="s", spec=spec(current_image), spec_version=version)
    task = Task(spec_version=version, status={"state": f"TASK_STATE_{state}"})
    images = {1: "db:1", 2: "db:2", version: current_image}
    verdicts = {("db", number): Revision(spec=spec(image)) for number, image in images.items()}
    release = current_release(revisions, StackState({"db": service}, {"s": [task]}, {}, verdicts))
    assert not release.returned
    return release.revision.number


@pytest.mark.parametrize(
    ("outcome", "state", "image", "expected"),
    [
        ("SUCCEEDED", "PENDING", "db:2", 2),
        ("IN_PROGRESS", "PENDING", "db:2", 1),
        ("IN_PROGRESS", "RUNNING", "db:2", 2),
        ("FAILED", "REJECTED", "db:2", 1),
        ("FAILED", "FAILED", "db:2", 2),  # it has exited before it was reported as running
        ("FAILED", "RUNNING", "db:1", 1),
        ("FAILED", "RUNNING", "db:patched", 2),
    ],
)
def test_a_version_counts_from_its_first_task_until_its_rollback(outcome, state, image, expected):
    assert revision_that_counts(outcome, state, image) == expected


def test_restored_data_belongs_to_its_revision_before_any_task_starts():
    assert revision_that_counts("FAILED", "PENDING", has_restored_data=True) == 2
