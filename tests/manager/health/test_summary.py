"""Which states are problems, how severe they are, and who sees them."""

import pytest

from swarmpy.core.model.service import MANUAL_ROLLBACK
from swarmpy.manager.auth.rbac import rights_of
from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.manager.health.summary import health_of, health_with_notes
from swarmpy.pb import objects_pb2 as o
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL as CRITICAL
from swarmpy.pb.monitoring_pb2 import SEVERITY_OK, HealthTotals
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING as WARNING
from tests.manager.health.states import (
    DAY,
    MINUTE,
    NOW,
    changed,
    cron_job,
    run,
    snapshot,
    task,
    web,
)
from tests.manager.one_manager import AUTHORITY, put
from tests.manager.tenants import manifest, tenants
from tests.support import builders as b

CRASHED = {"task_id": "t0", "restarts": 5, "exit_code": 1, "started_at_ms": 1, "ended_at_ms": 900}
NO_IMAGE = {"task_id": "t0", "state": t.TASK_STATE_REJECTED, "error": "no image demo:1"}
FAILED, COMPLETE = o.JOB_STATE_FAILED, o.JOB_STATE_COMPLETE


@pytest.fixture(autouse=True)
def _no_wait_for_agents(monkeypatch):
    """A new leader waits for its nodes before it reports problems, and these have no agents."""
    monkeypatch.setattr("swarmpy.manager.dispatcher.liveness.FIRST_CONTACT_S", 0)


def service(*tasks, replicas=None, **fields):
    return {"services": [web(replicas or len(tasks), **fields)], "tasks": tasks}


def node(**fields):
    return {"nodes": [changed(b.node("n1"), **fields)]}


def pending(slot):
    return task(slot, t.TASK_STATE_PENDING, age=0, on="", pending_reason="not enough memory")


def route(**tls):
    spec = {"name": "r", "matches": [{"hosts": ["a.test"]}], "filters": [{"redirect": {}}]}
    return o.Route(id="r", spec={**spec, "tls": tls})


def routed(*names, port=80, **tables):
    backends = [{"service": name, "port": port} for name in names]
    return {"routes": [o.Route(id="r", spec={"name": "r", "backends": backends})], **tables}


def behind_route(replicas=1, name="web", **port):
    ports = [{"target": 80, "mode": t.PUBLISH_MODE_ROUTED, **port}]
    return changed(web(replicas), id=name, spec={"name": name, "endpoint": {"ports": ports}})


def balanced(*tasks, **spec):
    spec = spec or {"selector": {"app": "web"}, "ports": [{"port": 80, "target": 8080}]}
    balancer = o.LoadBalancer(id="lb", spec={"name": "lb", **spec})
    for row in tasks:
        row.spec.containers[0].labels["app"] = "web"
    return routed("lb", load_balancers=[balancer], **(service(*tasks) if tasks else {}))


def dashboard(**tls):
    spec = {"dashboard": {"enabled": True, "host": "a.test", "tls": tls}}
    return {"clusters": [o.Cluster(id="c1", spec=spec)]}


def acme(left, **fields):
    row = o.Certificate(
        id="c", host="a.test", acme=True, chain_pem=b"x", expires_at_ms=NOW + left, **fields
    )
    return {"routes": [route(acme=True)], "certificates": [row]}


def in_secret(left):
    chain, key = AUTHORITY.sign_host("a.test", ttl_s=left / 1000, now_s=NOW / 1000)
    secret = o.Secret(id="k", spec={"name": "tls", "entries": {"tls.crt": chain, "tls.key": key}})
    return {"routes": [route(secret="tls")], "secrets": [secret]}


def waiting(age):
    row = o.KubernetesObject(
        id="k", group="apps", kind="Deployment", resource="deployments", namespace="a", name="web"
    )
    return {"kubernetes_objects": [changed(row, waiting="no secret", updated_at_ms=NOW - age)]}


