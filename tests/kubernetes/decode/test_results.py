"""The outcome that is reported for each applied object."""

import pytest

from swarmpy.kubernetes.decode.load import apply_outcomes
from swarmpy.kubernetes.decode.request import ManifestObject
from swarmpy.manifest.tree import SourcePosition
from swarmpy.pb.control_pb2 import ObjectName, StackChange


@pytest.mark.parametrize(
    ("actions", "word"),
    [
        (("created", "unchanged"), "created"),
        (("unchanged", "unchanged"), "unchanged"),
        (("unchanged", "created"), "configured"),
        (("updated", "created"), "configured"),
        (("removed", "missing"), "deleted"),
        (("missing",), "not found"),
        ((), "unchanged"),
    ],
)
def test_the_first_part_decides_unless_only_another_part_changed(
    actions: tuple[str, ...], word: str
) -> None:
    changes = [StackChange(kind="k", name=str(n), action=item) for n, item in enumerate(actions)]
    parts = tuple(ObjectName(kind=item.kind, name=item.name) for item in changes)
    assert list(
        apply_outcomes([ManifestObject("pod", "a", SourcePosition("f", 1, 1), parts)], changes)
    ) == [("pod/a", word)]
