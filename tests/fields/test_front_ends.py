"""Each field of a task round-trips through each front end, or is listed as one that it lacks.

A field that a front end lacks is never lost silently: an export names it, and an update keeps it.
"""

import copy
import json
import shlex
from collections.abc import Callable
from functools import cache
from typing import Any

import pytest
import typer

from swarmpy.cli.flags.base import drop, with_flags
from swarmpy.cli.flags.service import ChangeFlags
from swarmpy.cli.flags.service_spec import apply_change
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.requests import limits_of
from swarmpy.dockerapi.swarm.from_native import from_native
from swarmpy.dockerapi.swarm.schema import decode_service_spec
from swarmpy.dockerapi.swarm.stored import read_spec, write_spec
from swarmpy.dockerapi.swarm.to_native import to_native
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.load import UnknownFields, load_objects
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.update.merge import merge_changes
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.objects_pb2 import Service, Stack
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec, TaskSpec
from tests.fields import lacking
from tests.fields.flags import FLAGS
from tests.fields.samples import FURTHER, UNUSED, Sample, fail_on, samples, service_of

MEMORY_BYTES = 256 << 20


def by_value(convert: Callable[[TaskSpec], Any]) -> Callable[[TaskSpec], Any]:
    """Cache a conversion, because many samples share their `before`."""
    cached = cache(lambda data: convert(TaskSpec.FromString(data)))
    return lambda task: cached(task.SerializeToString(deterministic=True))


def user_samples() -> list[Sample]:
    """Leave out what no user sets. A pod's first container differs only in that it has a name."""
    return [
        one
        for one in samples()
        if one.field.name != "id" and not one.is_in(UNUSED)
        if one.role != "first" or one.name == "name"
    ]


# --- Compose


@by_value
def exported(task: TaskSpec) -> tuple[TaskSpec, list[str]]:
    text, missing = export_stack_file(StackSpec(name="shop", services=[service_of(task)]))
    return load_stack_text(text, name="shop", deployed={}).spec.services[0].task, missing


def through_compose(sample: Sample) -> tuple[TaskSpec, TaskSpec]:
    return exported(sample.before)[0], exported(sample.after)[0]


# --- the Docker API


@by_value
def via_docker(task: TaskSpec) -> TaskSpec:
    return to_native(from_native(service_of(task), {}, ""), {}).spec.task


def update_with_docker(stored: ServiceSpec) -> tuple[ServiceSpec, ServiceSpec]:
    original = json.dumps(read_spec(stored, {}, ""))
    edited = json.loads(original)
    template = edited["TaskTemplate"]
    container = template["ContainerSpec"]
    file = {"Name": "/new", "UID": "0", "GID": "0", "Mode": 0o444}
    for owner, key, item in (
        (container, "Env", "NEW=1"),
        (container, "Groups", "3000"),
        (container, "Mounts", {"Type": "tmpfs", "Target": "/new"}),
        (container, "Secrets", {"SecretID": "s", "SecretName": "new", "File": file}),
        (container, "Configs", {"ConfigID": "c", "ConfigName": "new", "File": file}),
        (template, "Networks", {"Target": "new"}),
        (template.setdefault("Placement", {}), "Constraints", "node.labels.new==1"),
    ):
        owner.setdefault(key, []).append(item)
    template.setdefault("Resources", {}).setdefault("Limits", {})["MemoryBytes"] = MEMORY_BYTES
    changed = write_spec(stored, decode_service_spec(edited), {}, "")
    return changed, write_spec(changed, decode_service_spec(json.loads(original)), {}, "")


# --- Kubernetes


def deployment_of(spec: ServiceSpec) -> dict[str, Any]:
    objects = ObjectCache()
    objects.tables["stacks"] = {"st": Stack(id="st", name="shop")}
    objects.tables["services"] = {"s": Service(id="s", stack_id="st", spec=spec)}
    [deployment] = find_kind("Deployment").objects(ClusterView(objects))
    return deployment


def decoded(deployment: dict[str, Any]) -> ServiceSpec:
    """Ignore unknown keys: a generic resource is shown under a name that no manifest may use."""
    loaded = load_objects([("it", json.dumps(deployment))], unknown_fields=UnknownFields.IGNORE)
    return loaded.builder.stacks["shop"].services[0]


@by_value
def via_kubernetes(task: TaskSpec) -> ServiceSpec:
    return decoded(deployment_of(service_of(task)))


def update_with_kubectl(stored: ServiceSpec) -> tuple[ServiceSpec, ServiceSpec]:
    edited = deployment_of(stored)
    pod = edited["spec"]["template"]["spec"]
    container = pod["containers"][0]
    for name, source in (
        ("empty", {"emptyDir": {}}),
        ("config", {"configMap": {"name": "new"}}),
        ("secret", {"secret": {"secretName": "new"}}),
    ):
        pod.setdefault("volumes", []).append({"name": name, **source})
        container.setdefault("volumeMounts", []).append({"name": name, "mountPath": f"/{name}"})
    for owner, key, item in (
        (pod, "containers", {"name": "new", "image": "new:1"}),
        (pod, "initContainers", {"name": "new-init", "image": "new:1"}),
        (pod, "tolerations", {"key": "new", "operator": "Exists"}),
        (pod.setdefault("securityContext", {}), "supplementalGroups", 3000),
        (container, "env", {"name": "NEW", "value": "1"}),
        (container, "envFrom", {"configMapRef": {"name": "new"}}),
    ):
        owner.setdefault(key, []).append(item)
    pod.setdefault("nodeSelector", {})["new"] = "1"
    container.setdefault("resources", {}).setdefault("limits", {})["memory"] = MEMORY_BYTES
    old, new = via_kubernetes(stored.task), decoded(edited)
    changed = copy.deepcopy(stored)
    merge_changes(old, new, changed)
    restored = copy.deepcopy(changed)
    merge_changes(new, old, restored)
    return changed, restored


