"""What a container reserves of its node, and what bounds it."""

from __future__ import annotations

from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.quantity import nano_cpus, whole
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
