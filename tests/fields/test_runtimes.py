"""Each field of a task acts in each runtime, gives a warning there, or is for another component.

A field acts if it changes the requests to the Docker Engine, or the files and launch parameters of
a process. No engine is needed, and no process is started.
"""

import copy
import json
import os
import re
import shutil
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from docker.errors import ImageNotFound, NotFound

import swarmpy
from swarmpy.core.auth.pod_security import RESTRICTED
from swarmpy.core.auth.service_accounts import AUTOMOUNTED, with_account_files
from swarmpy.core.container.projected_files import expand_task
from swarmpy.core.container.unsupported import DOCKER, PROCESS, Unsupported
from swarmpy.core.health.check import schedule_of
from swarmpy.core.model.pod import all_containers, needs_sandbox
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.specs_pb2 import NetworkSpec, SecretSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.runtime import task_files
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.containers import Containers
from swarmpy.runtime.docker.images.pull import Puller
from swarmpy.runtime.process import cgroup
from swarmpy.runtime.process.runtime import ProcessRuntime
from swarmpy.runtime.process.state import stop_signal_of, warnings_of
from swarmpy.runtime.process.task_directory import TaskDirectory
from tests.fields.samples import UNUSED, Sample, fail_on, samples

READ_BY = {
    "core/model/requests.py": "reservations.nano_cpus reservations.memory_bytes "
    "reservations.generic reservations.disk_bytes",
    "core/container/projected_files.py": "pod_fields pod_field follows_pod",
    "core/storage/model.py": "data",
    "core/model/kubernetes/pod_identity.py": "pod.subdomain",
    "runtime/docker/networks.py": "pod.hostname_is_fqdn",  # only with a pod's identity
    "runtime/docker/pod/pods.py": "pod.is_strict",  # likewise
    "core/model/binds.py": "device_node_ids",
    "core/scheduler": """
        priority constraints spread max_replicas_per_node strategy platforms.os
        platforms.architecture tolerations.key operator tolerations.value effect stay_s
        preferences.constraint preferences.weight affinity.service affinity.labels affinity.weight
        anti_affinity.service anti_affinity.labels anti_affinity.weight topology_key max_skew
        schedule_anyway node_ids
    """,
    "core/orchestrator": "restart.condition delay_s max_attempts window_s max_delay_s "
    "never_preempts",
    "core/model": "container_restart restart sidecar_position task:labels pod.indexed version",
    "core/allocator": "networks.aliases",
    "manager/api": "force_update",
    "manager/dispatcher": "service_account.name audience lifetime_s",
    "manager/controllers": "service_links",
    "rpc/http_get.py": "http_get.path tls headers",
    "agent/tasks": "exec.command port http_get.host grpc.service active_deadline_s "
    "post_start.user post_start.privileged pre_stop.user pre_stop.privileged",
    "core/container/probe.py": """
        initial_delay_s period_s success_threshold failure_threshold startup_probe.timeout_s
        readiness_probe.timeout_s liveness_probe.timeout_s
    """,
    "runtime/docker/selinux.py": "selinux",
    "agent/tasks/pod_step.py": "grace_s",
    "agent/tasks/dependencies.py": "id",
}
"""Another component -> the fields that it acts on, each given by the end of its name."""

WITHOUT_CONTAINERS = [
    *("image", "pull_policy", "no_entrypoint", "no_args", "mounts.no_copy"),  # there is no image
    *("first:labels", "further:labels"),  # for selectors, which managers evaluate
    "networks.network",  # every service of a stack has one; a process uses the node's network
    "run_as_non_root",  # only for the restricted standard, under which this runtime refuses a task
]
"""Fields that the process runtime has no use for, and that need no warning."""


class Sources(Dependencies):
    """Has every config and secret except "shop_absent". Their contents depend on their names."""

    def find(self, kind: str, reference: FileReference) -> SecretSpec | None:
        name = reference.name
        if name == "shop_absent":
            return None
        if reference in self.values.get("pull_secrets", ()):
            login = {"auths": {"docker.io": {"username": name, "password": "p"}}}
            return SecretSpec(entries={".dockerconfigjson": json.dumps(login).encode()})
        keys = AUTOMOUNTED if name.startswith("for service account") else ("a", "sample")
        owner = "account" if keys is AUTOMOUNTED else name
        return SecretSpec(entries={key: f"{owner} {key}".encode() for key in keys})


