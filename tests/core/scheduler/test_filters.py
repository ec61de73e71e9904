import pytest

from swarmpy.core.container.platforms import node_platforms
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.filters.pipeline import FILTERS
from swarmpy.core.scheduler.node_info import build_node_infos
from swarmpy.core.scheduler.topology import TopologyIndex
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    AVAILABILITY_UNSPECIFIED,
    NODE_STATE_DOWN,
    NODE_STATE_UNKNOWN,
    TAINT_EFFECT_NO_SCHEDULE,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    Platform,
    Toleration,
)
from tests.core.scheduler.placement_builders import GIB, node, task

NAMED = {one.name: one for one in FILTERS}
RUNNING = TASK_STATE_RUNNING


def run_filter(name: str, waiting: Task, on: Node, *others: Task) -> tuple[Filter, bool, str, str]:
    tallies = build_node_infos([on], others, now_ms=0)
    domains = TopologyIndex(tallies.values(), {})
    need = TaskRequirements.of(waiting).with_topology(domains, tallies.values())
    check, here = NAMED[name], tallies[on.id]
    assert check.applies(need)
    assert check.describe(need)
    passes, remedy = check.passes(need, here), check.remedy(need, here)
    assert passes or remedy
    return check, passes, check.explain(need, here), remedy


def without_engine(row: Node) -> Node:
    row.status.engine_silence = "the engine does not answer"
    return row


@pytest.mark.parametrize(
    ("on", "passes", "sentence"),
    [
        (node("a"), True, "is ready and active"),
        (node("a", availability=AVAILABILITY_UNSPECIFIED), True, "is ready and active"),
        (node("a", state=NODE_STATE_DOWN), False, "is down: its heartbeats have stopped"),
        (node("a", state=NODE_STATE_UNKNOWN), False, "has not connected"),
        (without_engine(node("a")), False, "is unavailable: the engine does not answer"),
        (node("a", availability=AVAILABILITY_PAUSE), False, "is paused"),
        (node("a", availability=AVAILABILITY_DRAIN), False, "is drained"),
    ],
    ids=["ready", "unset", "down", "unknown", "no engine", "paused", "drained"],
)
def test_only_a_ready_and_active_node_passes(on: Node, passes: bool, sentence: str) -> None:
    _, passed, message, _ = run_filter("ready", task("t"), on)
    assert passed is passes
    assert message.startswith(sentence)


@pytest.mark.parametrize(
    ("waiting", "others", "passes", "sentence"),
    [
        (task("t", cpus=2), [], True, "needs 2.0 cpus; 4.0 of 4.0 are free"),
        (
            task("t", cpus=2),
            [task("o", on="a", state=RUNNING, cpus=3.5)],
            False,
            "needs 2.0 cpus; 0.5 of 4.0 are free",
        ),
        (
            task("t", cpus=0.5),
            [task("o", on="a", state=RUNNING, cpus=3.5)],
            True,
            "needs 0.5 cpus; 0.5 of 4.0 are free",
        ),
        (
            task("t", memory_bytes=9 * GIB),
            [],
            False,
            "needs 9 GiB of memory; 8 GiB of 8 GiB are free",
        ),
        (
            task("t", cpus=4),
            [task("o", on="a", state=RUNNING, desired=TASK_STATE_SHUTDOWN, cpus=1)],
            False,
            "needs 4.0 cpus; 3.0 of 4.0 are free",
        ),
        (
            task("t", cpus=4),
            [task("o", on="a", state=TASK_STATE_FAILED, cpus=1)],
            True,
            "needs 4.0 cpus; 4.0 of 4.0 are free",
        ),
        (
            task("t", cpus=0.001),
            [task("o", on="a", state=RUNNING, cpus=4)],
            False,
            "needs 0.001 cpus; 0.0 of 4.0 are free",
        ),
    ],
    ids=["fits", "too-little", "exactly", "memory", "still-stopping", "ended", "thousandth"],
)
def test_resources_are_reserved_until_a_task_has_ended(
    waiting: Task, others: list[Task], passes: bool, sentence: str
) -> None:
    _, passed, message, _ = run_filter("resources", waiting, node("a"), *others)
    assert (passed, message) == (passes, sentence)


