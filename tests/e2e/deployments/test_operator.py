"""The generated operator's scenarios on real hosts, judged by the same oracle as in simulation.

SWARMPY_TEST_OPERATOR selects them: seeds and names of stored examples, separated by commas, or
"examples" for all of those. Each takes minutes.
"""

import os

import pytest

from tests.operator_sim.generate import without_commits
from tests.operator_sim.known_failures import EXAMPLES, KNOWN_FAILURES, name_of
from tests.operator_sim.oracle import check
from tests.operator_sim.real import run_on_hosts
from tests.operator_sim.scenario import Scenario, from_json
from tests.operator_sim.trace import timeline

pytestmark = [
    pytest.mark.hosts,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(
        "SWARMPY_HOSTS_ROOT" not in os.environ,
        reason="needs a sandbox: run scripts/test --ci as root",
    ),
]

DEFAULT = (
    "305,368,bind-volume-on-other-node,deployment-removes-workloads,replicas-split-volume,"
    "old-version-gets-new-path,restart-and-rotation-during-probation"
)
SELECTED = os.environ.get("SWARMPY_TEST_OPERATOR", DEFAULT).split(",")
if "examples" in SELECTED:
    SELECTED.remove("examples")
    SELECTED += sorted(path.stem for path in EXAMPLES.glob("*.json"))


def failures_on_hosts(scenario: Scenario) -> set[str]:
    """Return the names of the known failures that occur. Any other violation fails the test."""
    run = run_on_hosts(scenario)
    print("\n".join(timeline(run)))
    violations = check(run)
    assert [str(one) for one in violations if not name_of(one)] == []
    return set(map(name_of, violations))


@pytest.mark.parametrize("seed", [int(one) for one in SELECTED if one.isdecimal()])
def test_a_generated_scenario_has_only_known_failures(seed):
    failures_on_hosts(without_commits(seed))


@pytest.mark.parametrize("name", [one for one in SELECTED if not one.isdecimal()])
def test_the_known_failure_of_an_example_also_occurs_on_real_hosts(name):
    failures = failures_on_hosts(from_json((EXAMPLES / f"{name}.json").read_text()))
    if name in KNOWN_FAILURES:
        assert name in failures, "it occurs only in simulation: compare the two timelines"
