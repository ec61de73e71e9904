"""The pod state machine: the steps and reports over a pod's lifecycle."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.container.start_conditions import waiting_containers
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.model.pod import SANDBOX, back_off_s, container_key, needs_sandbox
from swarmpy.core.orchestrator.restart import uses_attempt
from swarmpy.pb.health_pb2 import FailingCheck
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    CONTAINER_RESTART_UNSPECIFIED,
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    ContainerRestart,
    ContainerSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_EPHEMERAL,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    ContainerStatus,
    ExecAction,
    Hook,
    Mount,
    PortConfig,
    Probe,
)
from tests.agent.tasks.pod_simulator import PodSimulator, running
from tests.support.examples import examples

UNSET, ALWAYS = CONTAINER_RESTART_UNSPECIFIED, CONTAINER_RESTART_ALWAYS
ON_FAILURE, NEVER = CONTAINER_RESTART_ON_FAILURE, CONTAINER_RESTART_NEVER
RUN = ExecAction(command=["true"])


def simulated_pod(
    *names: str,
    inits: tuple[str, ...] = (),
    restart: ContainerRestart.ValueType = UNSET,
    **web: Probe | Hook,
) -> PodSimulator:
    """Return a pod with these containers. `web` sets fields of the first one."""
    containers = [ContainerSpec(name=name, image="i", stop_grace_s=4) for name in names or ("web",)]
    for field, value in web.items():
        getattr(containers[0], field).CopyFrom(value)
    spec = TaskSpec(
        containers=containers,
        init_containers=[ContainerSpec(name=name, image="i") for name in inits],
        container_restart=restart,
    )
    return PodSimulator(Task(id="t1", spec=spec, desired_state=TASK_STATE_RUNNING))


def probe(**fields: float) -> Probe:
    return Probe(exec=RUN, **fields)  # type: ignore[arg-type]


# --- starting


def test_init_containers_run_one_by_one_and_then_all_others_at_once() -> None:
    pod = simulated_pod("web", "log", inits=("fetch", "migrate"))
    pod.settle()
    assert list(running(pod)) == ["fetch"]
    assert (pod.state, pod.status.message) == ("starting", "init 0/2: fetch: running")
    pod.exit_container("fetch")
    assert list(running(pod)) == ["migrate"]
    pod.exit_container("migrate")
    assert list(running(pod)) == ["web", "log"]
    assert pod.state == "running"
    assert pod.steps == ["prepare", "start fetch", "start migrate", "start web", "start log"]


def test_a_container_awaits_its_condition_only_before_its_first_start() -> None:
    pod = simulated_pod("vpn", "app", "log", restart=ALWAYS, readiness_probe=probe(period_s=1))
    pod.task.container_dependencies.add(
        container="app", awaited="vpn", condition=DEPENDENCY_CONDITION_HEALTHY
    )
    pod.results["vpn/readiness"] = "no tunnel"
    pod.settle(5)
    assert list(running(pod)) == ["vpn", "log"]
    assert "app: waiting for vpn to become healthy" in pod.status.message
    pod.results.clear()
    pod.settle(5)
    assert pod.state == "running"
    pod.results["vpn/readiness"] = "no tunnel"
    pod.exit_container("app", after_s=5)
    assert list(running(pod)) == ["vpn", "app", "log"]


@pytest.mark.parametrize("optional", [False, True])
@pytest.mark.parametrize(
    ("condition", "other", "checks"),
    [
        (DEPENDENCY_CONDITION_HEALTHY, {"ready": True}, [FailingCheck(container="a", since_ms=1)]),
        (DEPENDENCY_CONDITION_COMPLETED, {"exited": True, "exit_code": 1}, []),
    ],
)
def test_a_failure_ends_only_the_wait_for_an_optional_container(condition, other, checks, optional):
    task = Task()
    task.container_dependencies.add(
        container="b", awaited="a", condition=condition, optional=optional
    )
    statuses = [ContainerStatus(name="a", run_id="1", **other), ContainerStatus(name="b")]
    assert list(waiting_containers(task, statuses, checks)) == ([] if optional else ["b"])


def test_a_pod_reports_its_image_digests() -> None:
    pod = simulated_pod("web", "log", inits=("fetch",))
    pod.task.spec.containers[1].image = "log:1"
    pod.digests = {"i": "sha256:1", "log:1": "sha256:2", "other": "sha256:3"}
    pod.settle()
    assert dict(pod.status.image_digests) == {"i": "sha256:1", "log:1": "sha256:2"}


@pytest.mark.parametrize("restart", [UNSET, NEVER])
def test_an_init_container_that_fails_ends_its_task(restart: ContainerRestart.ValueType) -> None:
    pod = simulated_pod(inits=("migrate",), restart=restart)
    pod.settle()
    pod.exit_container("migrate", 3)
    assert pod.state == "failed"
    assert pod.status.error == "init container migrate: terminated with exit code 3"


def test_a_failed_init_container_is_restarted_under_policy_always() -> None:
    pod = simulated_pod(inits=("migrate",), restart=ALWAYS)
    pod.settle()
    pod.exit_container("migrate", 3)
    assert (pod.state, pod.status_of("migrate").restarts) == ("starting", 1)
    pod.exit_container("migrate", 0)
    assert (pod.state, pod.steps[-1]) == ("running", "start web")


def test_a_pod_waits_for_its_start_time() -> None:
    pod = simulated_pod("web", "log")
    pod.task.start_after_ms = pod.now_ms + 5000
    pod.settle(4)
    assert (pod.state, list(running(pod))) == ("ready", [])
    pod.settle(2)
    assert pod.state == "running"


# --- restarts in place

EXIT_CASES = {
    "unset, success": (UNSET, 0, "complete"),
    "unset, failure": (UNSET, 3, "failed"),
    "always, success": (ALWAYS, 0, "restarted"),
    "always, failure": (ALWAYS, 3, "restarted"),
    "on failure, success": (ON_FAILURE, 0, "runs on"),
    "on failure, failure": (ON_FAILURE, 3, "restarted"),
    "never, success": (NEVER, 0, "runs on"),
    "never, failure": (NEVER, 3, "runs on"),
}


@pytest.mark.parametrize(("restart", "code", "then"), EXIT_CASES.values(), ids=EXIT_CASES.keys())
def test_the_restart_policy_decides_what_follows_an_exit(
    restart: ContainerRestart.ValueType, code: int, then: str
) -> None:
    pod = simulated_pod("web", "log", restart=restart)
    pod.settle()
    pod.exit_container("web", code)
    match then:
        case "restarted":
            assert (pod.state, pod.status_of("web").restarts, pod.steps[-1]) == (
                "running", 1, "restart web",
            )  # fmt: skip
        case "runs on":
            assert (pod.state, list(running(pod))) == ("running", ["log"])
            pod.exit_container("log", 0)
            assert pod.state == ("failed" if code else "complete")
        case ended:
            assert (pod.state, list(running(pod))) == (ended, [])
            assert pod.steps[-1] == "stop log within 4 s"
            assert pod.status_of("log").exit_code == 143


def test_restarts_back_off_and_report_crash_loop_back_off() -> None:
    pod = simulated_pod(restart=ALWAYS)
    pod.settle()
    for restarts, delay_s in enumerate((0, 10, 20, 40, 80, 160, 300, 300), start=1):
        pod.exit_container("web", 3)
        if delay_s:
            assert pod.status_of("web").restarts == restarts - 1
            assert pod.status.message == (
                f"CrashLoopBackOff: back-off {delay_s} s restarting web; "
                "last run: terminated with exit code 3"
            )
            assert (pod.state, pod.status.unready) == ("running", True)
            pod.settle(delay_s - 1)
            assert pod.status_of("web").restarts == restarts - 1
        pod.settle(1)
        assert (pod.status_of("web").restarts, pod.status.unready) == (restarts, False)
    assert [back_off_s(n) for n in (0, 1, 2, 99)] == [0, 10, 20, 300]


def test_running_for_ten_minutes_resets_the_back_off() -> None:
    pod = simulated_pod(restart=ALWAYS)
    pod.settle()
    for _ in range(3):
        pod.exit_container("web", 3)
        pod.settle(20)
    pod.exit_container("web", 3, after_s=600)
    assert pod.steps[-1] == "restart web"
    assert (pod.status_of("web").restarts, pod.status_of("web").failures) == (4, 1)


def test_restarts_are_counted_exactly_once_across_agent_restarts() -> None:
    pod = simulated_pod(restart=ALWAYS)
    pod.settle()
    pod.exit_container("web", 3)
    pod.exit_container("web", 3)  # now in its back-off
    pod.restart_agent()
    pod.settle(9)
    assert pod.status_of("web").restarts == 1
    pod.settle(1)
    assert pod.status_of("web").restarts == 2
    pod.restart_agent()
    pod.settle(5)
    assert (pod.status_of("web").restarts, pod.steps[-1]) == (2, "restart web")


def test_setting_the_clock_back_does_not_extend_a_back_off() -> None:
    pod = simulated_pod(restart=ALWAYS)
    pod.settle()
    pod.exit_container("web", 3)
    pod.exit_container("web", 3)
    pod.now_ms -= 900_000
    pod.settle(301)
    assert pod.status_of("web").restarts == 2


# --- probes


def test_the_startup_probe_gates_running_and_the_other_probes() -> None:
    pod = simulated_pod(startup_probe=probe(period_s=1), liveness_probe=probe(period_s=1))
    pod.results["web/startup"] = "refused"
    pod.settle(1)
    assert (pod.state, pod.status.message) == ("starting", "web: starting")
    assert set(pod.steps) == {"prepare", "start web", "probe web startup"}
    pod.results.clear()
    pod.settle(1)
    assert (pod.state, pod.steps[-1]) == ("running", "probe web liveness")
    attempts = pod.steps.count("probe web startup")
    pod.settle(5)
    assert pod.steps.count("probe web startup") == attempts


def test_a_container_that_does_not_start_in_time_is_restarted() -> None:
    pod = simulated_pod(restart=ALWAYS, startup_probe=probe(period_s=1, failure_threshold=3))
    pod.results["web/startup"] = "refused"
    pod.settle(2)
    assert (pod.state, pod.status_of("web").restarts) == ("starting", 1)
    assert "stop web within 4 s" in pod.steps


def test_a_failing_readiness_probe_makes_a_task_unready_without_stopping_it() -> None:
    pod = simulated_pod(readiness_probe=probe(period_s=1, failure_threshold=2))
    pod.settle()
    assert (pod.state, pod.status.unready) == ("running", False)
    since_ms = pod.status.readiness_since_ms
    pod.results["web/readiness"] = "HTTP status 503"
    pod.settle(1)
    assert not pod.status.unready, "once is not enough"
    pod.settle(1)
    assert (pod.state, pod.status.unready) == ("running", True)
    assert pod.status.message == "web: readiness probe failed: HTTP status 503"
    assert pod.status.readiness_since_ms == since_ms + 2000
    pod.results.clear()
    pod.settle(1)
    assert (pod.status.unready, list(running(pod))) == (False, ["web"])


def test_a_task_is_unready_until_its_readiness_probe_passes() -> None:
    pod = simulated_pod(readiness_probe=probe(period_s=1, initial_delay_s=3))
    pod.settle(2)
    assert (pod.state, pod.status.unready) == ("running", True)
    pod.settle(1)
    assert not pod.status.unready


def test_an_agent_that_restarts_keeps_a_ready_task_ready() -> None:
    pod = simulated_pod(readiness_probe=probe(period_s=1))
    pod.settle(1)
    pod.restart_agent()
    pod.results["web/readiness"] = "refused"
    pod.settle(1)
    assert not pod.status.unready
    pod.settle(2)
    assert pod.status.unready


@pytest.mark.parametrize("restart", [UNSET, ALWAYS, ON_FAILURE])
def test_a_failing_liveness_probe_restarts_the_container_in_place(
    restart: ContainerRestart.ValueType,
) -> None:
    pod = simulated_pod("web", "log", restart=restart, liveness_probe=probe(period_s=1, grace_s=2))
    pod.settle(1)
    pod.results["web/liveness"] = "no answer within 1 s"
    pod.settle(3)
    assert (pod.state, pod.status_of("web").restarts, list(running(pod))) == (
        "running", 1, ["web", "log"],
    )  # fmt: skip
    assert "stop web within 2 s" in pod.steps
    pod.settle(3)
    assert pod.status.message == (
        "CrashLoopBackOff: back-off 10 s restarting web; "
        "last run: liveness probe failed: no answer within 1 s"
    )


def test_a_failing_liveness_probe_fails_the_task_under_policy_never() -> None:
    pod = simulated_pod(restart=NEVER, liveness_probe=probe(period_s=1, failure_threshold=1))
    pod.results["web/liveness"] = "refused"
    pod.settle(1)
    assert pod.state == "failed"
    assert pod.status.error == "container web: liveness probe failed: refused"


# --- hooks


def test_a_container_has_started_once_its_post_start_hook_has_run() -> None:
    pod = simulated_pod(post_start=Hook(exec=RUN), readiness_probe=probe())
    pod.settle()
    assert pod.steps == ["prepare", "start web", "post-start web", "probe web readiness"]
    pod.restart_agent()
    pod.settle()
    assert pod.steps.count("post-start web") == 1


def test_a_post_start_hook_that_fails_ends_its_container() -> None:
    pod = simulated_pod(restart=NEVER, post_start=Hook(exec=RUN))
    pod.results["web/post-start"] = "exit code 2"
    pod.settle()
    assert pod.status.error == "container web: post-start hook failed: exit code 2"


# --- termination


def test_a_pod_leaves_the_routes_and_then_all_its_containers_are_stopped() -> None:
    pod = simulated_pod("web", "log", restart=ALWAYS)
    pod.task.ports.append(PortConfig(target=80))
    pod.settle()
    pod.task.desired_state = TASK_STATE_SHUTDOWN
    pod.settle()
    assert pod.steps[-2:] == ["stop web within 4 s", "stop log within 4 s"]
    assert pod.state == "shutdown"
    assert [one.exit_code for one in pod.status.containers] == [143, 143]
    pod.task.desired_state = TASK_STATE_REMOVE
    pod.settle()
    assert (pod.steps[-1], pod.pod.containers) == ("remove", {})


def test_a_pod_stopped_before_its_start_releases_its_gpus() -> None:
    pod = simulated_pod("web", "log")
    pod.task.spec.containers[1].device_requests.add(count=1, capabilities=["gpu"])
    pod.task.start_after_ms = pod.now_ms + 60_000
    pod.settle()
    pod.task.desired_state = TASK_STATE_SHUTDOWN
    pod.settle()
    assert (pod.state, pod.steps[-1], pod.pod.containers) == ("shutdown", "remove", {})


def test_a_pod_whose_container_or_sandbox_is_gone_has_failed() -> None:
    pod = simulated_pod("web", "log")
    pod.settle()
    early = Container("t1", "s", running=False, name=SANDBOX)
    pod.pod = type(pod.pod)({**pod.pod.containers, SANDBOX: early})
    pod.settle()
    assert pod.state == "running", "the sandbox was inspected before its start"
    for lost, error in (
        ("log", "container log no longer exists"),
        (SANDBOX, "the pod sandbox has exited"),
    ):
        pod = simulated_pod("web", "log")
        pod.settle()
        containers = dict(pod.pod.containers)
        if lost == SANDBOX:
            containers[SANDBOX] = Container("t1", "s", False, Exit(137), name=SANDBOX)
        else:
            del containers[lost]
        pod.pod = type(pod.pod)(containers)
        pod.settle()
        assert (pod.state, pod.status.error) == ("failed", error)
        assert list(running(pod)) == []


# --- reboots


def rebooted_pod(restart=UNSET, reuse_from_ms=0, *, has_leader=True):
    pod = simulated_pod("web", "log", inits=("fetch",), restart=restart)
    if reuse_from_ms is not None:
        pod.task.reuse_from_ms = reuse_from_ms
    pod.settle()
    pod.exit_container("fetch")
    pod.has_leader = has_leader
    pod.reboot()
    return pod


def test_after_a_reboot_a_pod_starts_its_own_containers_in_order():
    pod = rebooted_pod()
    assert pod.steps == [f"restart {SANDBOX}", "restart fetch"]
    pod.exit_container("fetch")
    assert (pod.state, pod.status.unready) == ("running", False)
    assert list(running(pod)) == ["web", "log"]


@pytest.mark.parametrize(("from_ms", "has_leader"), [(None, True), (10**12, True), (0, False)])
def test_a_pod_is_reused_only_if_its_current_leader_allows_it(from_ms, has_leader):
    pod = rebooted_pod(reuse_from_ms=from_ms, has_leader=has_leader)
    assert (pod.state, pod.steps) == ("failed", [])


@pytest.mark.parametrize("restart", [UNSET, ALWAYS])
@pytest.mark.parametrize("code", [0, 1])
def test_a_reused_pod_is_replaced_if_a_container_exits_before_it_has_stayed_ready(restart, code):
    pod = rebooted_pod(restart)
    pod.exit_container("fetch")
    pod.exit_container("web", code, after_s=30)
    assert (pod.state, uses_attempt(pod.status)) == ("failed", False)

    pod = rebooted_pod(restart)
    pod.exit_container("fetch")
    pod.exit_container("web", code, after_s=90)
    assert uses_attempt(pod.status)
    assert pod.state == ("running" if restart == ALWAYS else "failed" if code else "complete")


# --- pods and plain tasks


def test_what_makes_a_task_a_pod() -> None:
    assert not needs_sandbox(TaskSpec(containers=[ContainerSpec(name="web")]))
    assert needs_sandbox(simulated_pod("web", "log").task.spec)
    assert needs_sandbox(simulated_pod(inits=("fetch",)).task.spec)
    assert needs_sandbox(simulated_pod(restart=NEVER).task.spec)
    assert needs_sandbox(simulated_pod(readiness_probe=probe()).task.spec)
    shared = Mount(type=MOUNT_TYPE_EPHEMERAL, source="s", target="/s")
    assert needs_sandbox(TaskSpec(containers=[ContainerSpec(name="web", mounts=[shared])]))


def test_a_container_is_found_by_its_name() -> None:
    pod, plain = simulated_pod("web", "log", inits=("fetch",)).task.spec, simulated_pod().task.spec
    assert [container_key(pod, name) for name in ("", "log", "fetch", "no")] == [
        "web", "log", "fetch", None,
    ]  # fmt: skip
    assert [container_key(plain, name) for name in ("", "web", "no")] == ["", "", None]


# --- any interleaving

EVENTS = st.sampled_from(["end 0", "end 1", "agent", "sick", "well", "wait", "long", "lose"])
POLICIES = st.sampled_from([UNSET, ALWAYS, ON_FAILURE, NEVER])


@given(POLICIES, st.lists(st.tuples(EVENTS, st.sampled_from(["web", "log", "fetch"])), max_size=25))
@settings(max_examples=examples(150), deadline=None)
def test_states_never_regress_and_every_pod_is_removed_in_the_end(
    restart: ContainerRestart.ValueType, life: list[tuple[str, str]]
) -> None:
    pod = simulated_pod(
        "web", "log", inits=("fetch",), restart=restart,
        liveness_probe=probe(period_s=1), readiness_probe=probe(period_s=2),
    )  # fmt: skip
    pod.settle()
    restarts = 0
    for event, name in life:
        apply_event(pod, event, name)
        pod.settle({"wait": 3, "long": 40}.get(event, 0))
        now = sum(one.restarts for one in pod.status.containers)
        assert now >= restarts
        restarts = now
        if pod.state not in {"running", "starting"}:
            assert list(running(pod)) == []
    pod.task.desired_state = TASK_STATE_REMOVE
    pod.settle(5)
    assert pod.status.state > TASK_STATE_RUNNING
    assert pod.pod.containers == {}


def apply_event(pod: PodSimulator, event: str, name: str) -> None:
    container = pod.pod.containers.get(name)
    match event.split():
        case ["end", code] if container is not None and container.running:
            pod.exit_container(name, int(code))
        case ["agent"]:
            pod.restart_agent()
        case ["sick"]:
            pod.results |= {"web/liveness": "refused", "web/readiness": "refused"}
        case ["well"]:
            pod.results.clear()
        case ["lose"] if container is not None:
            left = {key: one for key, one in pod.pod.containers.items() if key != name}
            pod.pod = type(pod.pod)(left)


def test_a_container_waits_for_the_one_whose_pid_namespace_it_joins() -> None:
    pod = simulated_pod("web", "debug", restart=ALWAYS)
    pod.task.spec.containers[1].host.pid = "container:web"
    pod.settle()
    pod.exit_container("web", 1)
    pod.exit_container("web", 1)  # the second restart is delayed
    pod.exit_container("debug", 137)
    assert list(running(pod)) == []
    pod.settle(back_off_s(1))
    assert list(running(pod)) == ["web", "debug"]