def test_the_remedy_distinguishes_total_capacity_from_free_capacity() -> None:
    waiting = task("t", cpus=3, memory_bytes=9 * GIB)
    other = task("o", on="a", state=RUNNING, cpus=2)
    *_, remedy = run_filter("resources", waiting, node("a"), other)
    assert remedy == (
        "reserve at most 8 GiB of memory, the capacity of host-a; "
        "free up 3.0 cpus on host-a, or reserve less"
    )


GPUS = node("a", generic={"gpu": 2})


@pytest.mark.parametrize(
    ("waiting", "on", "others", "sentence", "remedy"),
    [
        (task("t", generic={"gpu": 2}), GPUS, [], "needs 2 gpu; 2 of 2 are free", ""),
        (
            task("t", generic={"gpu": 2}),
            GPUS,
            [task("o", on="a", state=RUNNING, generic={"gpu": 1})],
            "needs 2 gpu; 1 of 2 are free",
            "free up 2 gpu on host-a, or reserve less",
        ),
        (
            task("t", generic={"gpu": 2}),
            GPUS,
            [task("o", on="a", state=TASK_STATE_FAILED, generic={"gpu": 1})],
            "needs 2 gpu; 2 of 2 are free",
            "",
        ),
        (
            task("t", generic={"gpu": 3}),
            GPUS,
            [],
            "needs 3 gpu; 2 of 2 are free",
            "add a node with swarmpy join --generic-resource gpu=3, or reserve less",
        ),
        (
            task("t", generic={"fpga": 1, "gpu": 1}),
            GPUS,
            [],
            "needs 1 fpga; the node has none; needs 1 gpu; 2 of 2 are free",
            "add a node with swarmpy join --generic-resource fpga=1 --generic-resource gpu=1, "
            "or reserve less",
        ),
        (task("t", gpus=2), GPUS, [], "needs 2 gpu; 2 of 2 are free", ""),
        (task("t", gpus=2, generic={"gpu": 1}), GPUS, [], "needs 2 gpu; 2 of 2 are free", ""),
        (
            task("t", gpus=1),
            GPUS,
            [task("o", on="a", state=RUNNING, gpus=-1)],
            "needs 1 gpu; 0 of 2 are free",
            "free up 1 gpu on host-a, or reserve less",
        ),
        (task("t", gpus=-1), GPUS, [], "needs all gpu; 2 of 2 are free", ""),
        (
            task("t", gpus=-1),
            GPUS,
            [task("o", on="a", state=RUNNING, gpus=1)],
            "needs all gpu; 1 of 2 are free",
            "free up all gpu on host-a, or reserve less",
        ),
        (
            task("t", gpus=-1),
            node("a"),
            [],
            "needs all gpu; the node has none",
            "add a node with swarmpy join --generic-resource gpu=1, or reserve less",
        ),
    ],
    ids=[
        *("fits", "too-few", "ended", "never", "another-kind"),
        *("requested", "requested-twice", "all-taken", "all", "not-all", "all-of-none"),
    ],
)
def test_generic_resources_are_counted(
    waiting: Task, on: Node, others: list[Task], sentence: str, remedy: str
) -> None:
    _, passed, message, suggested = run_filter("generic-resources", waiting, on, *others)
    assert (passed, message) == (not remedy, sentence)
    assert passed or suggested == remedy


def test_an_unmet_constraint_shows_the_nodes_value_and_how_to_label_it() -> None:
    waiting = task("t", placement=Placement(constraints=["node.labels.disk==ssd"]))
    _, passed, message, remedy = run_filter(
        "constraint", waiting, node("a", labels={"disk": "hdd"})
    )
    assert not passed
    assert message == "needs node.labels.disk==ssd; node.labels.disk is hdd"
    assert remedy == "swarmpy node update --label disk=ssd host-a"


