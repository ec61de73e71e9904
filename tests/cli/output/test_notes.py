"""The notes of one code share a line."""

import pytest

from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.pb.findings_pb2 import (
    FINDING_SEVERITY_NOTE,
    FINDING_SEVERITY_RISK,
    FINDING_SEVERITY_WARNING,
    Finding,
)


def found(*objects, code="Example", severity=FINDING_SEVERITY_NOTE, **facts):
    """The code is unknown to this client, like that of a newer leader."""
    message = f"{', '.join(objects)} is odd"
    return Finding(
        code=code, severity=severity, objects=objects, facts=facts, message=message, remedy="fix it"
    )


@pytest.mark.parametrize(
    ("findings", "message"),
    [
        ([found("a")], "a is odd"),
        ([found("a"), found("a")], "a is odd"),
        ([found("a"), found("b")], "a is odd (and 1 similar note for b)"),
        (map(found, "abcdefgh"), "a is odd (and 7 similar notes for b, c, d, e, f and 2 more)"),
        ([found(*"abcdefgh")], "a, b, c, d, e and 3 more is odd"),
    ],
)
def test_the_line_has_the_objects_and_a_remedy(capsys, findings, message):
    with FindingPrinter() as printer:
        for one in findings:
            printer(one)
    assert capsys.readouterr().err == f"note: {message}; fix it [Example]\n"


def test_verbose_prints_each_note_in_full(capsys):
    FindingPrinter(verbose=True).show([found(*"abcdefg"), found("h")])
    first, second = capsys.readouterr().err.splitlines()
    assert "a, b, c, d, e, f, g is odd" in first
    assert "h is odd" in second


@pytest.mark.parametrize("severity", [FINDING_SEVERITY_WARNING, FINDING_SEVERITY_RISK])
def test_each_warning_and_risk_is_printed_at_once_and_in_full(capsys, severity):
    printer = FindingPrinter()
    printer(found(*"abcdefg", severity=severity))
    printer(found("h", severity=severity))
    first, second = capsys.readouterr().err.splitlines()
    assert "a, b, c, d, e, f, g is odd" in first
    assert "h is odd" in second


def test_another_code_or_action_has_its_own_line(capsys):
    notes = [found("a", action="adds"), found("b", action="deletes"), found("c", code="Other")]
    FindingPrinter().show(notes)
    assert len(capsys.readouterr().err.splitlines()) == 3


def test_an_error_loses_no_note(capsys):
    with pytest.raises(KeyError), FindingPrinter() as printer:  # noqa: PT012
        printer(found("a"))
        raise KeyError
    assert "[Example]" in capsys.readouterr().err
