"""Encodes Kubernetes Services.

Each load balancer is a Service. So is each swarm service that publishes ports itself, and the
Kubernetes API.
"""

from collections.abc import Iterable, Iterator

from swarmpy.core.model.kubernetes.kubernetes_object import TEMPLATE_ANNOTATION
from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.network import kubernetes_service
from swarmpy.core.network.kubernetes_service import POD_NETWORK, SHARED_NETWORKS
from swarmpy.kubernetes.encode.built_in import built_in_metadata
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, ClusterView, Object
from swarmpy.kubernetes.encode.metadata import int_if_whole, metadata, omit_empty, sorted_by_key
from swarmpy.pb.objects_pb2 import LoadBalancer, Service, VirtualAddress
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_DNS, BalancedPort, EndpointMode
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, PortConfig

HEADLESS = "None"


def services(swarm: ClusterView) -> Iterator[Object]:
    if meta := api_service_metadata(swarm):
        yield _api_service(swarm, meta)
    yield from (_from_load_balancer(swarm, row) for row in swarm.sources("load_balancers"))
    for row in swarm.sources("services"):
        published = [port for port in row.ports if port.mode != PUBLISH_MODE_ROUTED]
        if published and not swarm.by("load_balancers", "name", row.spec.name):
            yield _from_swarm_service(swarm, row, published)


def api_service_metadata(swarm: ClusterView) -> Object | None:
    """Return the metadata of the Service `kubernetes`, unless an administrator has defined it."""
    name = kubernetes_service.NAME
    if (
        not swarm.includes_sourceless_views
        or not swarm.includes(DEFAULT_NAMESPACE)
        or any(
            swarm.by("load_balancers", "name", taken)
            for taken in (name, f"{DEFAULT_NAMESPACE}_{name}")
        )
    ):
        return None
    labels = {"component": "apiserver", "provider": "kubernetes"}
    return built_in_metadata(swarm, "Service", name, DEFAULT_NAMESPACE, labels=labels)


def _api_service(swarm: ClusterView, meta: Object) -> Object:
    network = kubernetes_service.pod_network(swarm.rows("networks"))
    subnet = (network and network.subnet) or SHARED_NETWORKS[POD_NETWORK].subnet
    address = kubernetes_service.service_address(subnet)
    name, port = kubernetes_service.PORT_NAME, kubernetes_service.PORT
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": meta,
        "spec": {
            "type": "ClusterIP",
            "clusterIP": address,
            "clusterIPs": [address],
            "ports": [{"name": name, "protocol": "TCP", "port": port, "targetPort": name}],
            "sessionAffinity": "None",
        },
        "status": {"loadBalancer": {}},
    }


def _from_load_balancer(swarm: ClusterView, balancer: LoadBalancer) -> Object:
    spec = balancer.spec
    ports = [_balanced_port(port) for port in balancer.ports or spec.ports]
    obj = _service(swarm, balancer, ports, _cluster_address(spec.mode, balancer.virtual_addresses))
    obj["spec"].update(
        omit_empty(
            selector=sorted_by_key(spec.selector),
            externalIPs=list(spec.external_addresses),
            sessionAffinity="ClientIP" if spec.affinity_s else "None",
            publishNotReadyAddresses=spec.unready,
        )
    )
    if spec.affinity_s:
        limits = {"clientIP": {"timeoutSeconds": int_if_whole(spec.affinity_s)}}
        obj["spec"]["sessionAffinityConfig"] = limits
    if spec.external_name:
        obj["spec"] = {"type": "ExternalName", "externalName": spec.external_name}
    return obj


def _from_swarm_service(
    swarm: ClusterView, service: Service, published: Iterable[PortConfig]
) -> Object:
    address = _cluster_address(service.spec.endpoint.mode, service.virtual_addresses)
    obj = _service(swarm, service, [_published_port(port) for port in published], address)
    obj["spec"].update(omit_empty(selector=swarm.template(service).labels))
    return obj


def _service(
    swarm: ClusterView, row: LoadBalancer | Service, ports: list[Object], address: str
) -> Object:
    name, namespace = swarm.name(row.spec.name, row.stack_id), swarm.namespace(row.stack_id)
    published = [port for port in ports if "nodePort" in port]
    is_load_balancer = any(port["nodePort"] == port["port"] for port in published)
    kind = "LoadBalancer" if is_load_balancer else "NodePort" if published else "ClusterIP"
    ingress = [{"ip": ip} for ip in swarm.node_addresses()] if is_load_balancer else []
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata(
            row,
            name,
            namespace=namespace,
            labels=row.spec.labels,
            # Reading Services does not permit reading a workload's pod template.
            annotations={k: v for k, v in row.spec.annotations.items() if k != TEMPLATE_ANNOTATION},
        ),
        "spec": {"type": kind, "clusterIP": address, **omit_empty(ports=ports)},
        "status": {"loadBalancer": omit_empty(ingress=ingress)},
    }


def _cluster_address(mode: EndpointMode.ValueType, addresses: Iterable[VirtualAddress]) -> str:
    if mode == ENDPOINT_MODE_DNS:
        return HEADLESS
    return next((entry.address for entry in addresses), "")


def _balanced_port(port: BalancedPort) -> Object:
    return omit_empty(
        name=port.name,
        protocol=format_protocol(port.protocol).upper(),
        port=port.port,
        targetPort=port.target_name or port.target or port.port,
        nodePort=port.published,
    )


def _published_port(port: PortConfig) -> Object:
    """Encode a swarm service's port. Clients know it by its published port, so that is `port`."""
    return omit_empty(
        name=port.name,
        protocol=format_protocol(port.protocol).upper(),
        port=port.published or port.target,
        targetPort=port.target,
        nodePort=port.published,
    )
