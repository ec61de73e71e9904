"""Validates Endpoints, EndpointSlices and Events, which have no decoder to do it."""

import re
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any

from swarmpy.core.network.manual_endpoints import ADDRESSES_MAX, is_special
from swarmpy.kubernetes.machinery.errors import Cause, invalid
from swarmpy.kubernetes.machinery.schema import Object, get_path

PORTS_MAX = 100
NOTE_BYTES_MAX = 1024
_REQUIRED_WITH_TIME = ("reportingComponent", "reportingInstance", "action", "reason")
_DEPRECATED = ("firstTimestamp", "lastTimestamp", "count", "source")
_IMMUTABLE = (
    *_REQUIRED_WITH_TIME, *_DEPRECATED, "involvedObject", "message", "type", "eventTime", "related",
)  # fmt: skip
_LABEL = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_IP_VERSIONS = {"IPv4": (4,), "IPv6": (6,), "FQDN": ()}


def kind_errors(obj: Object) -> list[Cause]:
    """Return the errors of an object in its stored version, whose types have been checked."""
    rules = {
        ("discovery.k8s.io/v1", "EndpointSlice"): _slice_errors,
        ("v1", "Endpoints"): _subset_errors,
        ("v1", "Event"): _event_errors,
    }.get((obj["apiVersion"], obj["kind"]))
    return list(rules(obj)) if rules else []


def _items(holder: Object, field: str, prefix: str = "") -> Iterator[tuple[str, Object]]:
    """Yield the path and the value of each item of a list of objects."""
    for index, item in enumerate(holder.get(field) or ()):
        yield f"{prefix}{field}[{index}]", item or {}


def _required(field: str, detail: str = "") -> Cause:
    return Cause(field, "FieldValueRequired", f"Required value: {detail}".removesuffix(": "))


def _too_many(field: str, count: int, limit: int) -> Iterator[Cause]:
    if count > limit:
        yield Cause(field, "FieldValueTooMany", f"Too many: {count}: at most {limit} are allowed")


def _unsupported(field: str, value: Any, supported: str) -> Cause:
    message = f"Unsupported value: {value!r}: supported values: {supported}"
    return Cause(field, "FieldValueNotSupported", message)


def _subset_errors(obj: Object) -> Iterator[Cause]:
    count = 0
    for path, subset in _items(obj, "subsets"):
        fields = ("addresses", "notReadyAddresses")
        addresses = [item for field in fields for item in _items(subset, field, f"{path}.")]
        count += len(addresses)
        if not addresses:
            yield _required(path, "set addresses or notReadyAddresses")
        for at, address in addresses:
            yield from _address_errors(f"{at}.ip", address.get("ip") or "", (4, 6))
            yield from _label_errors(f"{at}.hostname", address.get("hostname"))
        ports = list(_items(subset, "ports", f"{path}."))
        yield from _too_many(f"{path}.ports", len(ports), PORTS_MAX)
        for at, port in ports:
            if len(ports) > 1 and not port.get("name"):
                yield _required(f"{at}.name", "each of several ports needs a name")
            yield from _port_errors(at, port | {"port": port.get("port") or 0})
    yield from _too_many("subsets", count, ADDRESSES_MAX)


def _slice_errors(obj: Object) -> Iterator[Cause]:
    address_type = obj.get("addressType")
    if not address_type:
        yield _required("addressType", "IPv4, IPv6 or FQDN")
    elif address_type not in _IP_VERSIONS:
        yield _unsupported("addressType", address_type, "IPv4, IPv6, FQDN")
    yield from _too_many("endpoints", len(obj.get("endpoints") or ()), ADDRESSES_MAX)
    for path, endpoint in _items(obj, "endpoints"):
        if not all(addresses := endpoint.get("addresses") or [""]):
            yield _required(f"{path}.addresses", "at least one address")
        elif versions := _IP_VERSIONS.get(address_type or ""):
            for index, address in enumerate(addresses):
                yield from _address_errors(f"{path}.addresses[{index}]", address, versions)
        yield from _label_errors(f"{path}.hostname", endpoint.get("hostname"))
    yield from _too_many("ports", len(obj.get("ports") or ()), PORTS_MAX)
    names = set()
    for path, port in _items(obj, "ports"):
        if (name := port.get("name") or "") in names:
            yield Cause(f"{path}.name", "FieldValueDuplicate", f'Duplicate value: "{name}"')
        names.add(name)
        yield from _port_errors(path, port)


def _address_errors(path: str, text: str, versions: tuple[int, ...]) -> Iterator[Cause]:
    try:
        address = ip_address(text)
    except ValueError:
        yield invalid(path, text, "must be an IP address such as 10.9.8.7")
        return
    if address.version not in versions:
        yield invalid(path, text, f"must be an IPv{versions[0]} address")
    elif is_special(address):
        yield invalid(path, text, "may not be loopback, link-local, multicast or reserved")


def _label_errors(path: str, text: str | None) -> Iterator[Cause]:
    if text and not _LABEL.fullmatch(text):
        yield invalid(path, text, "must be up to 63 lowercase letters, digits and inner hyphens")


def _port_errors(path: str, port: Object) -> Iterator[Cause]:
    yield from _label_errors(f"{path}.name", port.get("name"))
    if port.get("port") is not None and not 0 < port["port"] < 1 << 16:
        yield invalid(f"{path}.port", port["port"], "must be between 1 and 65535")
    if (port.get("protocol") or "TCP") not in {"SCTP", "TCP", "UDP"}:
        yield _unsupported(f"{path}.protocol", port["protocol"], "SCTP, TCP, UDP")


def _event_errors(event: Object) -> Iterator[Cause]:
    """Yield what is invalid in either API. An Event without `eventTime` needs few fields."""
    namespace, is_timed = event["metadata"]["namespace"], bool(event.get("eventTime"))
    involved = get_path(event, "involvedObject.namespace") or ""
    for_cluster = {"default", "kube-system"} if is_timed else {"default"}
    if (involved != namespace and not is_timed) if involved else namespace not in for_cluster:
        yield invalid("involvedObject.namespace", involved, "does not match event.namespace")
    if is_timed:
        if not event.get("reportingComponent"):
            yield invalid("reportingComponent", "", "must be a name such as example.com/operator")
        yield from (_required(name) for name in _REQUIRED_WITH_TIME if not event.get(name))
        if len((event.get("message") or "").encode()) > NOTE_BYTES_MAX:
            yield invalid("message", "", f"can have at most {NOTE_BYTES_MAX} bytes")


def events_api_errors(event: Object, old: Object | None) -> Iterator[Cause]:
    """Yield what only the events.k8s.io API refuses. Both objects are in the core form."""
    series = event.get("series")
    if series is not None and series != (old or {}).get("series"):
        if (series.get("count") or 0) < 2:
            yield invalid("series.count", "", "should be at least 2")
        if not series.get("lastObservedTime"):
            yield _required("series.lastObservedTime")
    if old is not None:
        changed = (name for name in _IMMUTABLE if (event.get(name) or 0) != (old.get(name) or 0))
        yield from (invalid(name, event.get(name), "field is immutable") for name in changed)
        return
    if not event.get("eventTime"):
        yield _required("eventTime")
    if event.get("type") not in {"Normal", "Warning"}:
        yield invalid("type", event.get("type") or "", "must be Normal or Warning")
    yield from (invalid(name, "", "needs to be unset") for name in _DEPRECATED if event.get(name))
