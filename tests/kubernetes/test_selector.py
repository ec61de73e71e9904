import pytest

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.selectors import field_selector, label_selector

LABELS = {"app": "web", "tier": "front", "example.com/gpu": ""}


@pytest.mark.parametrize(
    ("selector", "matches"),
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
def test_a_label_selector_is_parsed_as_in_kubectl(selector: str, matches: bool) -> None:
    assert label_selector(selector)(LABELS) is matches


@pytest.mark.parametrize("selector", ["app=web=x", "a b", "x in y", "=web", "(a)"])
def test_an_invalid_label_selector_is_rejected(selector: str) -> None:
    with pytest.raises(InvalidInput, match="invalid label selector"):
        label_selector(selector)


@pytest.mark.parametrize(
    ("selector", "matches"),
    [
        ("status.phase=Running", True),
        ("status.phase==Running,metadata.name=a", True),
        ("status.phase!=Running", False),
        ("spec.nodeName=", True),
        ("spec.nodeName!=", False),
    ],
)
def test_a_field_selector_compares_text(selector: str, matches: bool) -> None:
    pod = {"metadata": {"name": "a"}, "status": {"phase": "Running"}}
    assert field_selector(selector)(pod) is matches


def test_a_field_selector_without_a_value_is_refused() -> None:
    with pytest.raises(InvalidInput, match=r"status\.phase=Running"):
        field_selector("status.phase")