HEALTHY = {
    "running": service(task(1), task(2)),
    "scaled to zero": {"services": [web(0)]},
    "starting": service(task(1, t.TASK_STATE_STARTING, age=MINUTE)),
    "not yet ready": service(task(1, age=MINUTE, status={"unready": True})),
    "being removed": service(pending(1), removing=True),
    "restarted once": service(task(1, age=0, previous={**CRASHED, "restarts": 1})),
    "stable after a crash loop": service(task(1, previous=CRASHED)),
    "completed as allowed": service(
        task(
            1,
            t.TASK_STATE_COMPLETE,
            desired_state=t.TASK_STATE_COMPLETE,
            spec={"restart": {"condition": t.RESTART_CONDITION_ON_FAILURE}},
        )
    ),
    "manual rollback": service(
        task(1), rollout={"state": o.ROLLOUT_STATE_ROLLED_BACK, "message": MANUAL_ROLLBACK}
    ),
    "drained node is down": node(status={"state": t.NODE_STATE_DOWN}, in_maintenance=True),
    "cron job recovered": {
        "cron_jobs": [cron_job()],
        "services": [run(1, FAILED), run(2, COMPLETE)],
    },
    "later run was pruned": {
        "cron_jobs": [cron_job(last_scheduled_at_ms=NOW)],
        "services": [run(1, FAILED)],
    },
    "short-lived certificate": acme(4 * DAY, renew_at_ms=NOW + DAY),
    "unused certificate": {**acme(-DAY), "routes": []},
    "certificate in a secret": in_secret(30 * DAY),
    "route to a load balancer": balanced(task(1, status={"ports": [{"target": 8080}]})),
    "route to a starting task": balanced(task(1, t.TASK_STATE_STARTING, age=MINUTE)),
    "one of two backends is scaled to zero": routed(
        "web",
        "green",
        services=[behind_route(), behind_route(0, "green")],
        tasks=[task(1, of=behind_route())],
    ),
    "just applied": waiting(0),
}


@pytest.mark.parametrize("state", HEALTHY.values(), ids=HEALTHY)
def test_healthy_states_have_no_problem(state):
    health = health_of(snapshot(**state))
    assert (health.severity, list(health.problems)) == (SEVERITY_OK, [])