# --- the CLI


@cache
def flag_parser() -> Any:
    @with_flags
    def update(flags: ChangeFlags) -> None:
        parsed.append(flags)

    parsed: list[ChangeFlags] = []
    app = typer.Typer(add_completion=False)
    app.command()(update)
    command = typer.main.get_command(app)

    @cache
    def parse(line: str) -> ChangeFlags:
        command.main(shlex.split(line), standalone_mode=False)
        return parsed.pop()

    return parse


def with_cli(stored: ServiceSpec, line: str) -> ServiceSpec:
    spec = copy.deepcopy(stored)
    apply_change(spec, flag_parser()(line))
    return spec


def through_flags(sample: Sample) -> tuple[TaskSpec, TaskSpec]:
    """The CLI has no export, so the flags in FLAGS must turn `before` into `after`."""
    line = FLAGS.get(sample.name, "")
    if isinstance(line, dict):
        line = line[sample.value_in(sample.after)]
    is_reachable = sample.role not in FURTHER
    start = service_of(sample.before)
    if sample.name.startswith("environment_from."):
        start.task.containers[0].ClearField("environment_from")  # no flag removes a source
    return sample.before, with_cli(start, line if is_reachable else "").task


def update_with_flags(stored: ServiceSpec) -> tuple[ServiceSpec, ServiceSpec]:
    changed = with_cli(
        stored,
        f"--limit-memory {MEMORY_BYTES} --env NEW=1 --group 3000 --mount new:/new --secret new "
        "--config new --network new --toleration new --constraint node.labels.new==1",
    )
    return changed, with_cli(
        changed,
        "--env-rm NEW --group-rm 3000 --mount-rm /new --secret-rm new --config-rm new "
        "--network-rm new --toleration-rm new --constraint-rm node.labels.new==1",
    )


# --- the tests

FRONT_ENDS = {
    "COMPOSE": (through_compose, "manifest/compose/service/ and manifest/export/"),
    "DOCKER_API": (
        lambda one: (via_docker(one.before), via_docker(one.after)),
        "dockerapi/swarm/schema.py, to_native.py and from_native.py",
    ),
    "KUBERNETES": (
        lambda one: (via_kubernetes(one.before).task, via_kubernetes(one.after).task),
        "kubernetes/decode/pod/ and kubernetes/encode/pods/pod_spec.py",
    ),
    "CLI": (through_flags, "cli/flags/, with an example in tests/fields/flags.py"),
}


@pytest.mark.slow
@pytest.mark.parametrize("front_end", FRONT_ENDS)
def test_each_field_round_trips_or_is_listed(front_end: str) -> None:
    convert, places = FRONT_ENDS[front_end]
    table, where = getattr(lacking, front_end), f"{front_end} in tests/fields/lacking.py"
    problems = []
    for sample in user_samples():
        try:
            without, found = map(sample.value_in, convert(sample))
        except InvalidInput as error:
            problems.append((sample, f"is written in a form that is refused: {error.message}"))
            continue
        is_distinct = without != found or sample.field.enum_type  # one value may be the default
        round_trips = is_distinct and found == sample.value_in(sample.after)
        if round_trips and sample.is_in(table):
            problems.append((sample, f"round-trips: remove it from {where}"))
        elif not round_trips and not sample.is_in(table):
            problems.append((sample, f"is lost: handle it in {places}, or add it to {where}"))
    fail_on(problems)


def test_an_export_names_exactly_the_fields_that_it_leaves_out() -> None:
    problems = []
    for sample in user_samples():
        named = {path.split(".", 1)[1].removeprefix("task.") for path in exported(sample.after)[1]}
        if sample.is_in(named) and not sample.is_in(lacking.COMPOSE):
            problems.append((sample, "is exported, but reported as missing"))
        elif sample.is_in(lacking.COMPOSE) and not sample.is_in(named):
            problems.append((sample, "is left out silently: report it in manifest/export/"))
    fail_on(problems)


def is_kept(value: Any, found: Any) -> bool:
    """The updates add items to lists and maps."""
    if isinstance(value, dict):
        return value.items() <= (found or {}).items()
    if isinstance(value, list):
        return value == [item for item in found or () if item in value]
    return value == found


@pytest.mark.slow
@pytest.mark.parametrize(
    ("update", "place"),
    [
        (update_with_docker, "dockerapi/swarm/stored.py"),
        (update_with_kubectl, "kubernetes/update/merge.py"),
        (update_with_flags, "cli/flags/"),
    ],
    ids=["docker", "kubectl", "cli"],
)
def test_an_update_of_other_fields_keeps_each_field(update: Any, place: str) -> None:
    """Each update sets a memory limit and adds to many lists. A second one removes the items."""
    problems = []
    for sample in user_samples():
        is_nested_in_other = sample.role in FURTHER and "." in sample.name
        if is_nested_in_other or sample.field.name in {"memory_bytes", "swap_bytes"}:
            continue
        changed, restored = (spec.task for spec in update(service_of(sample.after)))
        value, first = sample.value_in(sample.after), changed.containers[0]
        drop(first.mounts, ["/new"], lambda mount: mount.target)
        if not all(is_kept(value, sample.value_in(task)) for task in (changed, restored)):
            problems.append((sample, f"is lost by an update: keep it in {place}"))
        if limits_of(changed, first).memory_bytes != MEMORY_BYTES or "NEW" not in first.environment:
            problems.append((sample, f"keeps an update from taking effect: see {place}"))
    fail_on(problems)
