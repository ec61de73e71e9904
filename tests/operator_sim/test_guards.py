"""The operator finds faults that it was not told of: disabling a safeguard makes a seed fail."""

from dataclasses import replace

import pytest

from swarmpy.agent.offline.files import AssignmentFiles
from swarmpy.agent.tasks import task_step
from swarmpy.core.container.restarts import offline_start
from swarmpy.core.health import decision as health_decision
from swarmpy.core.orchestrator import replacement
from swarmpy.core.release import probation
from swarmpy.core.release.rollback.services import Rollback
from swarmpy.core.status import service as service_status
from swarmpy.core.storage import affinity, anonymous, host_paths, notes
from swarmpy.core.storage.leases import decision
from swarmpy.core.storage.volumes import binding
from swarmpy.manager.controllers import allocator
from swarmpy.manager.deploy import deployment, stack_changes, stack_preview
from swarmpy.manager.dispatcher import balancers
from swarmpy.manager.git import attempt
from swarmpy.manager.health import slow_disks
from swarmpy.manager.storage import preview
from swarmpy.manager.storage.backups import retention
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_PER_NODE
from tests.operator_sim import short_cuts
from tests.operator_sim.generate import generate, without_commits
from tests.operator_sim.known_failures import name_of
from tests.operator_sim.oracle import check
from tests.operator_sim.scenario import File, Mount, Scenario, Service, Step, to_json, with_versions
from tests.operator_sim.simulated import simulate

pytestmark = [pytest.mark.slow, pytest.mark.timeout(7200)]

SEEDS = range(200)
HOLD = "a risk to data holds a commit"
remove_stack = stack_changes.StackChanges.remove
STOP_AT_ONCE = (task_step, "apply_health_rule", lambda _task, observed, _now_ms: observed)
"""As in release 0.5, a node stops every task as soon as it is unhealthy."""

# Name -> the promise; and for each part of the safeguard its module, name and replacement.
GUARDS = {
    "a volume is bound, or a warning says that it is not": (
        1, binding, "choose", lambda *_: binding.Choice(VOLUME_BINDING_PER_NODE),
        notes, "volume_notes", lambda *_, **__: (),
    ),
    "stack rm keeps volumes": (
        1, stack_changes.StackChanges, "remove",
        lambda *args, **_: remove_stack(*args, volumes=True),
    ),
    "a host path keeps its tasks": (1, host_paths, "keeps_own_model", lambda _: True),
    "a departing writer is awaited": (
        1, affinity.DepartingWriters, "wait_reason", lambda *_: "",
        allocator, "wait_reason", lambda *_: "",
    ),
    "a slot gets its anonymous volume": (1, anonymous, "may_mount", lambda *_: False),
    "a changed source is announced": (1, preview, "data_warnings", lambda _: ()),
    HOLD: (1, attempt.Attempt, "_require_accepted", lambda _: None),
    "a standby holds a start after a boot": (1, offline_start, "volume_hold", lambda *_: None),
    "a node stores its assignments": (6, AssignmentFiles, "load", lambda _: None),
    "traffic is held": (2, balancers, "hold_s", lambda *_: 0.0),
    "the previous version returns": (
        2, replacement, "previous_version", lambda *_: None, Rollback, "steps", lambda _: [],
    ),
    "a crash loop fails its revision": (2, probation, "has_crashed", lambda _: False),
    "a lost dependency excuses crashes": (2, probation.Probation, "calm_since_ms", lambda *_: 0),
    "a slow start keeps running": (1, *STOP_AT_ONCE),
    "a hung server is replaced": (6, health_decision, "replacement_wait_ms", lambda _: None),
    "retention follows keep": (
        3, retention, "expired_ids", lambda snapshots, _: [one.id for one in snapshots[:-1]],
    ),
    "a standby takes over": (3, decision, "max_age_s", lambda _: -3600.0),
    "services have problems": (4, service_status, "_problems", lambda *_: []),
    "nodes have problems": (4, slow_disks, "node_problems", lambda _: ()),
    "a plan lists its tasks": (5, stack_preview, "forecast", lambda *_: []),
    "a stack removes only its own services": (
        5, deployment, "_take_ownership",
        lambda tx, stack, *specs: deployment.deployment_pruning(tx.view, stack.id, *specs),
    ),
}  # fmt: skip

