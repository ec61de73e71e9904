import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.manifest.interpolate import interpolate
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.tree import Scalar, SourcePosition

ENVIRONMENT = {"A": "apple", "EMPTY": "", "B": "b"}


def replaced(text: str) -> tuple[str, list[str]]:
    problems = Problems()
    value = interpolate(
        Scalar(SourcePosition("f", 1, 1), text, plain=True), ENVIRONMENT, problems, "p"
    )
    assert isinstance(value, Scalar)
    return value.text, [line for _, line in problems._errors]


def test_an_unset_variable_causes_a_warning() -> None:
    problems = Problems()
    text = "${SET} ${NONE} $NONE2 ${NONE3-} ${NONE4:+x}"
    interpolate(Scalar(SourcePosition("f", 1, 1), text, plain=False), {"SET": ""}, problems, "p")
    assert [warning.split()[3] for warning in problems.warnings] == ["NONE", "NONE2"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$A and ${A}", "apple and apple"),
        ("$$A", "$A"),
        ("$NONE.", "."),
        ("${NONE:-x}", "x"),
        ("${EMPTY:-x}${EMPTY-y}", "x"),
        ("${NONE-y}", "y"),
        ("${A:+set}${NONE:+set}${EMPTY+there}", "setthere"),
        ("${NONE:-${B:-c}$A}", "bapple"),
        ("${A:?needed}", "apple"),
        ("${NONE:-a}b}", "ab}"),
        ("cost: 5$$", "cost: 5$"),
        ("$(date) costs $1, or 50$", "$(date) costs $1, or 50$"),
    ],
)
def test_variables_are_replaced(text: str, expected: str) -> None:
    assert replaced(text) == (expected, [])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("${A", "${ has no closing }"),
        ("${NONE:-x", "has no closing }"),
        ("${1}", "no variable name after ${"),
        ("${NONE:?the key}", "variable NONE is not set: the key"),
        ("${EMPTY:?}", "it is required"),
        ("${A!}", "is followed by '!'"),
        ("${NONE:-" * 70 + "}" * 70, "nested deeper than 64"),
    ],
)
def test_errors_include_the_position(text: str, message: str) -> None:
    _, errors = replaced(text)
    assert len(errors) == 1
    assert errors[0].startswith("f:1:1 p: ")
    assert message in errors[0]


@given(st.text(alphabet="$${}:-?+AB \\", max_size=40))
def test_any_text_is_replaced_or_refused(text: str) -> None:
    replaced(text)


@given(st.text(max_size=40))
def test_doubled_dollars_give_the_text_back(text: str) -> None:
    assert replaced(text.replace("$", "$$")) == (text, [])
