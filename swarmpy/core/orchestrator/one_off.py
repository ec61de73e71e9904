"""Derives a one-off task from a service, and decides when its call has to give up.

The task belongs to a bare service of its own, in the same namespace. It is therefore admitted,
allocated, scheduled and removed like any other, and is never an endpoint of the original service.
That service exists only as long as its RunTask call (manager/brokers/one_off.py).
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from swarmpy.core.auth.pod_security import runs_host_processes
from swarmpy.core.container.images import digests_for
from swarmpy.core.container.templates.template import escape_references
from swarmpy.core.model.events import node_display_name, node_name
from swarmpy.core.model.labels import labels_of
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import PROBE_AND_HOOK_FIELDS, follows_kubernetes_rules, mount_path
from swarmpy.core.model.service import (
    desired_replicas,
    desired_slots,
    is_one_off,
    is_stateful,
    set_stateful_identity,
)
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import has_node, is_terminated, is_up, occupies_slot
from swarmpy.core.model.volumes import (
    VolumeLookup,
    VolumeUse,
    has_separate_copies,
    mount_sources,
    volume_uses,
)
from swarmpy.core.storage.directories import runs_database_server
from swarmpy.core.storage.model import data_of
from swarmpy.errors import NotFound, SwarmPyError, TaskRefused, Unavailable, WrongState
from swarmpy.pb.control_pb2 import RunTaskRequest
from swarmpy.pb.objects_pb2 import ImagePins, Node, OneOff, Service, Task
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_NEVER,
    ENDPOINT_MODE_DNS,
    ContainerSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_VOLUME,
    RESTART_CONDITION_NONE,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    HealthCheck,
)

NAME_PREFIX_MAX: Final = 50
"""Leaves room for the suffix in a DNS label."""
SUFFIX_LENGTH: Final = 6


def one_off_service(
    service_id: str,
    origin: Service,
    tasks: Sequence[Task],
    request: RunTaskRequest,
    nodes: Mapping[str, Node],
    find_volume: VolumeLookup,
) -> Service:
    """Return the service that runs a request with the current spec of `origin`.

    It gets the volumes of one of `tasks`, which belong to `origin`.

    Raises:
        NotFound: the service has no such container, or its slot has no volume yet.
        WrongState: the service is being removed, or no suitable node can run a one-off task.
            Or the command is the database server that the service runs.
    """
    name = origin.spec.name
    if origin.removing or is_one_off(origin):
        state = "being removed" if origin.removing else "a one-off task itself"
        raise WrongState(f"service {name!r} is {state}", remedy="see swarmpy service ls")
    replica = _replica(origin, tasks, nodes)
    service = Service(
        id=service_id,
        stack_id=origin.stack_id,
        spec_version=1,
        ports_allocated=True,
        pod_security=origin.pod_security,
        one_off=OneOff(service_id=origin.id, service_name=name, slot=replica.slot),
    )
    if origin.HasField("resource_defaults"):
        service.resource_defaults.CopyFrom(origin.resource_defaults)
    spec = service.spec
    spec.name = f"{name[:NAME_PREFIX_MAX]}-run-{service_id[:SUFFIX_LENGTH]}"
    spec.bare.SetInParent()
    spec.endpoint.mode = ENDPOINT_MODE_DNS
    spec.no_resolve_image = origin.spec.no_resolve_image
    spec.task.CopyFrom(_task_spec(origin.spec.task, request))
    [container] = spec.task.containers
    if desired_replicas(origin) != 0 or any(not is_terminated(task) for task in tasks):
        _reject_second_server(name, spec.task, find_volume)
    if digest := digests_for(origin).get(container.image):
        service.image_pins.CopyFrom(ImagePins(spec_version=1, digests={container.image: digest}))
        service.image_platforms.extend(origin.image_platforms)
    replica.spec.CopyFrom(spec.task)
    uses = volume_uses(replica, find_volume)
    _mount_slot_volumes(container, uses)
    spec.task.placement.constraints.extend(_constraints(replica, uses, nodes))
    return service


def _reject_second_server(name: str, spec: TaskSpec, find_volume: VolumeLookup) -> None:
    for data in data_of(spec, find_volume):
        path = mount_path(data.mount.target)
        if data.key and data.is_written and runs_database_server(spec, path):
            raise WrongState(
                f"cannot start a second database server on {path} of {name}: it would corrupt the "
                "data",
                remedy=f"name another command, or run it in the server's task: swarmpy service "
                f"exec {name} -- COMMAND; or first stop the server: swarmpy service scale {name}=0",
            )


def _replica(origin: Service, tasks: Iterable[Task], nodes: Mapping[str, Node]) -> Task:
    """Return the slot, name and node of the task that has the service's current data."""
    tasks = list(tasks)
    if is_stateful(origin):
        slot = min((task.slot for task in tasks), default=desired_slots(origin).start)
        tasks = [task for task in tasks if task.slot == slot]
    else:
        slot = tasks[0].slot if tasks else 1

    def rank(task: Task) -> tuple[object, ...]:
        return is_up(task, nodes.get(task.node_id)), occupies_slot(task), oldest_first(task)

    best = max(filter(has_node, tasks), key=rank, default=Task(slot=slot))
    replica = Task(slot=best.slot, node_id=best.node_id, service_name=origin.spec.name)
    if is_stateful(origin):
        set_stateful_identity(replica, origin)
    return replica


