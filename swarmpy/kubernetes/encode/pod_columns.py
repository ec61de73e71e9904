"""The table of pods. Its STATUS is a judgement: what people had better know first.

Source: Kubernetes, pkg/printers/internalversion/printers.go, printPod.
"""

from __future__ import annotations

from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns_columns import AGE, NAME, NOTHING, text
from swarmpy.kubernetes.encode.kind import Column


def _ready(pod: Object, _now_s: float) -> str:
    statuses = pod["status"].get("containerStatuses", ())
    ready = sum(1 for one in statuses if one["ready"])
    return f"{ready}/{len(pod['spec']['containers'])}"


def _restarts(pod: Object, _now_s: float) -> str:
    return str(sum(one["restartCount"] for one in pod["status"].get("containerStatuses", ())))


def status_word(pod: Object) -> str:
    """Return in one word how a pod is."""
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
    """Return why a container does not run; "" when it does."""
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
    Column("READY", _ready),
    Column("STATUS", lambda pod, _: status_word(pod)),
    Column("RESTARTS", _restarts),
    AGE,
    Column("IP", lambda pod, _: text(pod, "status", "podIP", default=NOTHING), wide=True),
    Column("NODE", lambda pod, _: text(pod, "spec", "nodeName", default=NOTHING), wide=True),
)