GAVE_UP = task(1, t.TASK_STATE_FAILED, desired_state=t.TASK_STATE_COMPLETE, status={"error": "oom"})
PROBLEMS = [
    ("TasksPending", CRITICAL, "2 tasks are pending: not enough", service(pending(1), pending(2))),
    ("TasksPending", WARNING, "1 task is pending", service(task(1), pending(2))),
    ("TasksFailing", CRITICAL, "web.1 is not restarted: oom", service(GAVE_UP)),
    ("TasksFailing", CRITICAL, "0 of 1", {"services": [web(None)], "tasks": [GAVE_UP]}),
    ("TasksFailing", WARNING, "restarted 5 times", service(task(1, age=0, previous=CRASHED))),
    (
        "TasksFailing",
        CRITICAL,
        "failed to start: no image",
        service(task(1, t.TASK_STATE_PREPARING, age=0, previous=NO_IMAGE)),
    ),
    ("TasksNotReady", CRITICAL, "web.1 is not ready", service(task(1, t.TASK_STATE_STARTING))),
    (
        "TasksNotReady",
        WARNING,
        "1 of 2 replicas are ready; web.2 is not ready",
        service(
            task(1), task(2, updated_at_ms=NOW, status={"unready": True, "readiness_since_ms": NOW})
        ),
    ),
    (
        "TasksNotReady",
        CRITICAL,
        "waiting for db",
        service(replicas=1, spec={"depends_on": [{"service": "db"}]}),
    ),
    ("AllocationFailed", CRITICAL, "in use", service(replicas=1, allocation_error="80 is in use")),
    (
        "RolloutPaused",
        WARNING,
        "1 failed",
        service(task(1), rollout={"state": o.ROLLOUT_STATE_PAUSED, "message": "1 failed"}),
    ),
    (
        "RolledBack",
        WARNING,
        "1 failed",
        service(task(1), rollout={"state": o.ROLLOUT_STATE_ROLLED_BACK, "message": "1 failed"}),
    ),
    ("JobFailed", WARNING, "exit code 1", {"services": [run(1, FAILED, cron_job_id="")]}),
    (
        "CronJobFailed",
        WARNING,
        "nightly-2 failed",
        {
            "cron_jobs": [cron_job()],
            "services": [run(1, COMPLETE), run(2, FAILED), run(3, o.JOB_STATE_RUNNING)],
        },
    ),
    ("WorkloadWaiting", WARNING, "no secret", waiting(DAY)),
    ("NodeDown", CRITICAL, "down since", node(status={"state": t.NODE_STATE_DOWN})),
    (
        "NodeIncompatible",
        CRITICAL,
        "gossip 9",
        node(status={"state": t.NODE_STATE_DOWN, "incompatibility": "gossip 9"}),
    ),
    ("EngineUnavailable", CRITICAL, "timed out", node(status={"engine_silence": "timed out"})),
    ("MemoryPressure", WARNING, "9 MiB", node(status={"memory_pressure": "only 9 MiB"})),
    ("DiskPressure", WARNING, "0.5 GiB", node(status={"disk_pressure": "0.5 GiB are free"})),
    ("AddressMissing", WARNING, "10.0.0.1", node(description={"missing_addresses": ["10.0.0.1"]})),
    ("PortUnavailable", WARNING, "80/tcp", node(status={"closed_ports": [{"port": 80}]})),
    ("QuorumAtRisk", CRITICAL, "unreachable: c", {"managers": "abc", "reachable": "ab"}),
    ("ManagerUnreachable", WARNING, "4 of 5", {"managers": "abcde", "reachable": "abcd"}),
    ("CertificateExpiring", WARNING, "expires", acme(10 * DAY, renew_at_ms=NOW - DAY)),
    ("CertificateExpiring", CRITICAL, "expires", in_secret(2 * DAY)),
    ("CertificateExpired", CRITICAL, "expired", acme(-1)),
    ("CertificateExpiring", WARNING, "expires", {"now": NOW + (20 * 365 - 10) * DAY}),
    ("RouteProblem", WARNING, "web, which does not exist", routed("web")),
    ("RouteProblem", WARNING, "which has 0 replicas", routed("web", services=[behind_route(0)])),
    ("RouteProblem", WARNING, "not open", routed("web", port=81, services=[behind_route(0)])),
    (
        "RouteProblem",
        WARNING,
        "not a TCP port",
        routed("web", services=[behind_route(0, protocol=t.PROTOCOL_UDP)]),
    ),
    ("RouteProblem", WARNING, "DNS alias for a.test", balanced(external_name="a.test")),
    ("RouteProblem", WARNING, "no task has the labels app=web", balanced()),
    ("RouteProblem", WARNING, "has no selector", balanced(ports=[{"port": 80}])),
    ("RouteProblem", WARNING, "do not declare its target port", balanced(task(1))),
    (
        "RouteProblem",
        WARNING,
        "a job that has ended",
        routed(
            "web",
            services=[
                changed(
                    run(1, COMPLETE, ""),
                    spec={"name": "web", "endpoint": behind_route().spec.endpoint},
                )
            ],
        ),
    ),
    ("RouteProblem", WARNING, "secret tls does not exist", {"routes": [route(secret="tls")]}),
    ("RouteProblem", WARNING, "secret tls does not exist", dashboard(secret="tls")),
    (
        "RouteProblem",
        WARNING,
        "for a.test: refused",
        dashboard(acme=True)
        | {"certificates": [o.Certificate(id="c", host="a.test", acme=True, error="refused")]},
    ),
]


@pytest.mark.parametrize(("reason", "severity", "cause", "state"), PROBLEMS)
def test_each_fault_is_one_problem_with_a_cause_and_a_remedy(reason, severity, cause, state):
    health = health_of(snapshot(**state))
    [problem] = health.problems
    assert (problem.reason, problem.severity, health.severity) == (reason, severity, severity)
    assert cause in problem.cause
    assert all((problem.kind, problem.id, problem.name, problem.remedy))


def test_the_first_remedy_for_a_down_node_is_to_start_it():
    lost = b.node("n1", state=t.NODE_STATE_DOWN)
    [problem] = health_of(snapshot(nodes=[lost])).problems
    assert problem.remedy.startswith("start that host")
    assert problem.remedy.endswith("swarmpy node what-if n1")