@pytest.mark.parametrize(
    ("constraints", "remedy"),
    [
        (["node.labels.disk!=hdd"], "swarmpy node update --label-rm disk host-a"),
        (["node.labels.disk in (ssd, nvme)"], "swarmpy node update --label disk=ssd host-a"),
        (["node.labels.zone==north 1"], "swarmpy node update --label 'zone=north 1' host-a"),
        (["node.labels.gpu exists"], "swarmpy node update --label gpu=yes host-a"),
        (["node.labels.cores > 8"], "swarmpy node update --label cores=9 host-a"),
        (["node.labels.disk =~ s.*"], "swarmpy node update --label disk=VALUE host-a"),
        (["engine.labels.x exists"], "drop the constraint engine.labels.x exists"),
        (
            ["node.labels.gpu exists", "node.labels.disk==ssd", "node.id==b"],
            "swarmpy node update --label gpu=yes --label disk=ssd host-a "
            "and drop the constraint node.id==b",
        ),
    ],
)
def test_each_kind_of_constraint_has_an_edit_that_would_help(
    constraints: list[str], remedy: str
) -> None:
    waiting = task("t", placement=Placement(constraints=constraints))
    _, passed, _, suggested = run_filter("constraint", waiting, node("a", labels={"disk": "hdd"}))
    assert not passed
    assert suggested == remedy


def test_an_untolerated_taint_is_named_with_the_command_to_remove_it() -> None:
    on = node("a")
    assert run_filter("taint", task("t"), on)[1:3] == (True, "has no taints")
    on.spec.taints.add(key="use", value="db", effect=TAINT_EFFECT_NO_SCHEDULE)
    _, passed, message, remedy = run_filter("taint", task("t"), on)
    assert (passed, message) == (False, "does not tolerate use=db:no-schedule")
    assert remedy == "swarmpy node update --taint-rm use host-a, or add a toleration to the service"
    waiting = task("t", placement=Placement(tolerations=[Toleration(key="use", value="db")]))
    assert run_filter("taint", waiting, on)[1:3] == (True, "tolerates use=db:no-schedule")


@pytest.mark.parametrize(
    ("platforms", "passes"),
    [
        ([Platform(os="linux", architecture="amd64")], True),
        ([Platform(os="linux", architecture="x86_64")], True),
        ([Platform(architecture="arm64"), Platform(os="linux")], True),
        ([Platform(os="linux", architecture="arm64")], False),
        ([Platform(os="windows")], False),
    ],
)
def test_a_node_suits_any_one_of_the_platforms(platforms: list[Platform], passes: bool) -> None:
    waiting = task("t", placement=Placement(platforms=platforms))
    _, passed, message, _ = run_filter("platform", waiting, node("a"))
    assert passed is passes
    assert message.endswith("it is linux/amd64")


@pytest.mark.parametrize(
    ("reported", "engine", "passes"),
    [
        (["linux/arm64", "unknown/unknown"], "docker 28", False),
        (["linux/arm64", "linux/amd64"], "docker 28", True),
        (["linux/386"], "docker 28", True),
        (["windows/amd64"], "docker 28", False),
        (["linux/arm64"], "process", True),
    ],
)
def test_a_node_needs_a_platform_of_the_image(
    reported: list[str], engine: str, passes: bool
) -> None:
    waiting, on = task("t"), node("a")
    waiting.image_platforms.extend(node_platforms(reported))
    on.description.engine = engine
    assert run_filter("image platform", waiting, on)[1] is passes


@pytest.mark.parametrize("reported", [[], ["wasi/wasm"], ["unknown/unknown"], ["/"], ["linux/"]])
def test_an_image_of_no_known_platform_may_run_anywhere(reported: list[str]) -> None:
    assert node_platforms(reported) == []


