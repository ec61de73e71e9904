"""What containers of a pod may ask of each other's requests and limits (`resourceFieldRef`).

What a container reserves of its node, and what bounds it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from decimal import Decimal
from math import ceil
from typing import TypeAlias

from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.quantity import nano_cpus, quantity, whole
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import Resources

AMOUNT = "an amount such as 500m, 0.5 or 128Mi"
IGNORED = {"claims": "no node has claims of devices"}


def read_resources(item: Reader, container: ContainerSpec, context: Context) -> None:
    """Fill in reservations and limits. What is limited and not requested is reserved whole."""
    section = item.section("resources")
    if section is None:
        return
    context.ignore(section, IGNORED)
    limits, requests = section.section("limits"), section.section("requests")
    limited = _read(limits, container, context) if limits else Resources()
    reserved = _read(requests, container, context) if requests else Resources()
    for field in ("nano_cpus", "memory_bytes"):
        if not getattr(reserved, field):
            setattr(reserved, field, getattr(limited, field))
    limited.ClearField("disk_bytes")
    if limited.ByteSize():
        container.limits.CopyFrom(limited)
    if reserved.ByteSize():
        container.reservations.CopyFrom(reserved)
    section.done()


def _read(amounts: Reader, container: ContainerSpec, context: Context) -> Resources:
    found = Resources(
        nano_cpus=amounts.scalar("cpu", AMOUNT, nano_cpus, 0),
        memory_bytes=amounts.scalar("memory", AMOUNT, whole, 0),
        disk_bytes=amounts.scalar("ephemeral-storage", AMOUNT, whole, 0),
    )
    for name in amounts.names():
        domain, _, kind = name.partition("/")
        if name.startswith("hugepages-"):
            context.ignore(amounts, {name: "no node counts huge pages"})
        elif kind == "gpu":
            _ask_for_gpus(amounts, name, domain.partition(".")[0], container)
        elif kind:
            context.ignore(amounts, {name: "no node counts it"})
    amounts.done()
    return found


def _ask_for_gpus(amounts: Reader, name: str, driver: str, container: ContainerSpec) -> None:
    """A container may say the same under limits and requests: it is meant once."""
    count = amounts.integer(name)
    if count and not container.device_requests:
        container.device_requests.add(driver=driver, count=count, capabilities=["gpu"])


Tell: TypeAlias = Callable[[Mapping[str, ContainerSpec]], str]
"""Returns an amount, given the pod's containers by name."""
AMOUNTS: dict[str, Callable[[Resources], Decimal]] = {
    "cpu": lambda resources: Decimal(resources.nano_cpus) / 10**9,
    "memory": lambda resources: Decimal(resources.memory_bytes),
    "ephemeral-storage": lambda resources: Decimal(resources.disk_bytes),
}
GROUPS: dict[str, Callable[[ContainerSpec], Resources]] = {
    "limits": lambda container: container.limits,
    "requests": lambda container: container.reservations,
}


def read_amount(section: Reader, own: str = "") -> Tell:
    """Return what tells the amount, in units of `divisor`, once all containers are read. `own` is
    the one that is meant where none is named.
    """
    group, _, name = section.text("resource").partition(".")
    divisor = section.scalar("divisor", AMOUNT, quantity, Decimal(1)) or Decimal(1)
    whose = section.text("containerName", own)
    section.done()
    if group not in GROUPS or name not in AMOUNTS:
        expected = "limits.cpu, limits.memory, requests.cpu or requests.memory"
        section.fault("resource", f"found {section.text('resource')!r}", expected)
        return lambda _: ""

    def tell(containers: Mapping[str, ContainerSpec]) -> str:
        if whose not in containers:
            section.fault("containerName", f"found {whose!r}", f"one of {', '.join(containers)}")
            return ""
        amount = AMOUNTS[name](GROUPS[group](containers[whose]))
        if not amount and group == "limits" and name != "ephemeral-storage":
            # A cluster tells what the whole node has, which is not known here.
            what = f"container {whose!r} has no such limit"
            section.fault("resource", what, remedy=f"write its resources.limits.{name}")
        return str(ceil(amount / divisor))

    return tell