def test_critical_problems_come_first_and_are_counted():
    nodes = [changed(b.node("n1"), status={"disk_pressure": "full"})]
    nodes.append(b.node("n2", state=t.NODE_STATE_DOWN))
    health = health_of(snapshot(nodes=nodes, **service(task(1), task(2, on="n2"), pending(3))))
    assert [(item.reason, item.name, item.namespace) for item in health.problems] == [
        ("NodeDown", "n2", ""),
        ("DiskPressure", "n1", ""),
        ("TasksNotReady", "web", "default"),
        ("TasksPending", "web", "default"),
    ]
    assert health.totals == HealthTotals(
        nodes=2, nodes_ready=1, managers=1, managers_reachable=1, services=1, replicas_desired=3,
        replicas_ready=1, tasks_pending=1, critical=1, warnings=3,
    )  # fmt: skip


async def test_an_account_sees_only_what_it_may_read():
    async with tenants() as swarm:
        [stack] = swarm.store.view.stacks.by("name", "a")
        [other] = swarm.store.view.stacks.by("name", "b")
        services = [
            changed(b.service(name, b.service_spec(name)), stack_id=owner.id, allocation_error="x")
            for name, owner in (("a_own", stack), ("b_foreign", other))
        ]
        down = b.node("gone", state=t.NODE_STATE_DOWN)
        await put(swarm.store, services=services, nodes=[down])

        everything = await swarm.admin.health()
        assert {"a_own", "b_foreign", "gone"} <= {item.name for item in everything.problems}
        own = await swarm.ed.health()
        assert [(item.namespace, item.name) for item in own.problems] == [("a", "a_own")]
        assert own.totals == HealthTotals(services=1, replicas_desired=1, critical=1)

        await swarm.bind("view", "b")
        names = {item.name for item in (await swarm.ed.health()).problems}
        assert "b_foreign" in names
        assert "gone" not in names


async def test_a_member_sees_the_faults_of_the_nodes_and_ports_that_they_use():
    async with tenants() as swarm:
        [stack] = swarm.store.view.stacks.by("name", "a")
        own = changed(b.service("own", b.service_spec("a_own")), stack_id=stack.id)
        own.ports.add(published=8080, target=80)
        full = {"disk_pressure": "full", "closed_ports": [{"port": 9090, "reason": "in use"}]}
        nodes = [changed(b.node(name), status=full) for name in ("used", "other")]
        nodes[1].status.closed_ports.add(port=8080, reason="in use")
        nodes[0].status.faults.add(reason="ForeignWriter", service_id="own")
        nodes[0].status.faults.add(reason="ContainerCopy", service_id="of another namespace")
        await put(swarm.store, services=[own], nodes=nodes, tasks=[task(of=own, on="used")])

        found = [one for one in (await swarm.ed.health()).problems if one.kind == "node"]
    assert [(one.reason, one.name) for one in found] == [
        ("PortUnavailable", "other"),
        ("DiskPressure", "used"),
        ("ForeignWriter", "used"),
    ]
    assert "8080" in found[0].cause
    assert "9090" not in found[0].cause
    assert found[1].remedy == "tell a cluster administrator"


async def test_memory_pressure_names_the_largest_services_that_the_reader_may_see():
    mib_by_task = {"t1": 100, "t2": 150, "t3": 900, "t4": 200, "t5": 5, "t6": 5000}
    memory_bytes = {key: mib << 20 for key, mib in mib_by_task.items()}
    async with tenants() as swarm:
        stack_ids = {row.name: row.id for row in swarm.store.view.stacks}
        own, large, medium, small = services = [
            changed(b.service(name, b.service_spec(name)), stack_id=stack_ids[name[0]])
            for name in ("a_own", "b_large", "b_medium", "b_small")
        ]
        owners = enumerate((own, own, large, medium, small), 1)
        tasks = [task(slot, of=row, on="low") for slot, row in owners]
        tasks.append(task(6, of=small, on="other"))
        nodes = [changed(b.node("low"), status={"memory_pressure": "9 MiB"}), b.node("other")]
        await put(swarm.store, services=services, nodes=nodes, tasks=tasks)
        view = swarm.store.view
    [account] = view.accounts

    def cause(rights):
        state = Snapshot(view, frozenset(), frozenset(), NOW)
        problems = health_with_notes(state, rights, (), memory_bytes).problems
        return next(one.cause for one in problems if one.reason == "MemoryPressure")

    for_admin, for_member = cause(None), cause(rights_of(view, account))
    assert for_admin.endswith(": b_large (900 MiB), a_own (250 MiB), b_medium (200 MiB)")
    assert for_member.endswith(": a_own (250 MiB)")