def assigned(spec: TaskSpec) -> tuple[Task, Dependencies]:
    """Return the task and its dependencies as the dispatcher and the agent pass them on."""
    task = Task(id="t1", service_name="shop_web", slot=1, node_id="n1", spec=spec)
    networks = {}
    for one in spec.networks:
        network = NetworkSpec(name=one.network, driver="host" if one.network == "host" else "")
        networks[one.network] = Network(id=one.network, spec=network)
        task.addresses.add(network_id=one.network, address=one.address or "10.1.0.2")
    if spec.HasField("service_account"):
        task = with_account_files(task, None, "account", {})
    needs = Sources({}, {}, networks, values={"pull_secrets": list(spec.pod.pull_secrets)})
    return expand_task(task, needs.find, {}), needs


def tree(root: Path) -> list[Any]:
    """Describe the files below `root`, except the copies of the task and the times of pulls."""
    found = []
    for directory, directories, files in os.walk(root):
        for name in {*directories, *files} - {"task.pb", "images.json"}:
            path = Path(directory, name)
            status = path.lstat()
            is_file = name in files and not path.is_symlink()
            content = path.read_bytes() if is_file else path.is_symlink() and path.readlink()
            found.append((str(path), status.st_mode, status.st_uid, status.st_gid, content))
    return sorted(found)


class RecordingEngine(Engine):
    """An engine that has every network and no image, and is its own client."""

    api_version = "1.56"

    def __init__(self) -> None:
        super().__init__("unix:///nonexistent")
        self.requests: list[Any] = []
        self.pulled: set[str] = set()

    def submit(self, _pool, _action, work, _to_error=None) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_result(work(self))
        return future

    def info(self) -> dict[str, Any]:
        return {}

    def containers(self, **_options) -> list[Any]:
        return []

    def images(self, *_names, **_options) -> list[Any]:
        return ["present"]

    def inspect_network(self, _name) -> dict[str, Any]:
        return {}

    def inspect_image(self, name) -> dict[str, Any]:
        self.requests.append(("inspect", name))
        if name not in self.pulled:
            raise ImageNotFound(name)
        return {"Id": name, "Config": {"User": "7", "Entrypoint": ["entrypoint"]}}

    def inspect_container(self, _name) -> dict[str, Any]:
        defaults = {"LogConfig": {"Type": "local"}, "Ulimits": [{"Name": "nofile"}]}
        return {"Config": {"Labels": {}}, "HostConfig": defaults}

    def remove_container(self, name, **_options) -> None:
        raise NotFound(name)

    def create_volume(self, *arguments) -> None:
        self.requests.append(arguments)

    def create_container_from_config(self, body, name) -> dict[str, Any]:
        self.requests.append((name, body))
        return {"Id": name}


def record_pull(_puller, engine: RecordingEngine, image: str, credential, _progress) -> set[str]:
    engine.pulled.add(image)
    engine.requests.append((image, credential))
    return set()


async def on_docker(spec: TaskSpec, root: Path) -> tuple[Any, list[str]]:
    task, needs = assigned(spec)
    containers = list(all_containers(spec))
    if any(one.run_as_non_root for one in containers):
        task.pod_security = RESTRICTED
    engine = RecordingEngine()
    runtime = Containers(engine, "n1", "127.0.0.1", root, SystemClock(), None)
    await runtime.prepare(task, needs)
    names = await runtime.names(task.id)
    return engine.requests, [text for name in names for text in runtime.warnings(task.id, name)]


class UnlaunchedProcesses(ProcessRuntime):
    """Records how it would check and stop each process, instead of starting it."""

    def __init__(self, root: Path) -> None:
        super().__init__("n1", "127.0.0.1", root, SystemClock())
        self.plans: list[Any] = []
        self.warnings: list[str] = []

    async def _launch(self, directory: TaskDirectory) -> None:
        spec = directory.task().spec.containers[0]
        self.plans.append((schedule_of(spec.health_check), stop_signal_of(spec)))
        self.warnings.extend(warnings_of(directory.task().spec, directory))


async def as_processes(spec: TaskSpec, root: Path) -> tuple[Any, list[str]]:
    task, needs = assigned(spec)
    runtime = UnlaunchedProcesses(root)
    await runtime.prepare(task, needs)
    for container in all_containers(spec):
        started = await runtime.start(task.id, container.name if needs_sandbox(spec) else "")
        runtime.plans.append(started.stop_grace_s)
    return runtime.plans, runtime.warnings


