"""A corrupted manifest is either decoded or rejected; it never crashes the decoder."""

import contextlib
import copy
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.load import load_objects
from tests.kubernetes.decode.recorded import CASES
from tests.support.examples import examples

VALID_CASES = ("deployment", "node-agent", "pod", "supporting-objects", "traffic", "workloads")
OBJECTS = [
    item
    for case in CASES
    if case.stem in VALID_CASES
    for item in yaml.safe_load_all(case.read_text())
]
ODD_VALUES = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(),
    st.text(max_size=8),
    st.sampled_from([[], {}, [[]], [{"name": "a"}], {"a": {"b": 1}}, "{{x", "1e999", "-5%"]),
)


def field_paths(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """Yield the path of everything below `value`."""
    if not isinstance(value, (dict, list)):
        return
    for key, child in value.items() if isinstance(value, dict) else enumerate(value):
        yield (*path, key)
        yield from field_paths(child, (*path, key))


@pytest.mark.slow
@settings(max_examples=examples(300))
@given(st.data())
def test_a_corrupted_manifest_is_decoded_or_rejected(data: st.DataObject) -> None:
    item = copy.deepcopy(data.draw(st.sampled_from(OBJECTS)))
    *above, last = data.draw(st.sampled_from(list(field_paths(item))))
    holder = item
    for key in above:
        holder = holder[key]
    holder[last] = data.draw(ODD_VALUES)
    with contextlib.suppress(InvalidInput):
        load_objects([("odd.yaml", yaml.safe_dump(item))]).builder.request()
