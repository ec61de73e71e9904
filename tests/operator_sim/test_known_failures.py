"""The list of known failures, its examples and docs/guarantees.md agree with the product."""

import re
from pathlib import Path

import pytest

from tests.operator_sim.known_failures import EXAMPLES, KNOWN_FAILURES, name_of
from tests.operator_sim.oracle import Violation, check
from tests.operator_sim.scenario import from_json
from tests.operator_sim.simulated import simulate

ROOT = Path(__file__).parents[2]
NAMES = sorted({*KNOWN_FAILURES, *(path.stem for path in EXAMPLES.glob("*.json"))})


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.sample(12)
def test_an_example_fails_as_long_as_it_is_listed(name):
    violations = check(simulate(from_json((EXAMPLES / f"{name}.json").read_text())))
    assert [str(one) for one in violations if not name_of(one)] == []
    if name in KNOWN_FAILURES:
        assert name in map(name_of, violations), "it no longer occurs: remove it from the list"


@pytest.mark.parametrize(
    ("facts", "matches"),
    [
        ({"volume", "drain"}, True),
        ({"path", "drain", "more"}, True),
        ({"volume"}, False),
        ({"anonymous", "drain"}, False),
        ({"volume", "drain", "cron"}, False),
    ],
)
def test_a_signature_needs_all_its_words(facts, matches, monkeypatch):
    monkeypatch.setitem(KNOWN_FAILURES, "sample", "sample-kind volume|path drain !cron")
    assert (name_of(Violation(1, "sample-kind", 0, "", frozenset(facts))) == "sample") == matches


def rows():
    page = (ROOT / "docs/guarantees.md").read_text()
    lines = [line for line in page.splitlines() if re.match(r"\| [^*]", line)][1:]
    cells = (line.split("|")[2:4] for line in lines)
    return [(message.strip(), re.findall(r"`([^`]+)`", tests)) for message, tests in cells]


def test_the_guarantees_list_exactly_the_known_failures():
    named = {name for _, tests in rows() for name in tests if not name.startswith("test_")}
    assert named == set(KNOWN_FAILURES)


def test_every_announced_exception_has_a_test():
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    for message, tests in rows():
        assert tests or message.startswith("None"), message
        for name in tests:
            assert name in KNOWN_FAILURES or f"def {name}(" in sources


def test_no_exception_lacks_a_message_or_a_test():
    assert [
        row for row in rows() if "`" not in row[0] or row[0].startswith("None") or not row[1]
    ] == []
