"""The table columns of pods and workloads, and the column helpers that other kinds share.

A pod's STATUS column shows its most important state, as in Kubernetes' printPod.
Source: Kubernetes, pkg/printers/internalversion/printers.go, and the output of kubectl.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import seconds, since, span

NOTHING = "<none>"


def text(one: Object, *path: str, default: str = "") -> str:
    """Return the value at a field path as text, or `default` if it is absent."""
    found: Any = one
    for field in path:
        found = found.get(field) if isinstance(found, Mapping) else None
    return default if found is None else str(found)


def selector(labels: Mapping[str, str]) -> str:
    """Format labels as a selector for -l."""
    return ",".join(f"{key}={labels[key]}" for key in sorted(labels)) or NOTHING


def _containers(one: Object) -> list[Object]:
    """Return the containers of a pod or of a workload's pod template."""
    spec = one["spec"].get("jobTemplate", one)["spec"]
    found: list[Object] = spec.get("template", {"spec": spec})["spec"]["containers"]
    return found


def _selector(one: Object) -> str:
    return selector(one["spec"].get("selector", {}).get("matchLabels", {}))


NAME = Column("NAME", lambda one, _: one["metadata"]["name"])
AGE = Column("AGE", lambda one, now_s: since(one["metadata"]["creationTimestamp"], now_s))
CONTAINERS = (
    Column("CONTAINERS", lambda one, _: ",".join(c["name"] for c in _containers(one)), wide=True),
    Column("IMAGES", lambda one, _: ",".join(c["image"] for c in _containers(one)), wide=True),
)
SELECTOR = Column("SELECTOR", lambda one, _: _selector(one), wide=True)


def status(header: str, field: str, *, wide: bool = False) -> Column:
    """Return a column for a numeric status field, which defaults to 0."""
    return Column(header, lambda one, _: text(one, "status", field, default="0"), wide)


def spec(header: str, field: str, *, default: str = "", wide: bool = False) -> Column:
    """Return a column for a spec field."""
    return Column(header, lambda one, _: text(one, "spec", field, default=default), wide)


def _pod_ready(pod: Object, _now_s: float) -> str:
    statuses = pod["status"].get("containerStatuses", ())
    ready = sum(1 for one in statuses if one["ready"])
    return f"{ready}/{len(pod['spec']['containers'])}"


def _restarts(pod: Object, _now_s: float) -> str:
    return str(sum(one["restartCount"] for one in pod["status"].get("containerStatuses", ())))


def status_word(pod: Object) -> str:
    """Return the value of a pod's STATUS column."""
    if "deletionTimestamp" in pod["metadata"]:
        return "Terminating"
    status = pod["status"]
    inits = status.get("initContainerStatuses", ())
    done = sum(1 for one in inits if one["ready"])
    if done < len(inits):
        return _init_word(inits[done]["state"], done, len(inits))
    words = [_word(one["state"]) for one in status.get("containerStatuses", ())]
    troubles = [word for word in words if word not in {"", "Completed"}]
    if troubles:
        return troubles[0]
    if "Completed" in words:
        return "Running" if "" in words else "Completed"
    found: str = status["phase"]
    return found


def _word(state: Object) -> str:
    """Return the reason why a container is not running, or "" if it is."""
    if "running" in state:
        return ""
    kind, why = next(iter(state.items()))
    return str(why.get("reason", kind))


def _init_word(state: Object, done: int, total: int) -> str:
    word = _word(state)
    is_on_its_way = word in {"", "PodInitializing", "ContainerCreating"}
    return f"Init:{done}/{total}" if is_on_its_way else f"Init:{word}"


POD_COLUMNS = (
    NAME,
    Column("READY", _pod_ready),
    Column("STATUS", lambda pod, _: status_word(pod)),
    Column("RESTARTS", _restarts),
    AGE,
    Column("IP", lambda pod, _: text(pod, "status", "podIP", default=NOTHING), wide=True),
    Column("NODE", lambda pod, _: text(pod, "spec", "nodeName", default=NOTHING), wide=True),
)


def _ready(one: Object, _now_s: float) -> str:
    return f"{one['status'].get('readyReplicas', 0)}/{one['spec']['replicas']}"


def _completions(job: Object, _now_s: float) -> str:
    done = job["status"].get("succeeded", 0)
    return f"{done}/{job['spec'].get('completions', 1)}"


def _duration(job: Object, now_s: float) -> str:
    began, status_ = job["status"].get("startTime"), job["status"]
    if began is None:
        return ""
    ended = status_.get("completionTime")
    return span((seconds(ended) if ended else now_s) - seconds(began))


def _job_status(job: Object, _now_s: float) -> str:
    conditions = [one["type"] for one in job["status"].get("conditions", ())]
    if "deletionTimestamp" in job["metadata"]:
        return "Terminating"
    return conditions[0] if conditions else "Running"


def _last_schedule(cron_job: Object, now_s: float) -> str:
    last = cron_job["status"].get("lastScheduleTime")
    return since(last, now_s) if last else NOTHING


DEPLOYMENT_COLUMNS = (
    NAME,
    Column("READY", _ready),
    status("UP-TO-DATE", "updatedReplicas"),
    status("AVAILABLE", "availableReplicas"),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
REPLICA_SET_COLUMNS = (
    NAME,
    spec("DESIRED", "replicas"),
    status("CURRENT", "replicas"),
    status("READY", "readyReplicas"),
    AGE,
    *CONTAINERS,
    SELECTOR,
)
DAEMON_SET_COLUMNS = (
    NAME,
    status("DESIRED", "desiredNumberScheduled"),
    status("CURRENT", "currentNumberScheduled"),
    status("READY", "numberReady"),
    status("UP-TO-DATE", "updatedNumberScheduled"),
    status("AVAILABLE", "numberAvailable"),
    Column(
        "NODE SELECTOR",
        lambda one, _: selector(one["spec"]["template"]["spec"].get("nodeSelector", {})),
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
    spec("SCHEDULE", "schedule"),
    spec("TIMEZONE", "timeZone", default=NOTHING),
    spec("SUSPEND", "suspend"),
    Column("ACTIVE", lambda one, _: str(len(one["status"].get("active", ())))),
    Column("LAST SCHEDULE", _last_schedule),
    AGE,
    *CONTAINERS,
)