def test_the_consequences_of_a_failed_node_name_it():
    nodes = [b.node("n1"), b.node("n2", state=t.NODE_STATE_DOWN)]
    state = service(task(1), task(2, on="n2"), allocation_error="")
    health = health_of(snapshot(("n1", "n2"), ("n1",), nodes=nodes, **state))
    assert {one.reason: one.caused_by for one in health.problems} == {
        "NodeDown": "",
        "QuorumAtRisk": "n2",
        "TasksNotReady": "n2",
    }
    unrelated = health_of(snapshot(nodes=nodes, **service(task(1), pending(2))))
    assert [one.caused_by for one in unrelated.problems] == ["", ""]


def test_a_paused_update_follows_from_its_failing_tasks():
    state = service(task(1, age=0, previous=CRASHED), rollout={"state": o.ROLLOUT_STATE_PAUSED})
    found = {one.reason: one.caused_by for one in health_of(snapshot(**state)).problems}
    assert found == {"TasksFailing": "", "RolloutPaused": "s1"}


@pytest.mark.parametrize(("age", "reasons"), [(5000, []), (MINUTE, ["TasksPending"])])
def test_a_task_that_waits_for_a_move_is_a_problem_only_if_that_lasts(age, reasons):
    held = "volume data is held for a move; the task starts when that has ended"
    waiting = task(1, t.TASK_STATE_PENDING, age=age, on="", pending_reason=held)
    assert [one.reason for one in health_of(snapshot(**service(waiting))).problems] == reasons


def test_an_engine_error_is_shown_instead_of_the_slow_start_that_it_causes():
    waiting = task(1, t.TASK_STATE_PREPARING, age=MINUTE, ports=[{"target": 80}])
    failing = node(status={"faults": [{"reason": "EngineError"}]})
    state = snapshot(**service(waiting), **failing)
    assert [one.reason for one in health_with_notes(state, None).problems] == ["EngineError"]


def test_a_slow_start_that_fails_requests_is_in_the_status_but_not_announced():
    starting = task(1, t.TASK_STATE_STARTING, age=MINUTE, ports=[{"target": 80}])
    state = snapshot(**service(starting))
    assert [one.reason for one in health_with_notes(state, None).problems] == ["SlowStart"]
    assert not health_of(state).problems
    assert not health_with_notes(snapshot(**service(starting, task(2))), None).problems
    assert not health_with_notes(snapshot(**HEALTHY["starting"]), None).problems


def test_a_task_that_does_not_listen_where_its_requests_go():
    status = {"warnings": ["the task does not listen on port 80 after 60 s"]}
    [problem] = health_of(snapshot(**service(task(1, status=status)))).problems
    assert (problem.reason, problem.severity) == ("PortNotListening", CRITICAL)
    assert "port 80" in problem.cause
    assert not health_of(snapshot(**service(task(1, age=0, status=status)))).problems


async def test_an_ingress_to_an_external_name_service_is_a_problem():
    backend = {"service": {"name": "mail", "port": {"number": 80}}}
    spec = {"type": "ExternalName", "externalName": "mail.test", "ports": [{"port": 80}]}
    metadata = {"name": "mail", "namespace": "a"}
    alias = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
    ingress = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata}
    async with tenants() as swarm:
        await swarm.admin.apply_objects(
            manifest(alias, {**ingress, "spec": {"defaultBackend": backend}})
        )
        [problem] = (await swarm.ed.health()).problems
    assert "a_mail, which is only a DNS alias for mail.test" in problem.cause
