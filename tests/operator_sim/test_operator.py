"""The operator itself: determinism, stored scenarios, excuses, shrinking and printed scripts."""

import random
import subprocess
from collections import Counter
from copy import deepcopy
from dataclasses import replace

import pytest

from swarmpy.core.release.composition import Composition
from swarmpy.manager.auth.namespaces import Namespaces
from tests.operator_sim import __main__ as command
from tests.operator_sim import known_failures
from tests.operator_sim.driver import FAULTS
from tests.operator_sim.generate import RESTORE_AND_UNDO, generate, slip_after
from tests.operator_sim.observations import Command, Line, Run, StepResult
from tests.operator_sim.oracle import check, data
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.violation import Excuse
from tests.operator_sim.rewording import reword
from tests.operator_sim.scenario import (
    File,
    Mount,
    Scenario,
    Service,
    Step,
    Volume,
    from_json,
    to_json,
    with_versions,
)
from tests.operator_sim.script import shell_script
from tests.operator_sim.shrink import shrink
from tests.operator_sim.simulated import simulate
from tests.operator_sim.trace import timeline

WEB = Service("web", has_health_check=True, published=8080, mounts=(Mount("/mnt/data", "data"),))
UPDATE = with_versions(
    Scenario(tuple(Step("deploy", file=File((replace(WEB, release=n),))) for n in (1, 2)))
)


@pytest.fixture(scope="module")
def update_and_wait():
    return simulate(replace(UPDATE, steps=(*UPDATE.steps, Step("wait", wait_s=2))))


@pytest.fixture(scope="module")
def update_stop_and_start():
    first, second = (File((replace(WEB, release=n), Service("db", release=n))) for n in (1, 2))
    steps = (Step("deploy", file=first), Step("deploy", file=second, name="db"))
    return simulate(with_versions(Scenario((*steps, Step("stack-stop"), Step("stack-start")))))


def test_a_good_update_keeps_every_promise():
    run = simulate(UPDATE)
    old, new = run.tasks
    assert list(new.found["/mnt/data"].values()) == [len(old.writes_s)]
    assert {request.task_id for request in run.requests} >= {old.id, new.id}
    assert [result.command.exit_code for result in run.results] == [0, 0]
    assert check(run) == []


@pytest.mark.parametrize(
    ("kind", "falsify"),
    [
        ("missing-data", lambda run: run.tasks[1].found["/mnt/data"].clear()),
        ("two-writers", lambda run: setattr(run.tasks[0], "ended_s", run.tasks[1].started_s + 1)),
        ("deleted-data", lambda run: run.results[1].stored.clear()),
        ("failed-requests", lambda run: setattr(run.requests[-5], "error", "refused")),
        ("false-failure", lambda run: setattr(run.results[1].command, "exit_code", 4)),
        ("false-history", lambda run: run.results[1].history[-1].update(outcome="superseded")),
        ("false-rollback", lambda run: run.results[1].history[0].update(outcome="failed")),
    ],
)
def test_one_wrong_observation_is_a_violation(update_and_wait, kind, falsify):
    run = deepcopy(update_and_wait)
    run.results[2].history = run.results[1].history
    falsify(run)
    assert [violation.kind for violation in check(run)] == [kind]


@pytest.mark.parametrize(
    ("kind", "falsify"),
    [
        ("other-service-changed", lambda web, _: setattr(web[0], "version", 2)),
        ("wrong-count", lambda web, ends_s: setattr(web[0], "ended_s", ends_s[2] + 1)),
        ("runs-while-stopped", lambda web, ends_s: setattr(web[1], "started_s", ends_s[2] + 1)),
    ],
)
def test_stops_and_deployments_of_one_service_are_checked(update_stop_and_start, kind, falsify):
    run = deepcopy(update_stop_and_start)
    assert check(run) == []
    web = [task for task in run.tasks if task.service == "web"]
    falsify(web, [result.command.ended_s for result in run.results])
    assert kind in {violation.kind for violation in check(run)}


@pytest.mark.long
def test_a_restore_that_starts_the_failed_release_is_a_violation(monkeypatch):
    def deploy(release, flaw=""):
        web = replace(WEB, mounts=(), release=release, flaw=flaw)
        services = (
            Service("db", mounts=WEB.mounts),
            Service("migrate", role="migration", release=release),
            web,
        )
        return Step("deploy", file=File(services, has_backup=True), wait_s=60)

    steps = (deploy(1), deploy(2, "crash"), Step("stack-backup"), Step("stack-restore", wait_s=30))
    scenario = with_versions(Scenario(steps))
    assert check(simulate(scenario)) == []
    plan = "swarmpy.manager.storage.stack_restore.plan"
    monkeypatch.setattr(f"{plan}.release_for", lambda _, revisions: Composition(revisions[-1], {}))
    assert "restore-other-release" in {violation.kind for violation in check(simulate(scenario))}


