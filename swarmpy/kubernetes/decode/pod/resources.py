"""Decodes a container's resource requests and limits, and `resourceFieldRef` references to them."""

from collections.abc import Callable, Mapping
from decimal import Decimal
from math import ceil

from swarmpy.core.container.downward_api import ALLOCATABLE, NANO
from swarmpy.core.validation.task import MEMORY_LIMIT_MIN_BYTES, NANO_CPUS_MIN
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.quantity import integer_quantity, nano_cpus, quantity
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import Resources

QUANTITY_HINT = "a quantity such as 500m, 0.5 or 128Mi"
IGNORED = {"claims": "resource claims are not supported"}


def read_resources(item: Reader, container: ContainerSpec, context: DecodeContext) -> None:
    """Read reservations and limits. A request defaults to the limit."""
    section = item.section("resources")
    if section is None:
        return
    context.ignore(section, IGNORED)
    limits, requests = section.section("limits"), section.section("requests")
    limited = _read_amounts(limits, container, context) if limits else Resources()
    reserved = _read_amounts(requests, container, context) if requests else Resources()
    for field in ("nano_cpus", "memory_bytes"):
        if not getattr(reserved, field):
            setattr(reserved, field, getattr(limited, field))
    if limits is not None:
        _fit_limits(limits, limited, context)
    if limited.ByteSize():
        container.limits.CopyFrom(limited)
    if reserved.ByteSize():
        container.reservations.CopyFrom(reserved)
    section.done()


def _fit_limits(limits: Reader, limited: Resources, context: DecodeContext) -> None:
    """Change the limits that container engines cannot enforce."""
    if limited.disk_bytes:
        context.ignore(limits, {"ephemeral-storage": "disk space is reserved, but not limited"})
    limited.ClearField("disk_bytes")
    for key, field, least, text in (
        ("cpu", "nano_cpus", NANO_CPUS_MIN, "10m"),
        ("memory", "memory_bytes", MEMORY_LIMIT_MIN_BYTES, "6Mi"),
    ):
        if 0 < getattr(limited, field) < least:
            setattr(limited, field, least)
            message = f"is less than container engines support; {text} is used"
            limits.problems.warn(limits.position_of(key), limits.path_of(key), message)


def _read_amounts(amounts: Reader, container: ContainerSpec, context: DecodeContext) -> Resources:
    resources = Resources(
        nano_cpus=amounts.scalar("cpu", QUANTITY_HINT, nano_cpus, 0),
        memory_bytes=amounts.scalar("memory", QUANTITY_HINT, integer_quantity, 0),
        disk_bytes=amounts.scalar("ephemeral-storage", QUANTITY_HINT, integer_quantity, 0),
    )
    for name in amounts.names():
        domain, _, kind = name.partition("/")
        if name.startswith("hugepages-"):
            context.ignore(amounts, {name: "nodes do not track huge pages"})
        elif kind == "gpu":
            _request_gpus(amounts, name, domain.partition(".")[0], container)
        elif kind:
            context.ignore(amounts, {name: "nodes do not track this resource"})
    amounts.done()
    return resources


def _request_gpus(amounts: Reader, name: str, driver: str, container: ContainerSpec) -> None:
    """Add the GPU request once, even if it appears under both limits and requests."""
    count = amounts.integer(name)
    if count and not container.device_requests:
        container.device_requests.add(driver=driver, count=count, capabilities=["gpu"])


type AmountResolver = Callable[[Mapping[str, ContainerSpec]], tuple[str, str]]
"""Computes an amount from the pod's containers, which are keyed by name. The second result is the
field with which the node replaces an unset limit, or "".
"""
AMOUNTS: dict[str, Callable[[Resources], Decimal]] = {
    "cpu": lambda resources: Decimal(resources.nano_cpus) / 10**9,
    "memory": lambda resources: Decimal(resources.memory_bytes),
    "ephemeral-storage": lambda resources: Decimal(resources.disk_bytes),
}
GROUPS: dict[str, Callable[[ContainerSpec], Resources]] = {
    "limits": lambda container: container.limits,
    "requests": lambda container: container.reservations,
}


def read_amount(
    section: Reader, context: DecodeContext, default_container: str = ""
) -> AmountResolver:
    """Read a resourceFieldRef and return a function to call once all containers are decoded.

    The function returns the amount in units of `divisor`. `default_container` applies if the
    reference names no container.
    """
    group, _, name = section.text("resource").partition(".")
    divisor = section.scalar("divisor", QUANTITY_HINT, quantity, Decimal(1)) or Decimal(1)
    container_name = section.text("containerName", default_container)
    section.done()
    if group in GROUPS and name.startswith("hugepages-"):
        context.ignore(section, {"resource": "nodes do not track huge pages, so the value is 0"})
        return lambda _: ("0", "")
    if group not in GROUPS or name not in AMOUNTS:
        expected = "limits.cpu, limits.memory, requests.cpu or requests.memory"
        section.error("resource", f"found {section.text('resource')!r}", expected)
        return lambda _: ("", "")

    def resolve(containers: Mapping[str, ContainerSpec]) -> tuple[str, str]:
        if container_name not in containers:
            section.error(
                "containerName", f"found {container_name!r}", f"one of {', '.join(containers)}"
            )
            return "", ""
        amount = AMOUNTS[name](GROUPS[group](containers[container_name]))
        if not amount and group == "limits":
            # No node uses the text, but another one would be a new version of stored configs.
            text = "0" if name == "ephemeral-storage" else ""
            return text, f"{ALLOCATABLE}{name}/{ceil(divisor * NANO)}"
        return str(ceil(amount / divisor)), ""

    return resolve
