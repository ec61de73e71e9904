"""What an autoscaler aims at: use of cpu and memory, as a share of what pods request."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from swarmpy.core.model.requests import reservations_of
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.pod.resources import AMOUNT
from swarmpy.kubernetes.decode.quantity import nano_cpus, whole
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Place
from swarmpy.pb.control_pb2 import ServiceCare
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import AutoscaleConfig

RESOURCES = {"cpu": (nano_cpus, "nano_cpus"), "memory": (whole, "memory_bytes")}
"""Name of a resource -> how an amount of it is read, and where pods say what they request."""
KINDS = {"Resource": "resource", "ContainerResource": "containerResource"}
OF_CONTAINER = {"container": "all containers of a pod are counted together"}
OTHERS = ("Pods", "Object", "External")
"""What programs of others measure."""


@dataclass(frozen=True, slots=True)
class Average:
    """An amount that each pod is to use, which is a share once it is known what pods request."""

    resource: str
    amount: int
    place: Place
    path: str


def read_metrics(section: Reader, config: AutoscaleConfig, context: Context) -> list[Average]:
    """Fill in the shares; return the amounts. Metrics that nobody measures here have no effect as
    long as there are others.
    """
    metrics = [Reader(value, path, section.problems) for path, value in section.items("metrics")]
    is_other = [metric.text("type") in OTHERS for metric in metrics]
    averages: list[Average] = []
    for metric, other in zip(metrics, is_other, strict=True):
        if other and not all(is_other):
            context.ignore(metric, {"type": "nodes measure cpu and memory alone"})
            continue
        kind = metric.text("type", "Resource")
        source = metric.section(KINDS[kind]) if kind in KINDS else None
        if source is None:
            expected = "Resource, of cpu or memory: nothing else is measured"
            metric.fault("type", f"is {kind}", expected)
            continue
        context.ignore(source, OF_CONTAINER)
        averages.extend(_read_aim(source, config))
        source.done()
        metric.done()
    return averages


def _read_aim(source: Reader, config: AutoscaleConfig) -> Iterable[Average]:
    """Read either form: {target: {averageUtilization}}, or {targetAverageUtilization}."""
    name, target = source.text("name"), source.section("target")
    if name not in RESOURCES:
        source.fault("name", f"found {name!r}", "cpu or memory")
        return
    holder = target or source
    share, value = (
        ("averageUtilization", "averageValue")
        if target
        else ("targetAverageUtilization", "targetAverageValue")
    )
    if target is not None:
        target.text("type")
    percent = holder.integer(share)
    amount = holder.scalar(value, AMOUNT, RESOURCES[name][0], 0)
    if target is not None:
        target.done()
    if percent:
        setattr(config, f"{name}_ratio", percent / 100)
    elif amount:
        yield Average(name, amount, holder.place_of(value), holder.path_of(value))
    else:
        what = "a share of what pods request, such as 70"
        source.fault("target", "has no averageUtilization", what)


def aim_at_averages(
    stacks: Iterable[StackSpec], averages: Sequence[tuple[ServiceCare, Average]], problems: Problems
) -> None:
    """Turn amounts into shares of what the pods that are scaled request."""
    services = {one.name: one for stack in stacks for one in stack.services}
    for care, average in averages:
        service = services.get(care.service)
        requested = reservations_of(service.task) if service else None
        request = getattr(requested, RESOURCES[average.resource][1], 0)
        if request:
            ratio = average.amount / request
            setattr(care.autoscale, f"{average.resource}_ratio", ratio)
        else:
            what = f"its pods request no {average.resource} in these manifests"
            remedy = "write resources.requests, or averageUtilization here"
            problems.add(average.place, average.path, what, remedy=remedy)
