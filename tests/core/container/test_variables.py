import pytest

from swarmpy.core.container.templates.template import expand_environment, expand_variables


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$(A)", "1"),
        ("x-$(A)-$(B)", "x-1-2"),
        ("$(C)", "$(C)"),
        ("$$(A)", "$(A)"),
        ("$A ${A} $(", "$A ${A} $("),
        ("$(date +%s)", "$(date +%s)"),
    ],
)
def test_only_defined_variables_are_expanded(text: str, expected: str) -> None:
    assert expand_variables(text, {"A": "1", "B": "2"}) == expected


def test_variables_may_refer_to_each_other_and_not_to_themselves() -> None:
    environment = {"URL": "http://$(HOST)", "HOST": "$(NAME).example", "NAME": "a", "I": "$(I)"}
    assert expand_environment(environment) == {
        "URL": "http://a.example",
        "HOST": "a.example",
        "NAME": "a",
        "I": "$(I)",
    }


def test_circular_references_terminate() -> None:
    assert set(expand_environment({"A": "$(B)", "B": "$(A)"})) == {"A", "B"}
