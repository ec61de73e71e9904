"""Computes the Endpoints and EndpointSlices of Services from the pods that they select.

Clients write those of a Service without a selector. Written Endpoints are mirrored as slices.
"""

import zlib
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from swarmpy.core.model.kubernetes.kubernetes_index import ENDPOINTS, SERVICE_LABEL
from swarmpy.core.model.kubernetes.kubernetes_object import object_of, resource_version
from swarmpy.core.model.labels import first_label
from swarmpy.core.model.node import is_down
from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.model.task import is_being_stopped, is_live, is_ready, is_running
from swarmpy.core.network import kubernetes_service
from swarmpy.core.network.balancer import dns_label_of, has_labels, is_published, target_of
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME, NO_VALUE
from swarmpy.kubernetes.encode.kind import Column, ResourceType
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty
from swarmpy.kubernetes.encode.pods.pod import is_listed, pod_address, pod_name
from swarmpy.kubernetes.encode.services import api_service_metadata
from swarmpy.pb.objects_pb2 import LoadBalancer, Service, Task
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_DNS, BalancedPort, LoadBalancerSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED
from swarmpy.rpc.address import join_address, split_address

DISCOVERY = "discovery.k8s.io/v1"
HEADLESS_LABEL = "service.kubernetes.io/headless"
MANAGED_BY = {"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}
MIRRORED_BY = dict.fromkeys(MANAGED_BY, "endpointslicemirroring-controller.k8s.io")
SKIP_MIRROR_LABEL = "endpointslice.kubernetes.io/skip-mirror"
SHOWN_MAX = 3

type Ports = tuple[tuple[str, str, int], ...]
"""The name, protocol and number of each port. Named target ports can differ between pods."""


@dataclass(frozen=True, slots=True)
class _Backend:
    address: str
    is_ready: bool
    is_serving: bool
    is_terminating: bool
    identity: Object
    """The fields that are the same in both kinds: hostname, nodeName and targetRef."""


@dataclass(frozen=True, slots=True)
class _Selection:
    """A Service and its backends, grouped by their ports."""

    metadata: Object
    groups: dict[Ports, list[_Backend]]
    is_mirrored: bool = False


def endpoints(swarm: ClusterView) -> Iterator[Object]:
    for selection in _selections(swarm):
        subsets = [
            subset
            for ports, backends in selection.groups.items()
            if (subset := _subset(ports, [one for one in backends if _is_listed(one)]))
        ]
        yield {
            "apiVersion": "v1",
            "kind": "Endpoints",
            "metadata": {**selection.metadata, "uid": f"{selection.metadata['uid']}-endpoints"},
            **omit_empty(subsets=subsets),
        }


def _is_listed(backend: _Backend) -> bool:
    return backend.is_ready or not backend.is_terminating


def _subset(ports: Ports, backends: list[_Backend]) -> Object:
    if not backends:
        return {}
    return omit_empty(
        addresses=[{"ip": one.address, **one.identity} for one in backends if one.is_ready],
        notReadyAddresses=[
            {"ip": one.address, **one.identity} for one in backends if not one.is_ready
        ],
        ports=[
            omit_empty(name=name, port=port, protocol=protocol) for name, protocol, port in ports
        ],
    )


def endpoint_slices(swarm: ClusterView) -> Iterator[Object]:
    """Yield one slice for each set of ports. A Service without backends has one empty slice."""
    for selection in (*_selections(swarm), *_mirrored(swarm)):
        meta, manager = selection.metadata, MIRRORED_BY if selection.is_mirrored else MANAGED_BY
        labels = {**meta.get("labels", {}), SERVICE_LABEL: meta["name"], **manager}
        for index, (ports, backends) in enumerate((selection.groups or {(): []}).items()):
            suffix = f"{zlib.crc32(repr((meta['uid'], index)).encode()):08x}"[:5]
            yield {
                "apiVersion": DISCOVERY,
                "kind": "EndpointSlice",
                "metadata": {
                    **meta,
                    "name": f"{meta['name']}-{suffix}",
                    "uid": f"{meta['uid']}-slice-{index}",
                    "labels": labels,
                },
                "addressType": "IPv6" if any(":" in one.address for one in backends) else "IPv4",
                "endpoints": [*map(_slice_endpoint, backends)],
                "ports": [
                    {"name": name, "port": port, "protocol": protocol}
                    for name, protocol, port in ports
                ],
            }


def _slice_endpoint(backend: _Backend) -> Object:
    conditions = {
        "ready": backend.is_ready,
        "serving": backend.is_serving,
        "terminating": backend.is_terminating,
    }
    return {"addresses": [backend.address], "conditions": conditions, **backend.identity}


def _mirrored(swarm: ClusterView) -> Iterator[_Selection]:
    """Yield the written Endpoints of Services without a selector."""
    for balancer in swarm.sources("load_balancers"):
        if balancer.spec.selector or not balancer.stack_id:
            continue
        key = swarm.namespace(balancer.stack_id), swarm.name(balancer.spec.name, balancer.stack_id)
        row = swarm.stored_row(*ENDPOINTS, *key)
        if row is None or row.tombstone:
            continue
        obj = object_of(row)
        labels = obj["metadata"].get("labels") or {}
        groups: defaultdict[Ports, list[_Backend]] = defaultdict(list)
        for subset in obj.get("subsets") or ():
            ports = tuple(
                (port.get("name", ""), port.get("protocol", "TCP"), port["port"])
                for port in subset.get("ports") or ()
            )
            for field, ready in (("addresses", True), ("notReadyAddresses", False)):
                for one in subset.get(field) or ():
                    groups[ports].append(_Backend(one.pop("ip"), ready, ready, False, one))
        if groups and labels.get(SKIP_MIRROR_LABEL) != "true":
            meta = metadata(row, row.name, namespace=row.namespace, labels=labels)
            yield _Selection(meta, dict(groups), is_mirrored=True)


def _api_selection(swarm: ClusterView, meta: Object) -> _Selection:
    """Return the managers as the backends of the Service `kubernetes`."""
    groups: defaultdict[Ports, list[_Backend]] = defaultdict(list)
    managers = [node for node in swarm.rows("nodes") if node.manager.kubernetes_address]
    for node in sorted(managers, key=lambda node: node.id):
        host, port = split_address(node.manager.kubernetes_address)
        is_up = not is_down(node)
        ports = ((kubernetes_service.PORT_NAME, "TCP", port),)
        groups[ports].append(_Backend(host, is_up, is_up, False, {}))
    version = max((node.version for node in managers), default=1)
    return _Selection(meta | {"resourceVersion": resource_version(version)}, dict(groups))


def _selections(swarm: ClusterView) -> Iterator[_Selection]:
    if meta := api_service_metadata(swarm):
        yield _api_selection(swarm, meta)
    for balancer in swarm.sources("load_balancers"):
        if balancer.spec.selector:
            candidates = swarm.by("tasks", "label", first_label(balancer.spec.selector))
            tasks = [task for task in candidates if _selects(swarm, balancer, task)]
            yield _selection(swarm, balancer, balancer.spec, tasks)
    for service in swarm.sources("services"):  # as in services.py
        ports = [
            BalancedPort(name=port.name, protocol=port.protocol, port=port.target)
            for port in service.ports
            if port.mode != PUBLISH_MODE_ROUTED
        ]
        if ports and not swarm.by("load_balancers", "name", service.spec.name):
            spec = LoadBalancerSpec(ports=ports)
            yield _selection(swarm, service, spec, swarm.tasks_of(service.id))


def _selects(swarm: ClusterView, balancer: LoadBalancer, task: Task) -> bool:
    service = swarm.service(task.service_id)
    in_scope = service is not None and balancer.stack_id in {"", service.stack_id}
    return in_scope and has_labels(balancer.spec, task)


def _selection(
    swarm: ClusterView, row: LoadBalancer | Service, spec: LoadBalancerSpec, tasks: list[Task]
) -> _Selection:
    labels = dict(row.spec.labels)
    if spec.mode == ENDPOINT_MODE_DNS:
        labels[HEADLESS_LABEL] = ""
    name, namespace = swarm.name(row.spec.name, row.stack_id), swarm.namespace(row.stack_id)
    meta = metadata(row, name, namespace=namespace, labels=labels)
    meta.pop("generation", None)
    groups: defaultdict[Ports, list[_Backend]] = defaultdict(list)
    for task in sorted(tasks, key=lambda task: task.id):
        ports = tuple(
            (port.name, format_protocol(port.protocol).upper(), target)
            for port in spec.ports
            if (target := target_of(port, task))
        )
        backend = _backend(swarm, spec, task)
        if backend is not None and (ports or not spec.ports):
            groups[ports].append(backend)
    # Informers skip an update whose resourceVersion is unchanged.
    nodes = filter(None, (swarm.node(task.node_id) for task in tasks))
    sources: list[Any] = [row, *tasks, *nodes]
    meta["resourceVersion"] = resource_version(max(source.version for source in sources))
    return _Selection(meta, dict(sorted(groups.items())))


def _backend(swarm: ClusterView, spec: LoadBalancerSpec, task: Task) -> _Backend | None:
    """Return None for a pod that has ended, or that has no address yet."""
    service, node = swarm.service(task.service_id), swarm.node(task.node_id)
    if service is None or node is None or not is_live(task):
        return None
    address = pod_address(task) or (node.status.address if _uses_host_network(task) else "")
    if not address or not is_listed(swarm, service, task):
        return None
    name, is_up = pod_name(swarm, service, task), not is_down(node)
    has_only_ordinal = task.name and service.spec.HasField("stateful") and not task.pod.subdomain
    target = {
        "kind": "Pod",
        "namespace": swarm.namespace(service.stack_id),
        "name": name,
        "uid": task.id,
    }
    return _Backend(
        address,
        is_ready=is_up and is_published(spec, task),
        is_serving=is_up and is_running(task) and is_ready(task),
        is_terminating=is_being_stopped(task),
        identity=omit_empty(
            hostname=name if has_only_ordinal else dns_label_of(spec, task),
            nodeName=swarm.node_name(task.node_id),
            targetRef=target,
        ),
    )


def _uses_host_network(task: Task) -> bool:
    return is_running(task) and not task.addresses


def _abbreviated(items: list[str]) -> str:
    more = f" + {len(items) - SHOWN_MAX} more..." if len(items) > SHOWN_MAX else ""
    return ",".join(items[:SHOWN_MAX]) + more


def _ready_addresses(obj: Object, _now_s: float) -> str:
    addresses = [
        join_address(address["ip"], port["port"]) if port else address["ip"]
        for subset in obj.get("subsets") or ()
        for port in subset.get("ports") or [None]
        for address in subset.get("addresses") or ()
    ]
    return _abbreviated(addresses) or NO_VALUE


def _slice_ports(obj: Object, _now_s: float) -> str:
    return (
        _abbreviated([str(port.get("port", "*")) for port in obj.get("ports") or () if port])
        or "<unset>"
    )


def _slice_addresses(obj: Object, _now_s: float) -> str:
    return (
        _abbreviated([entry["addresses"][0] for entry in obj.get("endpoints") or ()]) or "<unset>"
    )


ENDPOINT_KINDS = (
    ResourceType(
        "Endpoints",
        "endpoints",
        "v1",
        endpoints,
        (NAME, Column("ENDPOINTS", _ready_addresses), AGE),
        ("ep",),
    ),
    ResourceType(
        "EndpointSlice",
        "endpointslices",
        DISCOVERY,
        endpoint_slices,
        (
            NAME,
            Column("ADDRESSTYPE", lambda obj, _: obj["addressType"]),
            Column("PORTS", _slice_ports),
            Column("ENDPOINTS", _slice_addresses),
            AGE,
        ),
        related_kinds=("Endpoints",),
    ),
)