@pytest.mark.long
def test_a_restore_that_cannot_be_undone_is_a_violation(monkeypatch):
    deploy = Step("deploy", file=File((WEB,), has_backup=True))
    scenario = with_versions(Scenario((deploy, *RESTORE_AND_UNDO)))
    run = simulate(scenario)
    assert {result.command.exit_code for result in run.results} == {0}
    assert check(run) == []

    async def save_nothing(_self):
        pass

    job = "swarmpy.manager.storage.stack_restore.job.StackRestoreJob"
    monkeypatch.setattr(f"{job}._save_current_data", save_nothing)
    assert "restore-not-undone" in {violation.kind for violation in check(simulate(scenario))}


@pytest.mark.long
def test_a_risk_that_goes_ahead_without_consent_is_a_violation(monkeypatch):
    steps = slip_after(random.Random(0), Step("deploy", file=File((WEB,))))
    scenario = with_versions(Scenario(tuple(steps)))
    run = simulate(scenario)
    assert [result.command.exit_code for result in run.results] == [0, 6]
    assert check(run) == []
    monkeypatch.setattr("swarmpy.core.findings.consent.Consent.refused", lambda *_: [])
    assert "risk-ignored" in {violation.kind for violation in check(simulate(scenario))}


def test_snapshots_are_checked_while_a_stack_is_removed(monkeypatch):
    web = replace(WEB, mounts=(Mount("/mnt/data", "db_data"),))
    deploy = Step("deploy", file=File((web,), volumes=(Volume("db_data", keep=5),)))
    steps = (deploy, Step("backup", name="db_data"), Step("remove", wait_s=15), deploy)
    scenario = with_versions(Scenario(steps))
    assert check(simulate(scenario)) == []
    # The fault: every listing selects by namespace alone, and the removal changes that.
    of_object = Namespaces.of_object
    monkeypatch.setattr("swarmpy.manager.storage.backups.api.caller_may", lambda *_: False)
    monkeypatch.setattr(
        "swarmpy.manager.storage.backups.api.visible_snapshots",
        lambda found, namespace, _id: [one for one in found if one.tags["namespace"] == namespace],
    )
    monkeypatch.setattr(
        Namespaces,
        "of_object",
        lambda self, row: "shop_db" if getattr(row, "origin_stack", "") else of_object(self, row),
    )
    assert "protection-shrinks" in {violation.kind for violation in check(simulate(scenario))}


def test_kept_data_is_checked_after_a_clean_up_of_another_namespace(monkeypatch):
    deploy = Step("deploy", file=File((replace(WEB, mounts=(Mount("/mnt/data", "data"),)),)))
    steps = (deploy, Step("remove", wait_s=15), Step("clean-default", wait_s=0), deploy)
    scenario = with_versions(Scenario(steps))
    assert check(simulate(scenario)) == []
    monkeypatch.setattr("swarmpy.kubernetes.encode.volume.claim_of", lambda *_: ("default", "data"))
    assert 1 in {violation.promise for violation in check(simulate(scenario))}


def test_the_rollback_of_a_task_without_traffic_does_not_wait_for_a_pull():
    example = known_failures.EXAMPLES / "rollback-pulls-first.json"
    lines = simulate(from_json(example.read_text())).results[-1].command.lines
    progress = [line.text for line in lines if "rolled back" in line.text]
    assert progress
    assert not any("pulling" in text for text in progress)


def test_the_rollback_of_a_stack_that_was_stopped_ends_when_the_previous_version_serves():
    example = known_failures.EXAMPLES / "failed-migration-after-a-stop.json"
    lines = simulate(from_json(example.read_text())).results[-1].command.lines
    [row] = (line.text for line in lines if line.text.startswith("shop_web  "))
    assert "previous (revision 1)  " in row


def commits(*steps, approves=False):
    """Run `UPDATE`, and then these steps, with each deployment as a commit."""
    steps = (*UPDATE.steps, *steps)
    pushed = (replace(x, commit="poll", approves=approves) if x.file else x for x in steps)
    return simulate(with_versions(Scenario(tuple(pushed))))


def test_the_records_of_commits_and_of_a_manual_rollback_are_checked():
    run = commits(Step("rollback"))
    assert check(run) == []

    def kinds(falsify):
        _, pushed, rolled_back = (copy := deepcopy(run)).results
        falsify(pushed.source["commits"][-1], rolled_back)
        return {violation.kind for violation in check(copy)}

    assert kinds(lambda row, _: row.update(state="failed")) == {"false-outcome"}
    assert kinds(lambda row, _: row.update(deployed_at_ms=1)) == {"commit-repeated"}
    assert kinds(lambda row, _: row.update(id="another")) == {"commit-ignored"}
    assert kinds(lambda _, last: last.source.update(drift="")) == {"silent-drift"}
    again = run.results[1].history[-1] | {"number": 4}
    assert kinds(lambda _, last: last.history.append(again)) == {"commit-repeated", "undone"}


