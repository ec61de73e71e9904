"""Every combination of a release's flaw, its edit, and the command that follows 2 s later.

A failing row prints its timeline.
"""

from dataclasses import replace
from itertools import product

import pytest

from tests.operator_sim.oracle import access
from tests.operator_sim.oracle.deployments import is_serving
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.rollbacks import unexplained_changes
from tests.operator_sim.scenario import File, Scenario, Service, Step, with_versions
from tests.operator_sim.simulated import simulate
from tests.operator_sim.trace import timeline

WEB = Service(
    "web", has_health_check=True, host="shop.example", strips_prefix=True, is_restricted=True
)
WORKER = Service("worker", has_health_check=True)
"""The bad release has a good new version of it."""
OTHER = Service("other", has_health_check=True)
"""The bad release does not change it."""
GOOD = File((WEB, WORKER, OTHER))

FLAWS = {"crash": 30, "late-crash": 120, "errors": 120}
"""Flaw -> the seconds after the last command at which the result must be final."""
EDITS = {
    "code": {},
    "rename": {"name": "site", "renamed_from": "web"},
    "port": {"port": 81},
    "filters": {"strips_prefix": False, "is_restricted": False},
}


def release(web: Service, other: Service = OTHER) -> Step:
    return Step("deploy", file=File((web, replace(WORKER, release=2), other)), wait_s=2)


def next_commands(web: Service) -> dict[str, list[Step]]:
    return {
        "nothing": [],
        "same-file": [release(web)],
        "other-service": [release(web, replace(OTHER, release=2))],
        "same-flaw": [release(replace(web, release=3))],
        "update-config": [release(replace(web, order="start-first"))],
        "scale": [Step("scale", name=web.name, number=2, wait_s=2)],
        "restart": [Step("stack-restart", wait_s=2)],
        "stop-start": [Step("stack-stop", wait_s=2), Step("stack-start", wait_s=2)],
    }


def rows():
    for row in product(FLAWS, EDITS, next_commands(WEB)):
        yield pytest.param(*row, id=".".join(row), marks=pytest.mark.long)


@pytest.mark.slow
@pytest.mark.parametrize(("flaw", "edit", "command"), list(rows()))
def test_a_failed_release_ends_with_the_last_good_file(flaw, edit, command):
    web = replace(WEB, release=2, flaw=flaw, **EDITS[edit])
    steps = (
        Step("deploy", file=GOOD, wait_s=45),  # the verdict on errors needs earlier traffic
        release(web),
        *next_commands(web)[command],
        Step("wait", wait_s=FLAWS[flaw]),
        Step("plan", file=GOOD, wait_s=0),
    )
    run = simulate(with_versions(Scenario(steps, is_spread=False)))
    print(*timeline(run), sep="\n")
    assert not run.crash
    requested = {"other-service": {OTHER.name}, "scale": {web.name}}
    found = list(problems(History(run), requested.get(command, set())))
    assert not found, "; ".join(found)


def problems(history: History, requested: set[str]):
    plan = history.run.results[-1]
    assert plan.command.exit_code in {0, 2}, plan.command.stderr
    if not is_serving(history, WEB.host, plan.started_s):
        yield "no version without a flaw serves"
    workers = [task for task in history.running(plan.started_s) if task.service == WORKER.name]
    if [history.service_of(task).release for task in workers] != [WORKER.release]:
        yield "the worker has not returned to its good release"
    good, *bad = plan.history
    if good["outcome"] != "succeeded":
        yield f"the history calls the good revision {good['outcome']}"
    if bad[-1]["outcome"] != "failed":
        yield f"the history calls the bad revision {bad[-1]['outcome']}"
    for change in unexplained_changes(plan, history.periods[-1].before.file, requested):
        yield f"the plan has {change}"
    yield from map(str, access.violations(history))
