"""The table columns of pods and workloads, and the column helpers that other kinds share.

A pod's STATUS column shows its most important state, as in Kubernetes' printPod.
Source: Kubernetes, pkg/printers/internalversion/printers.go, and the output of kubectl.
"""

from collections.abc import Mapping
from typing import Any

from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import format_age, human_duration, parse_timestamp

NO_VALUE = "<none>"


def field_text(obj: Object, *path: str, default: str = "") -> str:
    """Return the value at a field path as text, or `default` if it is absent."""
    value: Any = obj
    for field in path:
        value = value.get(field) if isinstance(value, Mapping) else None
    return default if value is None else str(value)


def format_selector(labels: Mapping[str, str]) -> str:
    """Format labels as a selector for -l."""
    return ",".join(f"{key}={labels[key]}" for key in sorted(labels)) or NO_VALUE


def _containers(obj: Object) -> list[Object]:
    """Return the containers of a pod or of a workload's pod template."""
    spec = obj["spec"].get("jobTemplate", obj)["spec"]
    found: list[Object] = spec.get("template", {"spec": spec})["spec"]["containers"]
    return found


def _selector(obj: Object) -> str:
    return selector_text(obj) or NO_VALUE


def selector_text(workload: Object) -> str:
    """Format a workload's selector for -l."""
    selector = workload["spec"].get("selector", {})
    is_plain = workload["kind"] == "ReplicationController"
    labels = selector if is_plain else selector.get("matchLabels", {})
    terms = [f"{key}={labels[key]}" for key in sorted(labels)]
    for expression in () if is_plain else selector.get("matchExpressions", ()):
        key, operator = expression["key"], expression["operator"]
        if operator in {"In", "NotIn"}:
            terms.append(f"{key} {operator.lower()} ({','.join(expression.get('values', ()))})")
        else:
            terms.append(key if operator == "Exists" else f"!{key}")
    return ",".join(terms)


NAME = Column("NAME", lambda obj, _: obj["metadata"]["name"])
AGE = Column("AGE", lambda obj, now_s: format_age(obj["metadata"].get("creationTimestamp"), now_s))
CONTAINERS = (
    Column("CONTAINERS", lambda obj, _: ",".join(c["name"] for c in _containers(obj)), wide=True),
    Column(
        "IMAGES", lambda obj, _: ",".join(c.get("image", "") for c in _containers(obj)), wide=True
    ),
)
SELECTOR = Column("SELECTOR", lambda obj, _: _selector(obj), wide=True)


def status_column(header: str, field: str, *, wide: bool = False) -> Column:
    """Return a column for a numeric status field, which defaults to 0."""
    return Column(header, lambda obj, _: field_text(obj, "status", field, default="0"), wide)


def spec_column(header: str, field: str, *, default: str = "", wide: bool = False) -> Column:
    """Return a column for a spec field."""
    return Column(header, lambda obj, _: field_text(obj, "spec", field, default=default), wide)


def _pod_ready(pod: Object, _now_s: float) -> str:
    ready = sum(1 for container in _long_running(pod) if container["ready"])
    return f"{ready}/{len(pod['spec']['containers']) + len(_sidecars(pod))}"


def _sidecars(pod: Object) -> set[str]:
    inits = pod["spec"].get("initContainers", ())
    return {container["name"] for container in inits if container.get("restartPolicy") == "Always"}


def _is_started_sidecar(pod: Object, container: Object) -> bool:
    return container["started"] and container["name"] in _sidecars(pod)


def _long_running(pod: Object) -> list[Object]:
    """Return the statuses of the main containers and sidecars."""
    inits, names = pod["status"].get("initContainerStatuses", ()), _sidecars(pod)
    sidecars = [container for container in inits if container["name"] in names]
    return [*pod["status"].get("containerStatuses", ()), *sidecars]


def _restarts(pod: Object, _now_s: float) -> str:
    has_inits = "initContainerStatuses" in pod["status"]
    is_initializing = has_inits and pod_status_text(pod).startswith("Init:")
    statuses = pod["status"]["initContainerStatuses"] if is_initializing else _long_running(pod)
    return str(sum(container["restartCount"] for container in statuses))


