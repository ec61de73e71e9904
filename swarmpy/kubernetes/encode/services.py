"""Encodes Kubernetes Services.

Each load balancer is a Service. So is each swarm service that publishes ports itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.model.protocol import protocol_word
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.metadata import given, in_order, metadata, whole
from swarmpy.pb.objects_pb2 import LoadBalancer, Service, VirtualAddress
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_DNS, BalancedPort, EndpointMode
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, PortConfig

HEADLESS = "None"


def services(swarm: Swarm) -> Iterator[Object]:
    balancers = swarm.rows("load_balancers")
    yield from (_of_balancer(swarm, row) for row in balancers)
    named = {row.spec.name for row in balancers}
    for row in swarm.rows("services"):
        published = [port for port in row.ports if port.mode != PUBLISH_MODE_ROUTED]
        if published and row.spec.name not in named:
            yield _of_service(swarm, row, published)


def _of_balancer(swarm: Swarm, row: LoadBalancer) -> Object:
    spec = row.spec
    ports = [_balanced_port(port) for port in row.ports or spec.ports]
    found = _service(swarm, row, ports, _cluster_address(spec.mode, row.virtual_addresses))
    found["spec"].update(
        given(
            selector=in_order(spec.selector),
            externalIPs=list(spec.external_addresses),
            sessionAffinity="ClientIP" if spec.affinity_s else "None",
            publishNotReadyAddresses=spec.unready,
        )
    )
    if spec.affinity_s:
        limits = {"clientIP": {"timeoutSeconds": whole(spec.affinity_s)}}
        found["spec"]["sessionAffinityConfig"] = limits
    if spec.external_name:
        found["spec"] = {"type": "ExternalName", "externalName": spec.external_name}
    return found


def _of_service(swarm: Swarm, row: Service, published: Iterable[PortConfig]) -> Object:
    address = _cluster_address(row.spec.endpoint.mode, row.virtual_addresses)
    found = _service(swarm, row, [_published_port(port) for port in published], address)
    found["spec"].update(given(selector=swarm.template(row).labels))
    return found


def _service(
    swarm: Swarm, row: LoadBalancer | Service, ports: list[Object], address: str
) -> Object:
    name, namespace = swarm.name(row.spec.name, row.stack_id), swarm.namespace(row.stack_id)
    published = [port for port in ports if "nodePort" in port]
    is_open = any(port["nodePort"] == port["port"] for port in published)
    kind = "LoadBalancer" if is_open else "NodePort" if published else "ClusterIP"
    ingress = [{"ip": ip} for ip in swarm.node_addresses()] if is_open else []
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata(
            row,
            name,
            namespace=namespace,
            labels=row.spec.labels,
            annotations=row.spec.annotations,
        ),
        "spec": {"type": kind, "clusterIP": address, **given(ports=ports)},
        "status": {"loadBalancer": given(ingress=ingress)},
    }


def _cluster_address(mode: EndpointMode.ValueType, addresses: Iterable[VirtualAddress]) -> str:
    if mode == ENDPOINT_MODE_DNS:
        return HEADLESS
    return next((one.address for one in addresses), "")


def _balanced_port(port: BalancedPort) -> Object:
    return given(
        name=port.name,
        protocol=protocol_word(port.protocol).upper(),
        port=port.port,
        targetPort=port.target_name or port.target or port.port,
        nodePort=port.published,
    )


def _published_port(port: PortConfig) -> Object:
    """Encode a swarm service's port. Clients know it by its published port, so that is `port`."""
    return given(
        name=port.name,
        protocol=protocol_word(port.protocol).upper(),
        port=port.published or port.target,
        targetPort=port.target,
        nodePort=port.published,
    )
