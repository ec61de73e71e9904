"""The outcome that is reported for each applied object."""

from __future__ import annotations

import pytest

from swarmpy.kubernetes.decode.load import results
from swarmpy.kubernetes.decode.request import AskedObject
from swarmpy.manifest.tree import Place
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
    changes = [StackChange(kind="k", name=str(n), action=one) for n, one in enumerate(actions)]
    parts = tuple(ObjectName(kind=one.kind, name=one.name) for one in changes)
    assert list(results([AskedObject("pod", "a", Place("f", 1, 1), parts)], changes)) == [
        ("pod/a", word)
    ]