def pod_status_text(pod: Object) -> str:
    """Return the value of a pod's STATUS column."""
    if "deletionTimestamp" in pod["metadata"]:
        return "Terminating"
    status = pod["status"]
    inits = status.get("initContainerStatuses", ())
    is_initialized = not inits or any(
        condition["type"] == "Initialized" and condition["status"] == "True"
        for condition in status.get("conditions", ())
    )
    done = sum(
        1 for container in inits if container["ready"] or _is_started_sidecar(pod, container)
    )
    if status.get("reason") == "DeadlineExceeded":
        return "DeadlineExceeded"
    if done < len(inits) and not is_initialized:
        return _init_status(inits[done]["state"], done, len(inits))
    reasons = [
        _state_reason(container["state"]) for container in status.get("containerStatuses", ())
    ]
    problems = [reason for reason in reasons if reason not in {"", "Completed"}]
    problems.sort(key=lambda reason: reason == "ContainerCreating")
    if problems:
        return problems[0]
    if "Completed" in reasons:
        return "Running" if "" in reasons else "Completed"
    found: str = status["phase"]
    return found


def _state_reason(state: Object) -> str:
    """Return the reason why a container is not running, or "" if it is."""
    if "running" in state:
        return ""
    kind, details = next(iter(state.items()))
    return str(details.get("reason", kind))


def _init_status(state: Object, done: int, total: int) -> str:
    reason = _state_reason(state)
    is_in_progress = reason in {"", "PodInitializing", "ContainerCreating"}
    return f"Init:{done}/{total}" if is_in_progress else f"Init:{reason}"


POD_COLUMNS = (
    NAME,
    Column("READY", _pod_ready),
    Column("STATUS", lambda pod, _: pod_status_text(pod)),
    Column("RESTARTS", _restarts),
    AGE,
    Column("IP", lambda pod, _: field_text(pod, "status", "podIP", default=NO_VALUE), wide=True),
    Column("NODE", lambda pod, _: field_text(pod, "spec", "nodeName", default=NO_VALUE), wide=True),
)


def _ready(obj: Object, _now_s: float) -> str:
    return f"{obj['status'].get('readyReplicas', 0)}/{obj['spec']['replicas']}"


def _completions(job: Object, _now_s: float) -> str:
    done = job["status"].get("succeeded", 0)
    return f"{done}/{job['spec'].get('completions', 1)}"


def _duration(job: Object, now_s: float) -> str:
    started, status_ = job["status"].get("startTime"), job["status"]
    if started is None:
        return ""
    ended = status_.get("completionTime")
    return human_duration((parse_timestamp(ended) if ended else now_s) - parse_timestamp(started))


def _job_status(job: Object, _now_s: float) -> str:
    conditions = [condition["type"] for condition in job["status"].get("conditions", ())]
    if "deletionTimestamp" in job["metadata"]:
        return "Terminating"
    return conditions[0] if conditions else "Running"


def _last_schedule(cron_job: Object, now_s: float) -> str:
    last = cron_job["status"].get("lastScheduleTime")
    return format_age(last, now_s) if last else NO_VALUE


DEPLOYMENT_COLUMNS = (
    NAME,
    Column("READY", _ready),
    status_column("UP-TO-DATE", "updatedReplicas"),
    status_column("AVAILABLE", "availableReplicas"),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
REPLICA_SET_COLUMNS = (
    NAME,
    spec_column("DESIRED", "replicas"),
    status_column("CURRENT", "replicas"),
    status_column("READY", "readyReplicas"),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
DAEMON_SET_COLUMNS = (
    NAME,
    status_column("DESIRED", "desiredNumberScheduled"),
    status_column("CURRENT", "currentNumberScheduled"),
    status_column("READY", "numberReady"),
    status_column("UP-TO-DATE", "updatedNumberScheduled"),
    status_column("AVAILABLE", "numberAvailable"),
    Column(
        "NODE SELECTOR",
        lambda obj, _: format_selector(obj["spec"]["template"]["spec"].get("nodeSelector", {})),
    ),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
STATEFUL_SET_COLUMNS = (NAME, Column("READY", _ready), AGE, *CONTAINERS)
JOB_COLUMNS = (
    NAME,
    Column("STATUS", _job_status),
    Column("COMPLETIONS", _completions),
    Column("DURATION", _duration),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
CRON_JOB_COLUMNS = (
    NAME,
    spec_column("SCHEDULE", "schedule"),
    spec_column("TIMEZONE", "timeZone", default=NO_VALUE),
    spec_column("SUSPEND", "suspend"),
    Column("ACTIVE", lambda obj, _: str(len(obj["status"].get("active", ())))),
    Column("LAST SCHEDULE", _last_schedule),
    AGE,
    *CONTAINERS,
)
