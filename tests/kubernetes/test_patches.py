from __future__ import annotations

import contextlib
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.update.patch import PATCHES

WEB = {"containers": [{"name": "web", "image": "a", "env": [{"name": "A", "value": "1"}]}]}


@pytest.mark.parametrize(
    ("kind", "before", "patch", "after"),
    [
        ("merge", {"a": 1, "b": {"c": 2}}, {"b": {"c": None, "d": 3}}, {"a": 1, "b": {"d": 3}}),
        ("merge", {"a": [1, 2]}, {"a": [3]}, {"a": [3]}),
        ("merge", {"a": 1}, {"a": {"b": None}}, {"a": {}}),
        ("merge", WEB, {"containers": [{"name": "b"}]}, {"containers": [{"name": "b"}]}),
        (
            "strategic",
            WEB,
            {"containers": [{"name": "web", "image": "b"}]},
            {"containers": [{"name": "web", "image": "b", "env": [{"name": "A", "value": "1"}]}]},
        ),
        (
            "strategic",
            WEB,
            {"containers": [{"name": "web", "env": [{"name": "A", "$patch": "delete"}]}]},
            {"containers": [{"name": "web", "image": "a", "env": []}]},
        ),
        (
            "strategic",
            WEB,
            {
                "containers": [{"name": "log", "image": "b"}],
                "$setElementOrder/containers": [{"name": "log"}, {"name": "web"}],
            },
            {"containers": [{"name": "log", "image": "b"}, *WEB["containers"]]},
        ),
        (
            "strategic",
            WEB,
            {"containers": [{"$patch": "replace"}, {"name": "b"}]},
            {"containers": [{"name": "b"}]},
        ),
        (
            "strategic",
            {"ports": [{"port": 80, "targetPort": 1}, {"port": 81}]},
            {"ports": [{"port": 80, "targetPort": 2}]},
            {"ports": [{"port": 80, "targetPort": 2}, {"port": 81}]},
        ),
        ("strategic", {"args": ["a", "b"]}, {"args": ["c"]}, {"args": ["c"]}),
        (
            "strategic",
            {"finalizers": ["a", "b"]},
            {"$deleteFromPrimitiveList/finalizers": ["a"]},
            {"finalizers": ["b"]},
        ),
        (
            "strategic",
            {"s": {"a": 1, "b": 2}},
            {"s": {"$retainKeys": ["a"], "a": 3}},
            {"s": {"a": 3}},
        ),
        ("strategic", {"s": {"a": 1}}, {"s": {"$patch": "replace", "b": 2}}, {"s": {"b": 2}}),
        ("strategic", {"s": {"a": 1}}, {"s": {"$patch": "delete"}}, {"s": {}}),
        ("json", {"a": [1]}, [{"op": "add", "path": "/a/-", "value": 2}], {"a": [1, 2]}),
        ("json", {"a/b": 1}, [{"op": "remove", "path": "/a~1b"}], {}),
    ],
)
def test_a_patch_changes_only_the_fields_it_names(
    kind: str, before: Any, patch: Any, after: Any
) -> None:
    assert PATCHES[kind](before, patch) == after


@pytest.mark.parametrize(
    "operations",
    [
        [{"op": "replace", "path": "/b", "value": 1}],
        [{"op": "test", "path": "/a", "value": 2}],
        [{"op": "jump", "path": "/a"}],
        [{"path": "/a"}],
        [1],
        {},
    ],
)
def test_invalid_json_patch_operations_are_rejected(operations: Any) -> None:
    with pytest.raises(InvalidInput, match="cannot be applied"):
        PATCHES["json"]({"a": 1}, operations)


NAMES = st.sampled_from(
    ["containers", "name", "ports", "port", "$patch", "$retainKeys", "$setElementOrder/ports"]
)
ANYTHING: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers() | st.sampled_from(["replace", "delete", "web"]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
    max_leaves=12,
)


@given(kind=st.sampled_from(sorted(PATCHES)), before=ANYTHING, patch=ANYTHING)
def test_an_arbitrary_patch_raises_only_invalid_input(kind: str, before: Any, patch: Any) -> None:
    with contextlib.suppress(InvalidInput):
        PATCHES[kind](before, patch)
