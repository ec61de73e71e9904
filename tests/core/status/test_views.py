"""One table of situations, and every view of a service's status checked against it."""

import json
from dataclasses import dataclass

import pytest

from swarmpy.cli.flags.base import ListFlags
from swarmpy.cli.output.services import show_services
from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.client.watch.progress import progress_of
from swarmpy.core.model.service import is_job
from swarmpy.core.release.outcome import evaluate_outcome
from swarmpy.core.scheduler.explain import ExplainInput, explain_service
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.status.service import ServiceLookup, service_status
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.status import replicas_of, service_badge
from swarmpy.dockerapi.swarm.service_view import with_task_counts
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.counts import ReplicaCounts, job_counts
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.deploy.history.stack_revisions import state_of
from swarmpy.manager.health.metrics import RestartCounter, cluster_metrics
from swarmpy.manager.health.summary import health_of
from swarmpy.pb import objects_pb2 as o
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.control_pb2 import ListServicesRequest, ListStacksRequest
from swarmpy.pb.objects_pb2 import Verdict
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED, ServiceSpec
from tests.manager.health.states import MINUTE, NOW, changed, snapshot, task
from tests.manager.one_manager import leader_context, put
from tests.support import builders as b

ONCE = {"restart": {"condition": t.RESTART_CONDITION_ON_FAILURE}}
COMPLETED = {"state": t.TASK_STATE_COMPLETE, "desired_state": t.TASK_STATE_COMPLETE, "spec": ONCE}
ABANDONED = {"state": t.TASK_STATE_FAILED, "desired_state": t.TASK_STATE_COMPLETE}
STARTING = {"state": t.TASK_STATE_STARTING, "age": 0}
PENDING = {"state": t.TASK_STATE_PENDING, "on": "", "pending_reason": "no memory"}
CRASHED = {"state": t.TASK_STATE_FAILED, "desired_state": t.TASK_STATE_SHUTDOWN, "age": 1}
LOOPING = {**STARTING, "previous": {"task_id": "t", "restarts": 3, "exit_code": 1}}
NODES = [b.node("n1"), b.node("n2"), b.node("down", state=t.NODE_STATE_DOWN)]
OUTCOMES = {
    "done": o.REVISION_OUTCOME_SUCCEEDED,
    "waits": o.REVISION_OUTCOME_IN_PROGRESS,
    "fails": o.REVISION_OUTCOME_FAILED,
}


def service(name="web", *, spec=None, job=None, **mode):
    row = b.service(name, changed(ServiceSpec(name=name, task=b.task_spec(), **mode), **spec or {}))
    return changed(row, stack_id="st", updated_at_ms=NOW, job=job and {"spec_version": 1, **job})


def replicated(replicas, name="web", **spec):
    return service(name, replicated={"replicas": replicas}, spec=spec)


def after(name):
    return [{"service": name, "condition": DEPENDENCY_CONDITION_COMPLETED}]


GLOBAL = service(**{"global": {}})
FAILED_JOB = {
    "replicated_job": {"completions": 1},
    "job": {"state": o.JOB_STATE_FAILED, "message": "x"},
}


@dataclass
class Case:
    service: o.Service
    tasks: list[tuple[int, dict]]
    counts: tuple[int, int, int]
    """Ready, desired and completed replicas."""
    state: str
    deployment: str
    problem: str = ""
    listed: str = ""
    """The REPLICAS column, unless it is ready/desired."""
    docker: tuple[int, int, int] | None = None
    kubernetes: tuple[int, int] | None = None
    """The last two are given where the API deliberately differs from `counts`."""
    others: tuple[o.Service, ...] = ()

    def tables(self):
        tasks = [
            task(slot, of=self.service, id=f"t{number}", sequence=number, **fields)
            for number, (slot, fields) in enumerate(self.tasks)
        ]
        for row in tasks:
            row.slot = self.tasks[row.sequence][0]
        services, stacks = [self.service, *self.others], [o.Stack(id="st", name="s")]
        return {"nodes": NODES, "stacks": stacks, "services": services, "tasks": tasks}

    def cache(self):
        cache = ObjectCache()
        cache.take(Changes(1, True, tuple(r for rows in self.tables().values() for r in rows), ()))
        return cache