def test_max_replicas_counts_wanted_tasks_of_the_service_only() -> None:
    waiting = task("t", placement=Placement(max_replicas_per_node=2))
    here = [
        task("1", on="a", state=RUNNING),
        task("2", on="a", state=RUNNING, desired=TASK_STATE_SHUTDOWN),
        task("3", on="a", state=RUNNING, service="other"),
    ]
    assert run_filter("max-replicas", waiting, node("a"), *here)[1]
    _, passed, message, _ = run_filter(
        "max-replicas", waiting, node("a"), *here, task("4", on="a", state=RUNNING)
    )
    assert not passed
    assert message == "allows 2 tasks of the service on one node; 2 are here"


def test_a_host_port_in_use_names_its_owner() -> None:
    waiting = task("t", host_ports=[8080])
    other = task("o", service="proxy", on="a", state=RUNNING, host_ports=[8080])
    assert run_filter("host-ports", waiting, node("a"))[1]
    _, passed, message, remedy = run_filter("host-ports", waiting, node("a"), other)
    assert not passed
    assert message == "needs host port 8080/tcp free; 8080/tcp is used by proxy"
    assert remedy.startswith("move proxy off host-a")


def test_a_host_port_avoids_the_nodes_whose_daemon_listens_on_it() -> None:
    waiting, manager = task("t", host_ports=[6443]), node("a")
    assert run_filter("host-ports", waiting, manager)[1]
    manager.manager.kubernetes_address = "a:6443"
    _, passed, message, remedy = run_filter("host-ports", waiting, manager)
    assert not passed
    assert message.endswith("6443/tcp is reserved for the Kubernetes API")
    assert remedy.startswith("publish another port, or change kubernetes_port")


def test_only_applicable_filters_run() -> None:
    need = TaskRequirements.of(task("t")).with_topology(TopologyIndex([], {}), [])
    applicable = [one.name for one in FILTERS if one.applies(need)]
    assert applicable == ["ready", "priority", "taint", "disk"]


def test_an_engine_has_the_drivers_that_logs_and_volumes_need() -> None:
    waiting, on = task("t"), node("a")
    waiting.spec.containers[0].log_driver = "journald"
    waiting.volume_drivers.append("vieux/sshfs:latest")
    assert run_filter("plugins", waiting, on)[1], "an engine that reports no plugins passes"
    on.description.plugins.extend(["log/journald", "volume/local"])
    _, passed, message, remedy = run_filter("plugins", waiting, on)
    assert not passed
    assert message == (
        "needs log driver journald and volume driver vieux/sshfs; "
        "its engine has no volume driver vieux/sshfs"
    )
    assert remedy.startswith("install volume driver vieux/sshfs on ")
    on.description.plugins.append("volume/vieux/sshfs")
    assert run_filter("plugins", waiting, on)[1]


def test_tasks_cannot_reserve_the_memory_of_the_system() -> None:
    on = node("a", memory_bytes=8 * GIB)
    on.description.system_reserved.memory_bytes = GIB
    assert run_filter("resources", task("t", memory_bytes=7 * GIB), on)[1]
    _, passes, explained, remedy = run_filter("resources", task("t", memory_bytes=8 * GIB), on)
    assert not passes
    assert explained.endswith("7 GiB of 7 GiB are free, and 1 GiB are reserved for the system")
    assert "lower its system reserve of 1 GiB" in remedy
    assert "system" not in run_filter("resources", task("t", memory_bytes=9 * GIB), on)[3]


@pytest.mark.parametrize(
    ("engine", "expected"),
    [("docker 29.8.0", True), ("docker 29.10.1", True), ("docker 28.5.2+dfsg1", False)],
)
def test_a_umask_needs_an_engine_that_applies_it(engine: str, expected: bool) -> None:
    waiting, on = task("t"), node("n")
    waiting.spec.containers[0].host.umask = 0
    on.description.engine = engine
    _, passes, explanation, _ = run_filter("engine", waiting, on)
    assert passes == expected
    assert "29.8" in explanation