@pytest.fixture
def root(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Return a directory in memory that gets all files of a runtime, and stands in for cgroups."""
    with TemporaryDirectory(dir=task_files.SHARED_MEMORY) as name:
        path = Path(name, "node")
        monkeypatch.setattr(task_files, "SHARED_MEMORY", path)
        monkeypatch.setattr(cgroup, "ROOT", path / "cgroups")
        monkeypatch.setattr(Puller, "pull", record_pull)
        yield path


def reader_of(sample: Sample) -> str:
    parts = sample.path.split(".")
    ends = {".".join(parts[start:]) for start in range(len(parts))}
    ends |= {f"task:{sample.path}"} if not sample.is_of_container else set()
    return next((place for place, names in READ_BY.items() if ends & {*names.split()}), "")


def is_warned_of(sample: Sample, unsupported: Unsupported, warnings: list[str]) -> bool:
    named = {name for text in warnings for name in text.partition(" ignores ")[2].split(", ")}
    assert named == set(unsupported.fields_in(sample.after)), "the manager warns of the same"
    mount = re.match(r"mounts\((\w+)\)", sample.name)
    return sample.is_in(named) or bool(mount and f"{mount[1]} mounts" in named)


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can set the owner of a file")
@pytest.mark.parametrize(
    ("run", "unsupported", "exempt"),
    [(on_docker, DOCKER, UNUSED), (as_processes, PROCESS, UNUSED + WITHOUT_CONTAINERS)],
    ids=["docker", "process"],
)
async def test_each_field_acts_or_gives_a_warning(
    run: Any, unsupported: Unsupported, exempt: list[str], root: Path
) -> None:
    seen: dict[bytes, tuple[Any, list[str]]] = {}

    async def observe(spec: TaskSpec) -> tuple[Any, list[str]]:
        key = spec.SerializeToString(deterministic=True)
        if key not in seen:
            root.mkdir()
            try:
                effect, warnings = await run(spec, root)
                seen[key] = (effect, tree(root)), warnings
            except TaskRefused as error:
                seen[key] = error.message, list(unsupported.task_warnings(spec))
            shutil.rmtree(root)
        return seen[key]

    where = f"{unsupported.runtime.upper()} in core/container/unsupported.py"
    problems = []
    for sample in samples():
        if reader_of(sample):
            continue
        (before, _), (after, warnings) = await observe(sample.before), await observe(sample.after)
        acts, is_listed = before != after, is_warned_of(sample, unsupported, warnings)
        if isinstance(after, str) and sample.name not in {"pull_policy", "no_args"}:
            problems.append((sample, f"has a sample that the runtime refuses: {after}"))
        elif acts and is_listed:
            problems.append((sample, f"has an effect: remove it from {where}"))
        elif acts and sample.is_in(exempt):
            problems.append((sample, "has an effect: remove it from the lists in this file"))
        elif not (acts or is_listed or sample.is_in(exempt)):
            text = (
                f"is ignored silently: act on it in runtime/{unsupported.runtime}/, or add it to "
                f"{where}. If another component acts on it, add it to READ_BY in this file"
            )
            problems.append((sample, text))
    fail_on(problems)


def test_a_component_reads_the_fields_that_are_attributed_to_it() -> None:
    unread = []
    for place, names in READ_BY.items():
        path = Path(swarmpy.__file__).parent / place
        source = "".join(file.read_text() for file in (list(path.rglob("*.py")) or [path]))
        fields = {re.split("[.:]", name)[-1] for name in names.split()}
        unread += [
            f"{place}: {name}" for name in fields if not re.search(rf"[.\"]{name}\b", source)
        ]
    assert not unread, "\n".join(unread)


@pytest.mark.parametrize("role", ["plain", "first"])
async def test_names_are_ignored_with_a_warning_on_the_host_network(role: str, root: Path) -> None:
    [sample] = [one for one in samples() if (one.name, one.role) == ("hostname", role)]
    spec = copy.deepcopy(sample.after)
    spec.networks[0].network, spec.containers[0].host.domain = "host", "example.org"
    requests, warnings = await on_docker(spec, root)
    assert not re.search("Hostname|Domainname", str(requests))
    assert warnings == ["the docker runtime ignores host.domain, hostname"]