def _task_spec(original: TaskSpec, request: RunTaskRequest) -> TaskSpec:
    """Return a spec with one container, no DNS names, and nothing that restarts or displaces."""
    named = (one for one in original.containers if request.container in {"", one.name})
    if (container := next(named, None)) is None:
        raise NotFound.named("container", request.container)
    spec = TaskSpec()
    spec.CopyFrom(original)
    spec.labels.update(labels_of(original))  # network policies select by them
    del spec.containers[:], spec.init_containers[:]
    spec.containers.append(container)
    _set_command(spec.containers[0], request, is_kubernetes=follows_kubernetes_rules(spec))
    _isolate(spec.containers[0])
    spec.ClearField("restart")
    spec.ClearField("container_restart")
    spec.restart.condition, spec.never_preempts = RESTART_CONDITION_NONE, True
    if follows_kubernetes_rules(spec):
        spec.container_restart = CONTAINER_RESTART_NEVER
        spec.pod.active_deadline_s, spec.pod.indexed = 0, False
    for network in spec.networks:
        network.ClearField("aliases")
        network.ClearField("address")
    # It must fit beside the service's tasks, which may have reserved the whole node.
    for holder in (spec, spec.containers[0]):
        if holder.HasField("reservations"):
            reserved = holder.reservations
            reserved.nano_cpus = reserved.memory_bytes = reserved.disk_bytes = 0
    for rules in (spec.placement.affinity, spec.placement.anti_affinity):
        del rules[:]
    del spec.placement.topology_spread[:]
    return spec


def _set_command(container: ContainerSpec, request: RunTaskRequest, *, is_kubernetes: bool) -> None:
    """As in `docker compose run`, the arguments go to the entrypoint.

    A Kubernetes `command` is usually the whole command line of the server, so they replace it.
    """
    argv = list(request.argv)
    if container.expands:
        argv = [escape_references(word, is_kubernetes=is_kubernetes) for word in argv]
    if request.HasField("entrypoint"):
        container.command[:] = filter(None, [request.entrypoint])
        container.no_entrypoint = not request.entrypoint
        container.args[:] = argv
    elif argv and is_kubernetes and container.command:
        container.command[:], container.args[:] = argv, []
    elif argv:
        container.args[:] = argv
    container.environment.update(request.environment)
    container.user = request.user or container.user
    container.working_dir = request.working_dir or container.working_dir
    container.tty = request.tty
    container.stdin_open = container.stdin_once = request.stdin


def _isolate(container: ContainerSpec) -> None:
    """Remove the checks and hooks of a server, and what could attract its traffic."""
    for field in PROBE_AND_HOOK_FIELDS:
        container.ClearField(field)  # type: ignore[arg-type]
    container.health_check.CopyFrom(HealthCheck(test=["NONE"]))  # the image may have one
    container.sidecar_position = 0
    container.hostname = ""  # the engine's DNS server answers for it
    if routers := [key for key in container.labels if key.startswith("traefik.")]:
        for key in routers:
            del container.labels[key]
        container.labels["traefik.enable"] = "false"


def _mount_slot_volumes(container: ContainerSpec, uses: Iterable[VolumeUse]) -> None:
    for use in uses:
        if use.volume is None:
            raise NotFound(
                f"volume {use.name!r} does not exist yet",
                remedy="scale the service up; the first task of a slot creates its volume",
            )
        for mount in container.mounts:
            if (mount.type, mount.source) == (MOUNT_TYPE_VOLUME, use.source):
                mount.source = use.name


def _constraints(replica: Task, uses: list[VolumeUse], nodes: Mapping[str, Node]) -> list[str]:
    """Return constraints for the node with the replica's data, or else for any capable node."""
    if bound_id := next((use.node_id for use in uses if use.node_id), ""):
        _require_support([nodes[bound_id]] if bound_id in nodes else [])
        return []  # the allocator follows the volume, even if it moves meanwhile
    shared = {use.name for use in uses if not has_separate_copies(use.declared)}
    copies = [key for use in uses if use.name not in shared for key in use.declared.node_ids]
    local = set(mount_sources(replica.spec)) - shared  # not only data: it may need a socket there
    node_id = next((key for key in (replica.node_id, *reversed(copies)) if key in nodes), "")
    if local and node_id:
        _require_support([nodes[node_id]])
        return [f"node.id=={node_id}"]
    _require_support(list(nodes.values()))
    return [f"node.id!={key}" for key, node in sorted(nodes.items()) if runs_host_processes(node)]


def _require_support(nodes: list[Node]) -> None:
    """Raise WrongState if there are nodes, and none of them can run a one-off task."""
    if nodes and all(map(runs_host_processes, nodes)):
        raise WrongState(
            "cannot run a one-off task: the process runtime cannot attach to a task, and these "
            f"nodes use it: {', '.join(sorted(map(node_display_name, nodes)))}",
            remedy="run the command in a running task: swarmpy service exec SERVICE -- COMMAND",
        )


def has_exit_code(task: Task) -> bool:
    """Return whether the command has run and has ended without being stopped by the swarm."""
    return task.status.exited and task.status.state in {TASK_STATE_COMPLETE, TASK_STATE_FAILED}


def failure_of(name: str, task: Task | None, node: Node | None) -> SwarmPyError | None:
    """Return why a one-off task will never have an exit code, or None if it has or may get one."""
    remedy = f"see swarmpy events {name}"
    if task is not None and has_exit_code(task):
        return None
    if task is not None and is_terminated(task) and task.status.error:
        return TaskRefused(f"one-off task {name} failed: {task.status.error}")
    if task is None or is_terminated(task):
        return WrongState(f"one-off task {name} was stopped before it finished", remedy=remedy)
    if has_node(task) and (node is None or is_down(node)):
        where = node_name(node, task.node_id)
        return Unavailable(f"one-off task {name}: node {where} is down", remedy="swarmpy node ls")
    return None
