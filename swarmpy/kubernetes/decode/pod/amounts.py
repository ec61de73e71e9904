"""What containers of a pod may ask of each other's requests and limits (`resourceFieldRef`)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from decimal import Decimal
from math import ceil
from typing import TypeAlias

from swarmpy.kubernetes.decode.pod.resources import AMOUNT
from swarmpy.kubernetes.decode.quantity import quantity
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import Resources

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