NEEDS = {
    HOLD: ['"commit"'],
    "a standby holds a start after a boot": ['"standby"', '"number": 110'],
    "a node stores its assignments": ['"@managers"'],
    "a crash loop fails its revision": ['"late-crash"'],
    "a lost dependency excuses crashes": ['"needs"'],
    "a slow start keeps running": ['"slow-start"', '"pages"'],
    "a hung server is replaced": ['"hang"'],
    "retention follows keep": ['"backup"'],
    "a standby takes over": ['"standby": "auto"'],
    "a stack removes only its own services": ['"apply"'],
}
"""Scenarios whose JSON lacks one of these are skipped, since they hardly reach the safeguard."""


def test_every_part_of_a_safeguard_exists():
    """A rename would otherwise be noticed only in the long tier."""
    for _, *patches in GUARDS.values():
        for owner, name in zip(patches[::3], patches[1::3], strict=True):
            assert callable(getattr(owner, name))


@pytest.mark.parametrize(
    ("settings", "next_step", "kind"),
    [
        (
            {"flaw": "slow-start", "start_s": 40, "mounts": (Mount("/mnt/data", "data"),)},
            Step("wait", wait_s=40),
            "start-interrupted",
        ),
        ({"flaw": "wrong-check"}, Step("wait", wait_s=20), "start-interrupted"),
        ({}, Step("hang", name="web", number=1, wait_s=40), "replaced-early"),
    ],
)
def test_stopping_an_unhealthy_task_at_once_is_a_violation(settings, next_step, kind, monkeypatch):
    web = Service("web", has_health_check=True, has_short_check=True, published=8080, **settings)
    scenario = with_versions(Scenario((Step("deploy", file=File((web,))), next_step)))
    assert check(simulate(scenario)) == []
    monkeypatch.setattr(*STOP_AT_ONCE)
    assert kind in {violation.kind for violation in check(simulate(scenario))}


@pytest.mark.long
@pytest.mark.parametrize(
    ("safeguard", "kind"),
    [
        ("core.release.rollback.services._is_working_server", "old-code-on-new-schema"),
        ("manager.deploy.history.route_versions.has_restrictions", "access-widened"),
        ("manager.service_warnings._stays_with_its_database", "old-schema-requested"),
    ],
)
def test_a_release_with_a_failing_worker_needs_its_safeguards(safeguard, kind, monkeypatch):
    db = Service("db", mounts=(Mount("/mnt/data", "data"),))
    web = Service("web", has_health_check=True, host="web.example", order="start-first")
    good = File((db, replace(web, is_restricted=True), Service("worker")))
    bad = File((db, replace(web, image_tag=2), Service("worker", flaw="early-crash")))
    steps = (Step("deploy", file=good), Step("deploy", file=bad, wait_s=45), Step("rollback"))
    scenario = with_versions(Scenario(steps))
    assert check(simulate(scenario)) == []
    monkeypatch.setattr(f"swarmpy.{safeguard}", lambda *_: False)
    assert kind in {violation.kind for violation in check(simulate(scenario))}


@pytest.mark.long
@pytest.mark.parametrize("name", ["beat", "digest"])
def test_a_short_cut_causes_a_double_run_without_the_wait(name, monkeypatch):
    beat, digest, _ = short_cuts.SERVICES
    file = File((beat, replace(digest, start_s=150)))  # the run outlasts the cut
    deployment = Step("deploy", file=file, wait_s=65)
    cut = Step("unplug", node=f"@{name}", number=30, wait_s=30)
    scenario = with_versions(Scenario((deployment, cut), managers=3))
    assert check(simulate(scenario)) == []
    monkeypatch.setattr("swarmpy.core.orchestrator.node_wait.DEFAULT_WAIT_MS", 0)
    found = check(simulate(scenario))
    assert any(one.kind == "double-run" and name in one.message for one in found)


@pytest.mark.long
@pytest.mark.parametrize("guard", GUARDS)
def test_a_seed_fails_without_the_safeguard(guard, monkeypatch):
    promise, *patches = GUARDS[guard]

    def breaks_promise(seed):
        scenario = generate(seed) if guard == HOLD else without_commits(seed)
        if not all(word in to_json(scenario) for word in NEEDS.get(guard, ())):
            return False
        found = check(simulate(scenario))
        return any(one.promise == promise and not name_of(one) for one in found)

    with monkeypatch.context() as patched:
        for index in range(0, len(patches), 3):
            patched.setattr(*patches[index : index + 3])
        seed = next(filter(breaks_promise, SEEDS), None)
    assert seed is not None
    assert not breaks_promise(seed)
    print(f"{guard}: seed {seed}")
