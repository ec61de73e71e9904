"""How a workload's pods are replaced by those of another version."""

from __future__ import annotations

from swarmpy.kubernetes.decode.context import Context
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import Budget, UpdateConfig

ROLLING, RECREATE, ON_DELETE = "RollingUpdate", "Recreate", "OnDelete"
QUARTER = Budget(ratio=0.25)
ONE = Budget(count=1)


def read_monitor(section: Reader, update: UpdateConfig) -> None:
    """Fill in for how long a new pod must be ready before it counts."""
    update.monitor_s = section.integer("minReadySeconds")


def read_strategy(section: Reader, update: UpdateConfig, unless_told: Budget) -> None:
    """Fill in what `strategy` of a Deployment says."""
    read_monitor(section, update)
    update.max_surge.CopyFrom(unless_told)
    update.max_unavailable.CopyFrom(unless_told)
    strategy = section.section("strategy")
    if strategy is None:
        return
    kinds = {ROLLING: ROLLING, RECREATE: RECREATE}
    if strategy.choice("type", kinds, ROLLING) == RECREATE:
        update.max_surge.CopyFrom(Budget(count=0))
        update.max_unavailable.CopyFrom(Budget(ratio=1))
        if strategy.has("rollingUpdate"):
            remedy = "remove it, or the type"
            strategy.fault("rollingUpdate", "is given, and the type is Recreate", remedy=remedy)
    else:
        _read_budgets(strategy, update)
    strategy.done()


def read_update_strategy(section: Reader, spec: ServiceSpec, context: Context) -> None:
    """Fill in what `updateStrategy` of a DaemonSet or a StatefulSet says."""
    read_monitor(section, spec.update)
    spec.update.max_unavailable.CopyFrom(ONE)
    strategy = section.section("updateStrategy")
    if strategy is None:
        return
    kinds = {ROLLING: ROLLING, ON_DELETE: ON_DELETE}
    if strategy.choice("type", kinds, ROLLING) == ON_DELETE:
        context.ignore(strategy, {"type": "pods are replaced one by one, also of OnDelete"})
    _read_budgets(strategy, spec.update, spec)
    strategy.done()


def _read_budgets(strategy: Reader, update: UpdateConfig, spec: ServiceSpec | None = None) -> None:
    rolling = strategy.section("rollingUpdate")
    if rolling is None:
        return
    if rolling.has("maxUnavailable"):
        update.max_unavailable.CopyFrom(rolling.budget("maxUnavailable"))
    if rolling.has("maxSurge"):
        update.max_surge.CopyFrom(rolling.budget("maxSurge"))
    if spec is not None and spec.HasField("stateful"):
        spec.stateful.partition = rolling.integer("partition")
    rolling.done()