def test_only_an_approval_excuses_a_commit_that_leaves_data_behind():
    renamed = File((replace(WEB, mounts=(Mount("/mnt/data", "data2"),)),))
    run = commits(Step("deploy", file=renamed), approves=True)
    assert check(run) == []
    run.results[-1].commit.is_approved = False
    assert [violation.kind for violation in check(run)] == ["other-data"]


@pytest.mark.parametrize(
    ("at_s", "text", "excuses"),
    [
        (9, "risk: shop_data is new [StartsEmpty]", True),
        (11, "risk: shop_data is new [StartsEmpty]", False),
        (9, "risk: shop_data2 is new [StartsEmpty]", False),
        (9, "risk: shop_data starts empty [LessProtection]", False),
        (9, "warning: shop_data starts empty", False),
    ],
)
def test_an_excuse_needs_the_code_and_the_object_and_ends_with_its_revision(at_s, text, excuses):
    applied, revision = Line(0, "updated service shop_web"), {"number": 2, "reason": "step-2"}
    first = Command([], 0, 12, 0, [applied, Line(at_s, text)])
    results = [
        StepResult(UPDATE.steps[0], "", 0, 20, command=first),
        StepResult(UPDATE.steps[1], "", 20, command=Command([], 20, 21, 0), history=[revision]),
    ]
    history, excuse = History(Run(UPDATE, results=results)), Excuse(("shop_data",), "StartsEmpty")
    assert bool(history.excusing_code(excuse, 10)) == excuses
    assert not history.excusing_code(excuse, 30)


def test_a_volume_whose_services_cannot_share_a_node_is_announced():
    services = (replace(WEB, node="m1"), Service("db", node="w1", mounts=WEB.mounts))
    run = simulate(with_versions(Scenario((Step("deploy", file=File(services)),), workers=1)))
    assert "volume shop_data has a separate copy on each node" in run.results[0].command.stderr
    assert [violation.kind for violation in data.violations(History(run))] == ["missing-data"]
    assert check(run, cases := Counter()) == []
    assert cases["excused: missing-data by VolumeSplit"] == 1


def test_seeds_draw_every_fault_and_size_and_survive_storage():
    scenarios = [generate(seed) for seed in range(200)]
    assert {step.action for one in scenarios for step in one.steps} >= set(FAULTS)
    assert {len(one.nodes) for one in scenarios} == {1, 2, 3, 5}
    assert {step.commit for one in scenarios for step in one.steps} == {"", "poll", "now"}
    assert all(from_json(to_json(one)) == one for one in scenarios)


@pytest.mark.long
def test_a_seed_always_gives_the_same_run():
    assert timeline(simulate(generate(1))) == timeline(simulate(generate(1)))


def test_shrinking_leaves_only_what_the_failure_needs():
    def has_flawed_writer(scenario):
        services = [one for _, file in scenario.files for one in file.active]
        return any(one.flaw and one.mounts for one in services)

    scenario = next(filter(has_flawed_writer, map(generate, range(100))))
    small = shrink(scenario, has_flawed_writer)
    [step], [service] = small.steps, small.steps[0].file.services
    assert (small.nodes, len(service.mounts), step.has_plan) == (["m1"], 1, False)
    assert (service.has_health_check, service.published, service.replicas) == (False, 0, 1)


def test_the_script_of_every_example_is_valid_shell():
    for path in sorted(known_failures.EXAMPLES.glob("*.json")):
        scenario = from_json(path.read_text())
        results = [StepResult(step, "m1", 0) for step in scenario.steps]
        script = shell_script(Run(scenario, results=results))
        subprocess.run(["bash", "-n"], input=script, text=True, check=True)


@pytest.mark.slow
def test_an_unknown_failure_fails_the_run_and_is_printed_as_a_script(monkeypatch, capsys, tmp_path):
    renamed = File((replace(WEB, mounts=(Mount("/mnt/data", "data2"),)), Service("worker")))
    steps = (*UPDATE.steps, Step("deploy", file=renamed), Step("rollback"))
    monkeypatch.setattr(command, "generate", lambda _: with_versions(Scenario(steps, workers=1)))
    monkeypatch.setattr(known_failures, "KNOWN_FAILURES", {})
    monkeypatch.setattr(History, "excusing_code", lambda *_: "")
    assert command.main(["--seeds", "1"]) == 1
    assert command.main(["--seed", "0", "--save", str(tmp_path / "small.json")]) == 1
    script = capsys.readouterr().out.partition("#!/bin/bash")[2]
    assert script.count("swarmpy stack deploy") == 2
    assert "data2:/mnt/data" in script
    assert "worker" not in script
    assert from_json((tmp_path / "small.json").read_text()).nodes == ["m1"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
@pytest.mark.sample(2)
def test_rewording_the_catalogue_changes_no_decision(seed, monkeypatch):
    def decisions():
        run, cases = simulate(generate(seed)), Counter()
        steps = [
            (x.command and x.command.exit_code, x.commit and x.commit.state) for x in run.results
        ]
        return steps, run.tasks, run.requests, [one.kind for one in check(run, cases)], cases

    before = decisions()
    reword(monkeypatch)
    assert decisions() == before
