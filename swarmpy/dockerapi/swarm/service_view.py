"""Encodes services and tasks as Docker's JSON. Performs no I/O.

Lists can be long, so the JSON text is assembled directly, and each distinct spec is converted once.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.service import is_current_version, is_job, mode_of
from swarmpy.core.model.task import has_completed, is_live, occupies_slot, since_ms
from swarmpy.dockerapi.swarm.exchange import encode, encoded_meta, timestamp
from swarmpy.dockerapi.swarm.from_native import PROTOCOLS, ports_of
from swarmpy.dockerapi.swarm.network_view import attached_network
from swarmpy.dockerapi.swarm.schema import Json
from swarmpy.dockerapi.swarm.snapshot import Snapshot
from swarmpy.dockerapi.swarm.stored import read_spec
from swarmpy.dockerapi.swarm.to_native import NANOSECONDS
from swarmpy.pb import objects_pb2 as objects
from swarmpy.pb import types_pb2 as types
from swarmpy.pb.causes_pb2 import CAUSE_EXIT_CODE, CAUSE_MANUAL_ROLLBACK
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec

CACHED_SPECS = 4096
CACHED_SPEC_MAX_BYTES = 16 * 1024
STATES = {
    number: name.removeprefix("TASK_STATE_").lower() for name, number in types.TaskState.items()
}
STATE_MESSAGES = {
    "new": "created",
    "pending": "pending task scheduling",
    "assigned": "scheduler assigned task to node",
    "ready": "prepared",
    "running": "started",
    "complete": "finished",
    "failed": "started",
    "rejected": "preparing",
}
"""Docker's status message for each state in which it is not the state's name."""
UPDATE_STATES = {
    objects.ROLLOUT_STATE_UPDATING: ("updating", "update in progress"),
    objects.ROLLOUT_STATE_PAUSED: ("paused", "update paused"),
    objects.ROLLOUT_STATE_COMPLETED: ("completed", "update completed"),
    objects.ROLLOUT_STATE_ROLLING_BACK: ("rollback_started", "rollback in progress"),
    objects.ROLLOUT_STATE_ROLLED_BACK: ("rollback_completed", "rollback completed"),
}
DEFAULT_UPDATE = {
    "Parallelism": 1,
    "FailureAction": "pause",
    "Monitor": 5 * NANOSECONDS,
    "MaxFailureRatio": 0,
    "Order": "stop-first",
}


@dataclass(frozen=True, slots=True)
class SpecView:
    """A Docker spec, and the parts of it that other objects repeat, as JSON text."""

    spec: str
    task: str
    endpoint: str
    labels: Mapping[str, str]


def view_of(spec: ServiceSpec, stack: str, snapshot: Snapshot) -> SpecView:
    ids = filter(None, (snapshot.network_ids.get(one.network) for one in spec.task.networks))
    networks = ((snapshot.tables["networks"][row_id].spec.name, row_id) for row_id in ids)
    data = spec.SerializeToString(deterministic=True)
    convert = _cached_view if len(data) <= CACHED_SPEC_MAX_BYTES else _view
    return convert(data, tuple(networks), stack)


def _view(data: bytes, networks: tuple[tuple[str, str], ...], stack: str) -> SpecView:
    spec = read_spec(ServiceSpec.FromString(data), dict(networks), stack)
    task = {key: value for key, value in spec["TaskTemplate"].items() if key != "Runtime"}
    endpoint = spec.get("EndpointSpec", {})
    return SpecView(encode(spec), encode(task), encode(endpoint), spec["Labels"])


_cached_view = lru_cache(maxsize=CACHED_SPECS)(_view)
"""The key is the whole input, so callers with different permissions can share the cache."""


def encode_service(service: Service, snapshot: Snapshot, *, insert_defaults: bool = False) -> str:
    stack = snapshot.stack_of(service)
    view = view_of(service.spec, stack, snapshot)
    spec = encode(_with_defaults(json.loads(view.spec))) if insert_defaults else view.spec
    text = f'{{{encoded_meta(service)},"Spec":{spec}'
    if service.HasField("previous_spec"):
        text += f',"PreviousSpec":{view_of(service.previous_spec, stack, snapshot).spec}'
    text += f',"Endpoint":{{"Spec":{view.endpoint}'
    if ports := ports_of(service.ports):
        text += f',"Ports":{encode(ports)}'
    if addresses := _virtual_addresses(service, snapshot):
        text += f',"VirtualIPs":[{",".join(addresses)}]'
    text += "}"
    if service.rollout.state in UPDATE_STATES:
        text += f',"UpdateStatus":{encode(update_status(service))}'
    if is_job(service):
        status = {
            "JobIteration": _iteration(service),
            "LastExecution": timestamp(service.job.started_at_ms or service.created_at_ms),
        }
        text += f',"JobStatus":{encode(status)}'
    return text + "}"


def with_task_counts(text: str, service: Service, tasks: Iterable[Task]) -> str:
    """Add ServiceStatus to a service's JSON."""
    return f'{text[:-1]},"ServiceStatus":{encode(_service_status(service, tasks))}}}'


