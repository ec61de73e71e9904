from collections.abc import Callable

import pytest

from swarmpy.core.model.requests import limits_of, reservations_of
from swarmpy.core.validation.stack import validate_service
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_ON_FAILURE,
    ContainerSpec,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_EPHEMERAL,
    ExecAction,
    HealthCheck,
    Hook,
    HttpAction,
    Mount,
    Probe,
    Resources,
    TcpAction,
)

Change = Callable[[TaskSpec], object]


def pod(change: Change = lambda _: None, *, job: bool = False) -> ServiceSpec:
    spec = ServiceSpec(
        name="shop",
        task=TaskSpec(
            containers=[
                ContainerSpec(name="web", image="web:1"),
                ContainerSpec(name="log", image="log:1"),
            ],
            init_containers=[ContainerSpec(name="fetch", image="web:1")],
        ),
    )
    if job:
        spec.replicated_job.completions = 1
    else:
        spec.replicated.replicas = 1
    change(spec.task)
    return spec


def probed(probe: Probe, field: str = "readiness_probe") -> Change:
    return lambda task: getattr(task.containers[0], field).CopyFrom(probe)


def mounted(mount: Mount) -> Change:
    return lambda task: task.containers[0].mounts.append(mount)


TCP = TcpAction(port=80)
INVALID: dict[str, tuple[Change, str]] = {
    "no container": (lambda t: t.ClearField("containers"), "task.containers: is empty"),
    "no name": (
        lambda t: t.containers[1].ClearField("name"), "task.containers[1].name: is empty"),
    "duplicate name": (
        lambda t: setattr(t.init_containers[0], "name", "log"),
        "task.containers: has a duplicate 'log'"),
    "too many containers": (
        lambda t: [t.containers.add(name=f"c{n}", image="i") for n in range(40)],
        "task.containers: has 43 entries, expected at most 32"),
    "an unknown restart policy": (
        lambda t: setattr(t, "container_restart", 9), "task.container_restart: is 9"),
    "a probe of an init container": (
        lambda t: t.init_containers[0].readiness_probe.CopyFrom(Probe(tcp_socket=TCP)),
        "task.init_containers[0].readiness_probe: is not allowed for init containers"),
    "a health check of an init container": (
        lambda t: t.init_containers[0].health_check.CopyFrom(HealthCheck(test=["CMD", "x"])),
        "task.init_containers[0].health_check: is not allowed for init containers"),
    "a probe without an action": (
        probed(Probe()), "task.containers[0].readiness_probe: has no action"),
    "no command": (
        probed(Probe(exec=ExecAction())), "readiness_probe.exec.command: is empty"),
    "no port": (
        probed(Probe(http_get=HttpAction())), "readiness_probe.http_get.port: is 0, expected 1"),
    "a relative path": (
        probed(Probe(http_get=HttpAction(port=80, path="x"))),
        "readiness_probe.http_get.path: is 'x'"),
    "a line break in a header": (
        probed(Probe(http_get=HttpAction(port=80, headers={"a": "b\r\nc"}))),
        "readiness_probe.http_get.headers: has"),
    "a period that is too short": (
        probed(Probe(tcp_socket=TCP, period_s=0.01)), "readiness_probe.period_s: is 0.01"),
    "a negative timeout": (
        probed(Probe(tcp_socket=TCP, timeout_s=-1)), "readiness_probe.timeout_s: is -1 s"),
    "a threshold out of range": (
        probed(Probe(tcp_socket=TCP, failure_threshold=1 << 31)), "failure_threshold: is 2.1"),
    "a success threshold on a liveness probe": (
        probed(Probe(tcp_socket=TCP, success_threshold=2), "liveness_probe"),
        "task.containers[0].liveness_probe.success_threshold: is 2, expected 1 for startup"),
    "a grace period on a readiness probe": (
        probed(Probe(tcp_socket=TCP, grace_s=2)), "readiness_probe.grace_s: is not allowed"),
    "a hook without an action": (
        lambda t: t.containers[0].pre_stop.CopyFrom(Hook()),
        "task.containers[0].pre_stop: has no action"),
    "a nameless ephemeral volume": (
        mounted(Mount(type=MOUNT_TYPE_EPHEMERAL, target="/x")),
        "task.containers[0].mounts[0].source: '' is not a valid name"),
    "a tmpfs size on a disk-backed volume": (
        mounted(Mount(type=MOUNT_TYPE_EPHEMERAL, source="x", target="/x", tmpfs_bytes=5)),
        "task.containers[0].mounts[0].tmpfs_bytes: is 5"),
    "a container that reserves more than the task's limit": (
        lambda t: t.MergeFrom(
            TaskSpec(
                containers=[
                    ContainerSpec(
                        name="greedy", image="web:1", reservations=Resources(nano_cpus=2 * 10**9)
                    )
                ],
                limits=Resources(nano_cpus=10**9),
            )
        ),
        "task.containers[2].reservations.nano_cpus: is 2000000000, "
        "more than the limit of 1000000000"),
    "a container that reserves more than its limit": (
        lambda t: t.containers[1].MergeFrom(
            ContainerSpec(
                reservations=Resources(memory_bytes=2 << 30),
                limits=Resources(memory_bytes=1 << 30),
            )
        ),
        "task.containers[1].reservations.memory_bytes: is 2147483648, more than"),
}  # fmt: skip


@pytest.mark.parametrize(("change", "expected"), INVALID.values(), ids=INVALID.keys())
def test_an_error_names_its_field_and_what_was_expected(change: Change, expected: str) -> None:
    with pytest.raises(InvalidInput) as refused:
        validate_service(pod(change))
    assert expected in refused.value.message


def test_pods_are_valid_unless_a_job_always_restarts() -> None:
    validate_service(pod())
    validate_service(
        pod(lambda t: setattr(t, "container_restart", CONTAINER_RESTART_ON_FAILURE), job=True)
    )
    always: Change = lambda t: setattr(t, "container_restart", CONTAINER_RESTART_ALWAYS)  # noqa: E731
    validate_service(pod(always))
    with pytest.raises(InvalidInput, match=r"task\.container_restart: is always, expected on-fail"):
        validate_service(pod(always, job=True))


def test_a_pod_reserves_the_sum_of_its_containers_or_its_largest_init_container() -> None:
    def of(memory: int, cpus: int = 0) -> Resources:
        return Resources(memory_bytes=memory, nano_cpus=cpus)

    spec = TaskSpec(
        reservations=of(1),
        containers=[ContainerSpec(reservations=of(10, 2)), ContainerSpec(reservations=of(20, 2))],
        init_containers=[ContainerSpec(reservations=of(25, 9)), ContainerSpec()],
    )
    assert reservations_of(spec) == of(31, 9)
    spec.containers[0].reservations.generic["gpu"] = 1
    spec.init_containers[0].reservations.generic["gpu"] = 2
    assert reservations_of(spec).generic["gpu"] == 2
    bounded = ContainerSpec(limits=of(5))
    spec.limits.CopyFrom(of(9))
    assert (limits_of(spec, bounded), limits_of(spec, spec.containers[0])) == (of(5), of(9))
    plain = TaskSpec(reservations=of(7), containers=[ContainerSpec()])
    assert reservations_of(plain) is plain.reservations or reservations_of(plain) == of(7)
