"""The list of known failures and its examples agree with the product."""

import pytest

from tests.operator_sim.known_failures import EXAMPLES, KNOWN_FAILURES, name_of
from tests.operator_sim.oracle import Violation, check
from tests.operator_sim.scenario import from_json
from tests.operator_sim.simulated import simulate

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