def _with_defaults(spec: Json) -> Json:
    """Fill in the defaults that Docker reports for `insertDefaults`."""
    task = spec["TaskTemplate"]
    container = task.setdefault("ContainerSpec", {})
    container.setdefault("StopGracePeriod", 10 * NANOSECONDS)
    container.setdefault("DNSConfig", {})
    task.setdefault("Resources", {})
    task.setdefault("Placement", {})
    policy = task.setdefault("RestartPolicy", {"Condition": "any", "MaxAttempts": 0})
    policy.setdefault("Delay", 5 * NANOSECONDS)
    for name in ("UpdateConfig", "RollbackConfig"):
        spec[name] = DEFAULT_UPDATE | spec.get(name, {})
    return spec


def _virtual_addresses(service: Service, snapshot: Snapshot) -> list[str]:
    addresses = []
    for address in service.virtual_addresses:
        if network := snapshot.tables["networks"].get(address.network_id):
            length = network.subnet.partition("/")[2]
            addresses.append(f'{{"NetworkID":"{network.id}","Addr":"{address.address}/{length}"}}')
    return addresses


def update_status(service: Service) -> Json:
    rollout = service.rollout
    if rollout.state not in UPDATE_STATES:
        return {}
    state, message = UPDATE_STATES[rollout.state]
    if cause_of(rollout) == CAUSE_MANUAL_ROLLBACK:
        is_started = rollout.state == objects.ROLLOUT_STATE_ROLLING_BACK
        message = "manually requested rollback" if is_started else message
    elif rollout.message:
        message += f": {rollout.message}"
    status = {"State": state, "StartedAt": timestamp(rollout.started_at_ms)}
    if rollout.completed_at_ms:
        status["CompletedAt"] = timestamp(rollout.completed_at_ms)
    return {**status, "Message": message}


def _service_status(service: Service, tasks: Iterable[Task]) -> Json:
    """Count tasks as Docker Swarm does, which deliberately differs from core/status/replicas.py.

    - Every task in the state RUNNING counts: also one that is not ready, is being stopped, is on a
      down node, or shares its slot with another.
    - A replica that has completed is still desired, and only a job reports completed tasks.
    - A replicated job desires its parallelism, and a global service the tasks that it has.
    """
    running = desired = completed = 0
    is_a_job = is_job(service)
    for task in tasks:
        if not is_a_job or is_current_version(service, task):
            running += task.status.state == types.TASK_STATE_RUNNING
            completed += is_a_job and task.status.state == types.TASK_STATE_COMPLETE
            desired += occupies_slot(task) and is_live(task)
    match mode_of(service):
        case "replicated" | "stateful" as mode:
            desired = getattr(service.spec, mode).replicas
        case "replicated_job":
            job = service.spec.replicated_job
            desired = job.parallelism or job.completions
        case _:
            pass
    return {"RunningTasks": running, "DesiredTasks": desired, "CompletedTasks": completed}


def _iteration(row: Service | Task) -> Json:
    """A job runs again for each version of its spec. Docker counts the runs from 0."""
    index = row.spec_version - 1 + row.job_iteration
    return {"Index": index} if index > 0 else {}


