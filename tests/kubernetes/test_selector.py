from __future__ import annotations

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.selectors import field_selector, label_selector

LABELS = {"app": "web", "tier": "front", "example.com/gpu": ""}


@pytest.mark.parametrize(
    ("typed", "fits"),
    [
        ("", True),
        ("app=web", True),
        ("app==web,tier=front", True),
        ("app = web", True),
        ("app=web,tier=back", False),
        ("app!=web", False),
        ("nothing!=web", True),
        ("tier in (front, back),app", True),
        ("tier notin (front,back)", False),
        ("nothing notin (a)", True),
        ("example.com/gpu", True),
        ("!example.com/gpu", False),
        ("!nothing", True),
        ("nothing", False),
        ("example.com/gpu=", True),
        ("nothing=", False),
    ],
)
def test_a_label_selector_is_read_as_kubectl_does(typed: str, fits: bool) -> None:
    assert label_selector(typed)(LABELS) is fits


@pytest.mark.parametrize("typed", ["app=web=x", "a b", "x in y", "=web", "(a)"])
def test_what_is_no_label_selector_is_refused(typed: str) -> None:
    with pytest.raises(InvalidInput, match="no label selector"):
        label_selector(typed)


@pytest.mark.parametrize(
    ("typed", "fits"),
    [
        ("status.phase=Running", True),
        ("status.phase==Running,metadata.name=a", True),
        ("status.phase!=Running", False),
        ("spec.nodeName=", True),
        ("spec.nodeName!=", False),
    ],
)
def test_a_field_selector_compares_text(typed: str, fits: bool) -> None:
    pod = {"metadata": {"name": "a"}, "status": {"phase": "Running"}}
    assert field_selector(typed)(pod) is fits


def test_a_field_selector_without_a_value_is_refused() -> None:
    with pytest.raises(InvalidInput, match=r"status\.phase=Running"):
        field_selector("status.phase")