# fmt: off
CASES = {
    "all ready": Case(replicated(2), [(1, {}), (2, {})], (2, 2, 0), "healthy", "done"),
    "scaled to zero": Case(replicated(0), [], (0, 0, 0), "no replicas", "done"),
    "one of two has exited with 0": Case(
        replicated(2), [(1, {}), (2, COMPLETED)], (1, 1, 1), "healthy", "done",
        listed="1/1, 1 completed", docker=(1, 2, 0), kubernetes=(1, 2)),
    "the only one has exited with 0": Case(
        replicated(1), [(1, COMPLETED)], (0, 0, 1), "complete", "done",
        listed="1/1 completed", docker=(0, 1, 0), kubernetes=(0, 1)),
    "one is starting": Case(
        replicated(2), [(1, {}), (2, STARTING)], (1, 2, 0), "starting", "waits"),
    "one has no task yet": Case(replicated(2), [(1, {})], (1, 2, 0), "starting", "waits"),
    "two tasks share a slot and the other slot is starting": Case(
        replicated(2), [(1, {}), (1, {}), (2, STARTING)], (1, 2, 0), "starting", "waits",
        docker=(2, 2, 0), kubernetes=(2, 2)),
    "one is not ready": Case(
        replicated(1), [(1, {"status": {"unready": True}})], (0, 1, 0), "not ready", "waits",
        "TasksNotReady", docker=(1, 1, 0)),
    "one is unschedulable": Case(
        replicated(2), [(1, {}), (2, PENDING)], (1, 2, 0), "pending", "waits", "TasksPending"),
    "one is not restarted": Case(
        replicated(2), [(1, {}), (2, ABANDONED)], (1, 2, 0), "failing", "fails", "TasksFailing"),
    "one is in a crash loop": Case(
        replicated(1), [(1, CRASHED)] * 3 + [(1, LOOPING)], (0, 1, 0), "failing", "fails",
        "TasksFailing"),
    "a crash loop continues after a stop": Case(
        replicated(1), [(1, {**STARTING, "previous": {"task_id": "t", "failures": 9}})],
        (0, 1, 0), "failing", "waits", "TasksFailing"),
    "a stateful replica's node is down": Case(
        service(stateful={"replicas": 1}), [(1, {"on": "down"})], (0, 1, 0), "not ready", "waits",
        "TasksNotReady", docker=(1, 1, 0)),
    "a replica below the partition is not updated": Case(
        service(stateful={"replicas": 2, "partition": 1}), [(1, {"spec_version": 7}), (2, {})],
        (2, 2, 0), "healthy", "done"),
    "a global service's node is down": Case(
        GLOBAL, [(0, {}), (0, {"on": "down"})], (1, 2, 0), "not ready", "done", "TasksNotReady",
        docker=(2, 2, 0)),
    "a global service has no task yet": Case(
        GLOBAL, [], (0, 2, 0), "starting", "waits", docker=(0, 0, 0)),
    "it waits for a dependency": Case(
        replicated(1, depends_on=after("migrate")), [], (0, 1, 0), "waiting", "waits",
        others=(service("migrate", replicated_job={"completions": 1}),)),
    "its dependency has failed": Case(
        replicated(1, depends_on=after("migrate")), [], (0, 1, 0), "not ready", "waits",
        "TasksNotReady", others=(service("migrate", **FAILED_JOB),)),
    "its dependency waits for one that has failed": Case(
        replicated(1, depends_on=after("seed")), [], (0, 1, 0), "not ready", "waits",
        "TasksNotReady", others=(
            replicated(1, "seed", depends_on=after("migrate")),
            service("migrate", **FAILED_JOB))),
    "a job is running": Case(
        service(replicated_job={"completions": 2}), [(1, COMPLETED), (2, {})], (1, 1, 1),
        "running", "waits", listed="1/2 completed, 1 running", docker=(1, 2, 1)),
    "a job has failed": Case(
        service(**FAILED_JOB), [(1, ABANDONED)], (0, 1, 0), "failed", "fails", "JobFailed",
        listed="0/1 completed, failed"),
    "a global job has completed": Case(
        service(global_job={}, job={"state": o.JOB_STATE_COMPLETE}),
        [(0, COMPLETED), (0, {**COMPLETED, "on": "n2"})], (0, 0, 2), "complete", "done",
        listed="2/2 completed, 0 running"),
}
# fmt: on


@pytest.fixture(params=CASES.values(), ids=CASES)
def case(request):
    return request.param


def shown(case):
    """Return the pair that a view with two numbers shows."""
    ready, desired, completed = case.counts
    return (completed, completed + desired) if is_job(case.service) else (ready, desired)


async def test_listings(case, capsys):
    ready, desired, completed = case.counts
    ctx = await leader_context()
    await put(ctx.store, **case.tables())
    async with ctx.store.update() as tx:
        tx.nodes.delete(ctx.node_id)
    response = await Services(ctx).list_services(ListServicesRequest())
    [tally] = [item for item in response.tallies if item.service_id == "web"]
    assert (tally.running, tally.wanted, tally.completed) == (ready, shown(case)[1], completed)
    show_services(response, ListFlags())
    [line] = [line for line in capsys.readouterr().out.splitlines() if line.startswith("web")]
    assert f"  {case.listed or f'{ready}/{desired}'}  " in line
    [stack] = (await Stacks(ctx).list_stacks(ListStacksRequest())).stacks
    assert (stack.tasks_running, stack.tasks_wanted - len(case.others)) == (ready, desired)