@dataclass(frozen=True, slots=True)
class TaskTemplate:
    """What the tasks of one version of a service have in common."""

    view: SpecView
    labels: Mapping[str, str]
    """The service's current labels, which the label filter of tasks matches."""
    is_job: bool


class TaskEncoder:
    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self._templates: dict[tuple[str, int], TaskTemplate] = {}
        self._networks = snapshot.tables["networks"]
        self._network_json = cache(
            lambda row_id: encode(attached_network(self._networks[row_id], snapshot))
        )

    def template(self, task: Task) -> TaskTemplate:
        key = (task.service_id, task.spec_version)
        if key not in self._templates:
            self._templates[key] = self._new_template(task)
        return self._templates[key]

    def _new_template(self, task: Task) -> TaskTemplate:
        snapshot = self._snapshot
        service = snapshot.tables["services"].get(task.service_id) or Service()
        stack = snapshot.stack_of(service)
        view = current = view_of(service.spec, stack, snapshot)
        if task.spec != service.spec.task:
            spec = ServiceSpec()
            is_previous = task.spec == service.previous_spec.task
            spec.CopyFrom(service.previous_spec if is_previous else service.spec)
            spec.task.CopyFrom(task.spec)
            view = view_of(spec, stack, snapshot)
        return TaskTemplate(view, current.labels, is_job(service))

    def desired_state(self, task: Task) -> str:
        """Docker gives up the slot of a task that has ended, unless it has completed a job."""
        if not occupies_slot(task):
            return STATES[task.desired_state]
        if self.template(task).is_job and (is_live(task) or has_completed(task)):
            return "complete"
        return STATES[task.desired_state] if is_live(task) else "shutdown"

    def encode(self, task: Task) -> str:
        template = self.template(task)
        text = (
            f'{{{encoded_meta(task)},"Labels":{{}},"Spec":{template.view.task},'
            f'"ServiceID":"{task.service_id}"'
        )
        slot = task.slot - template.is_job  # Docker numbers the slots of a job from 0
        if slot > 0:
            text += f',"Slot":{slot}'
        if task.node_id:
            text += f',"NodeID":"{task.node_id}"'
        text += f',"Status":{_task_status(task)},"DesiredState":"{self.desired_state(task)}"'
        attachments = [
            f'{{"Network":{self._network_json(item.network_id)},"Addresses":["{item.address}"]}}'
            for item in task.addresses
            if item.address and item.network_id in self._networks
        ]
        if attachments:
            text += f',"NetworksAttachments":[{",".join(attachments)}]'
        if template.is_job:
            text += f',"JobIteration":{encode(_iteration(task))}'
        return text + ',"Volumes":null}'


def _task_status(task: Task) -> str:
    status = task.status
    state = STATES[status.state]
    text = (
        f'{{"Timestamp":"{timestamp(since_ms(task))}","State":"{state}",'
        f'"Message":"{STATE_MESSAGES.get(state, state)}"'
    )
    if error := _task_error(task, state):
        text += f',"Err":{encode(error)}'
    if status.container_id:
        text += (
            f',"ContainerStatus":{{"ContainerID":{encode(status.container_id)},"PID":0,'
            f'"ExitCode":{status.exit_code}}}'
        )
    ports = [
        {
            "Protocol": PROTOCOLS[port.protocol],
            "TargetPort": port.target,
            "PublishedPort": port.published,
            "PublishMode": "host",
        }
        for port in (task.ports if state == "running" else ())
        if port.mode == types.PUBLISH_MODE_HOST
    ]
    return f'{text},"PortStatus":{encode({"Ports": ports}) if ports else "{}"}}}'


def _task_error(task: Task, state: str) -> str:
    status = task.status
    if state == "failed" and status.exit_code:
        is_plain = cause_of(status) == CAUSE_EXIT_CODE
        detail = "" if is_plain or not status.error else f": {status.error}"
        return f"task: non-zero exit ({status.exit_code}){detail}"
    if state == "pending" and task.pending_reason:
        return f"no suitable node ({task.pending_reason})"
    return status.error
