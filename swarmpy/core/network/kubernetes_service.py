"""The `kubernetes` service, through which pods reach the Kubernetes API.

    pod ─▶ VIP:443 ─(data plane)─▶ relay on its node's gateway address ─▶ a manager's API port

It is not stored. Each node adds it to the services of the pod network.
"""

from collections.abc import Iterable
from ipaddress import IPv4Network
from typing import Final

from swarmpy.core.network.overlay import gateway_of
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import PROTOCOL_TCP

POD_NETWORK: Final = "pods"
"""The network of all pods in all namespaces, as Kubernetes has a single pod network.

It always has the default gateway, because the relay is told only its subnet.
"""
HOST_NETWORK: Final = "host"
SHARED_NETWORKS: Final = {
    POD_NETWORK: NetworkSpec(name=POD_NETWORK, subnet="10.244.0.0/16"),
    HOST_NETWORK: NetworkSpec(name=HOST_NETWORK, driver="host"),
}
"""Networks outside any stack, created if missing. The pod network has an explicit subnet, because
the default size is too small.
"""
NAME: Final = "kubernetes"
PORT: Final = 443
PORT_NAME: Final = "https"
HOST_NAMES: Final = (NAME, f"{NAME}.default", f"{NAME}.default.svc")


def pod_network(networks: Iterable[Network]) -> Network | None:
    """Return the network of all pods, if it exists."""
    return next((row for row in networks if row.spec.name == POD_NETWORK), None)


def service_address(subnet: str) -> str:
    """Return the service's VIP: the last assignable address of the pod network's subnet."""
    return str(IPv4Network(subnet).broadcast_address - 2)


def service_variables(host: str, port: int) -> dict[str, str]:
    """Return the environment variables with which clients in a pod find the API."""
    url = f"tcp://[{host}]:{port}" if ":" in host else f"tcp://{host}:{port}"
    link = f"KUBERNETES_PORT_{PORT}_TCP"
    return {
        "KUBERNETES_SERVICE_HOST": host,
        "KUBERNETES_SERVICE_PORT": str(port),
        "KUBERNETES_SERVICE_PORT_HTTPS": str(port),
        "KUBERNETES_PORT": url,
        link: url,
        f"{link}_PROTO": "tcp",
        f"{link}_ADDR": host,
        f"{link}_PORT": str(port),
    }


def relay_endpoints(network: Network, node_id: str, relay_port: int) -> ServiceEndpoints:
    """Return the service as one node serves it: its only endpoint is that node's relay."""
    service = ServiceEndpoints(id=NAME, name=NAME)
    service.networks.add(network_id=network.id, virtual_address=service_address(network.subnet))
    relay = service.members.add(task_id=NAME, node_id=node_id)
    relay.addresses.add(network_id=network.id, address=gateway_of(network))
    service.balancer.ports.add(
        name=PORT_NAME, protocol=PROTOCOL_TCP, port=PORT, targets={NAME: relay_port}
    )
    return service
