"""Decodes a Service into a load balancer.

Unlike in a cloud, a Service has no external address of its own. Published ports are opened on every
node, so two Services that publish the same port cause a warning.
"""

from swarmpy.core.findings.catalogue.manifest import PORT_IGNORED
from swarmpy.core.network.kubernetes_service import POD_NETWORK
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata, read_selected_labels
from swarmpy.kubernetes.decode.pod.container import PROTOCOLS
from swarmpy.kubernetes.decode.pod.scope import read_port
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.decode.restrictions import ANY_SOURCE, restricts_balancer
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import (
    CLIENT_ADDRESS_KEPT,
    CLIENT_ADDRESS_LOCAL_ONLY,
    ENDPOINT_MODE_DNS,
    BalancedPort,
    LoadBalancerSpec,
)
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, Protocol


def warn_about_port_conflicts(builder: ApplyRequestBuilder, problems: Problems) -> None:
    """Warn about each Service that publishes a port that an earlier one already publishes."""
    objects = {part.name: entry for entry in builder.objects for part in entry.parts}
    balancers = (entry for stack in builder.stacks.values() for entry in stack.load_balancers)
    owners: dict[tuple[Protocol.ValueType, int], str] = {}
    for balancer in balancers:
        for port in balancer.ports:
            if not port.published:
                continue
            owner = owners.setdefault((port.protocol, port.published), balancer.name)
            if owner != balancer.name:
                message = f"node port {port.published} is already used by {objects[owner].name}"
                remedy = "use another port, or route to both with an Ingress"
                problems.warn(
                    objects[balancer.name].place, "spec.ports", f"{message}: {remedy}", PORT_IGNORED
                )


TYPES = {name: name for name in ("ClusterIP", "NodePort", "LoadBalancer", "ExternalName")}
PUBLISHED_TYPES = ("NodePort", "LoadBalancer")
TRAFFIC_POLICIES = {"Cluster": CLIENT_ADDRESS_KEPT, "Local": CLIENT_ADDRESS_LOCAL_ONLY}
AFFINITIES = {"None": False, "ClientIP": True}
DEFAULT_AFFINITY_S = 10_800
HEADLESS = "None"
IGNORED = {
    "allocateLoadBalancerNodePorts": "a published port is open on every node",
    "clusterIPs": "the swarm assigns the address",
    "healthCheckNodePort": "nodes track each other's pods directly",
    "internalTrafficPolicy": "traffic goes to all ready pods",
    "ipFamilies": "addresses are IPv4",
    "ipFamilyPolicy": "addresses are IPv4",
    "topologyKeys": "traffic goes to all ready pods",
    "trafficDistribution": "traffic goes to all ready pods",
}


def read_service(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    section = item.section("spec")
    spec = LoadBalancerSpec(
        name=metadata.stored_name, labels=metadata.labels, annotations=metadata.stored_annotations
    )
    if section is None:
        item.error("spec", "is missing", "ports and a selector")
        return []
    kind = section.choice("type", TYPES, "ClusterIP")
    selector = section.section("selector")
    if kind == "ExternalName":
        context.ignore(section, {"selector": "an ExternalName Service is only a DNS alias"})
    elif selector is not None:
        spec.selector.update(read_selected_labels(selector))
    spec.networks.add(network=POD_NETWORK)
    builder.networks.add(POD_NETWORK)
    if kind == "ExternalName":
        spec.external_name = section.text("externalName")
        if not spec.external_name:
            section.error("externalName", "is missing", "a DNS name", "add it")
    _read_address(section, spec, context)
    spec.external_addresses.extend(
        dict.fromkeys(filter(None, [*section.texts("externalIPs"), section.text("loadBalancerIP")]))
    )
    for port in section.readers("ports"):
        spec.ports.append(_port(port, kind))
        if kind == "LoadBalancer":
            context.ignore(port, {"nodePort": "every node listens on the Service port itself"})
    spec.client_address = section.choice(
        "externalTrafficPolicy", TRAFFIC_POLICIES, CLIENT_ADDRESS_KEPT
    )
    spec.affinity_s = _affinity_s(section)
    spec.unready = section.boolean("publishNotReadyAddresses")
    restrictions = _restrictions(section, metadata)
    if kind == "LoadBalancer":  # Kubernetes too ignores them for the other types
        context.unenforced.extend(restrictions)
    context.ignore(section, IGNORED)
    section.done()
    builder.stack(metadata).load_balancers.append(spec)
    return [ObjectName(kind="load balancer", name=spec.name)]


def _restrictions(section: Reader, metadata: Metadata) -> list[str]:
    """Return what would keep some clients from a cloud's load balancer."""
    found = [
        name for name, value in metadata.annotations.items() if restricts_balancer(name, value)
    ]
    if not ANY_SOURCE.issuperset(section.texts("loadBalancerSourceRanges")):
        found.append(section.path_of("loadBalancerSourceRanges"))
    if section.text("loadBalancerClass"):  # such as a VPN's
        found.append(section.path_of("loadBalancerClass"))
    return found


def _read_address(section: Reader, spec: LoadBalancerSpec, context: DecodeContext) -> None:
    address = section.text("clusterIP")
    if address == HEADLESS:
        spec.mode = ENDPOINT_MODE_DNS
    elif address:
        context.ignore(section, {"clusterIP": "the swarm assigns the address"})


def _affinity_s(section: Reader) -> float:
    """Return the session affinity timeout, or 0 if there is no session affinity."""
    enabled = section.choice("sessionAffinity", AFFINITIES, default=False)
    config = section.section("sessionAffinityConfig")
    client = None if config is None else config.section("clientIP")
    seconds = DEFAULT_AFFINITY_S
    if config is not None and client is not None:
        seconds = client.integer("timeoutSeconds", DEFAULT_AFFINITY_S, least=1)
        client.done()
    if config is not None:
        config.done()
    return seconds if enabled else 0


def _port(port: Reader, kind: str) -> BalancedPort:
    """Read one port. A LoadBalancer publishes it unchanged on every node, because there is no
    external load balancer.
    """
    result = BalancedPort(
        name=port.text("name"),
        protocol=port.choice("protocol", PROTOCOLS, PROTOCOL_TCP),
        port=port.integer("port", 1, least=1),
    )
    result.target, result.target_name = read_port(port, "targetPort")
    port.text("appProtocol")  # informational only
    node_port = port.integer("nodePort")
    result.published = result.port if kind == "LoadBalancer" else node_port
    result.publish = kind in PUBLISHED_TYPES
    if not port.has("port"):
        port.error("port", "is missing", "the port that the Service listens on", "add it")
    return result