def test_health_and_metrics(case):
    ready, desired, _ = case.counts
    state = snapshot(**case.tables())
    health = health_of(state)
    reasons = [item.reason for item in health.problems if item.name == "web"]
    assert reasons == ([case.problem] if case.problem else [])
    if is_job(case.service):
        return
    totals, others = health.totals, sum(not is_job(row) for row in case.others)
    assert (totals.replicas_ready, totals.replicas_desired - others) == (ready, desired)
    assert totals.services_healthy == (case.state in {"healthy", "complete", "no replicas"})
    values = {
        sample.name: sample.value
        for family in cluster_metrics(state, RestartCounter())
        for sample in family.samples
        if sample.labels.get("service") == "web"
    }
    assert values["swarmpy_service_replicas_ready"] == ready
    assert values["swarmpy_service_replicas_desired"] == desired


def test_a_missing_replica_becomes_a_problem(case):
    ready, desired, _ = case.counts
    problems = health_of(snapshot(now=NOW + 2 * MINUTE, **case.tables())).problems
    is_missing = ready < desired and not is_job(case.service)
    assert any(item.name == "web" for item in problems) == bool(is_missing or case.problem)


def test_dashboard(case):
    state = SwarmState()
    for table, rows in case.tables().items():
        for row in rows:
            state.put(table, row)
    badge = service_badge(state, case.service, NOW)
    assert (badge.label, replicas_of(state, case.service).progress) == (case.state, shown(case))
    assert (badge.tone in {"bad", "warn"}) == bool(case.problem)


def test_waiting(case):
    cache = case.cache()
    replicas = Replicas(case.service, cache.tasks_of(case.service.id), cache.tables["nodes"])
    progress = progress_of(replicas, since_version=-1, asked_spec_version=1)
    assert (progress.running, progress.wanted, progress.completed) == (*shown(case), case.counts[2])
    assert progress.done == (case.deployment == "done")
    assert bool(progress.failing) == (case.deployment == "fails")


def test_stack_outcome(case):
    revision = o.StackRevision(
        spec_versions={"web": 1}, outcome=o.REVISION_OUTCOME_IN_PROGRESS, created_at_ms=NOW - 9
    )
    state = state_of(snapshot(**case.tables()).view, "st")
    assert evaluate_outcome(revision, state, NOW).outcome == OUTCOMES[case.deployment]


def test_why(case):
    ready, desired, _ = case.counts
    tables = case.tables()
    state = ExplainInput(NODES, tables["services"], tables["tasks"], NOW)
    expected = f" {ready} of {desired} tasks " if desired else "has completed"
    summary = explain_service(case.service, state).summary
    assert (expected if case.tasks else "has no tasks") in summary


def test_docker_api(case):
    text = with_task_counts('{"ID":"web"}', case.service, case.tables()["tasks"])
    assert tuple(json.loads(text)["ServiceStatus"].values()) == (case.docker or case.counts)


def test_kubernetes_api(case):
    ready, desired, completed = case.counts
    view = ClusterView(case.cache())
    if is_job(case.service):
        counts = job_counts(view, case.service)
        assert (counts["ready"], counts["succeeded"]) == (ready, completed)
    else:
        counts = ReplicaCounts.of(view, case.service)
        assert (counts.ready, counts.desired) == (case.kubernetes or (ready, desired))


@pytest.mark.parametrize(
    ("state", "error", "hints"),
    [
        (t.TASK_STATE_COMPLETE, "", ['restart: "no"']),
        (t.TASK_STATE_FAILED, "health check failed: connection refused", ["start_period"]),
        (t.TASK_STATE_FAILED, "terminated with exit code 1", []),
    ],
)
def test_every_view_gives_the_hint_for_a_restart_that_compose_would_not_make(state, error, hints):
    row = replicated(1)
    restarted = b.task(of=row, on="n1", state=t.TASK_STATE_STARTING)
    restarted.previous.CopyFrom(
        o.PreviousAttempt(task_id="t", restarts=3, state=state, error=error)
    )
    replicas = Replicas(row, [restarted], {})
    lookup = ServiceLookup({}.get, lambda _: replicas, lambda _: Verdict())
    [problem] = service_status(row, lookup, NOW).problems
    texts = (
        problem.remedy,
        explain_service(row, ExplainInput(NODES, [row], [restarted], NOW)).summary,
        progress_of(replicas, since_version=0, asked_spec_version=1).hint,
    )
    for text in texts:
        assert [hint for hint in ('restart: "no"', "start_period") if hint in text] == hints


def test_a_replica_that_passes_its_health_check_again_has_no_hint():
    row = replicated(1)
    recovered = b.task(of=row, on="n1", state=t.TASK_STATE_RUNNING)
    recovered.previous.error = "health check failed"
    assert Replicas(row, [recovered], {}).restart_hint == ""
