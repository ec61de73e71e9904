"""Every combination of a release's flaw, its edit, and the command that follows 2 s later.

A failing row prints its timeline.
"""

from dataclasses import replace

import pytest

from tests.operator_sim.oracle import access
from tests.operator_sim.oracle.deployments import is_serving
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.rollbacks import unexplained_changes
from tests.operator_sim.probation import edits, next_commands, with_secret
from tests.operator_sim.scenario import File, Scenario, Service, Step, with_versions
from tests.operator_sim.simulated import simulate
from tests.operator_sim.trace import timeline

WEB = Service(
    "web",
    has_health_check=True,
    published=8080,
    host="shop.example",
    strips_prefix=True,
    is_restricted=True,
)
WORKER = Service("worker", has_health_check=True)
"""The bad release has a good new version of it."""
OTHER = Service("other", has_health_check=True)
"""The bad release does not change it."""
GOOD = File((WEB, WORKER, OTHER))

FLAWS = {"crash": 30, "late-crash": 120, "errors": 120}
"""Flaw -> the seconds after the last command at which the result must be final."""
IN_CI = {
    "crash.rename.nothing",
    "crash.filters.same-file",
    "late-crash.port.update-config",
    "late-crash.filters.stop-start",
    "errors.code.restart",
    "errors.code.other-service",
}


def rows():
    for flaw, wait_s in FLAWS.items():
        for edit, web in edits(replace(WEB, release=2, flaw=flaw)).items():
            release = Step("deploy", file=File((web, replace(WORKER, release=2), OTHER)), wait_s=2)
            commands = {"nothing": []} | next_commands(release, web, OTHER)
            for command, following in commands.items():
                name = f"{flaw}.{edit}.{command}"
                steps = (release, *following, Step("wait", wait_s=wait_s))
                yield pytest.param(steps, id=name, marks=() if name in IN_CI else pytest.mark.long)


@pytest.mark.slow
@pytest.mark.parametrize("steps", list(rows()))
def test_a_failed_release_ends_with_the_last_good_file(steps):
    first = Step("deploy", file=GOOD, wait_s=45)  # the verdict on errors needs earlier traffic
    plan = Step("plan", file=GOOD, wait_s=0)
    scenario = Scenario(tuple(with_secret((first, *steps, plan))), is_spread=False)
    run = simulate(with_versions(scenario))
    print(*timeline(run), sep="\n")
    assert not run.crash
    found = list(problems(History(run)))
    assert not found, "; ".join(found)


def problems(history: History):
    plan = history.run.results[-1]
    assert plan.command.exit_code in {0, 2}, plan.command.stderr
    for entry in WEB.entries:
        if not is_serving(history, entry, plan.started_s):
            yield f"no version without a flaw serves {entry}"
    workers = [task for task in history.running(plan.started_s) if task.service == WORKER.name]
    if [history.service_of(task).release for task in workers] != [WORKER.release]:
        yield "the worker has not returned to its good release"
    good, *bad = plan.history
    if good["outcome"] != "succeeded":
        yield f"the history calls the good revision {good['outcome']}"
    if bad[-1]["outcome"] != "failed":
        yield f"the history calls the bad revision {bad[-1]['outcome']}"
    periods = [one for one in history.periods if one.step.action != "create-secret"]
    for change in unexplained_changes(plan, periods[1:]):
        yield f"the plan has {change}"
    yield from map(str, access.violations(history))
