"""Shows the engine's networks that implement swarm networks under their swarm names and ids."""

from collections.abc import Iterable

from swarmpy.dockerapi.engine.client import Json
from swarmpy.pb.objects_pb2 import Network
from swarmpy.runtime.docker.network_config import NETWORK_LABEL, is_host, network_name


class NetworkNames:
    """The swarm networks that tasks on this node use."""

    def __init__(self, networks: Iterable[Network]) -> None:
        self.by_engine_name = {
            network_name(network.id): network for network in networks if not is_host(network)
        }

    def find(self, reference: str) -> Network | None:
        """Return the network with this name, id or unique id prefix."""
        networks = self.by_engine_name.values()
        found = [item for item in networks if item.spec.name == reference] or [
            item for item in networks if reference and item.id.startswith(reference)
        ]
        return found[0] if len(found) == 1 else None

    def rename_in_container(self, container: Json) -> None:
        """Change an entry of the container list, or an inspected container."""
        host, settings = container.get("HostConfig") or {}, container.get("NetworkSettings") or {}
        if network := self.by_engine_name.get(host.get("NetworkMode", "")):
            host["NetworkMode"] = network.spec.name
        endpoints = settings.get("Networks") or {}
        for name in endpoints.keys() & self.by_engine_name.keys():
            network = self.by_engine_name[name]
            if network.spec.name not in endpoints:
                endpoints[network.spec.name] = {**endpoints.pop(name), "NetworkID": network.id}

    def rename_in_event(self, event: Json) -> None:
        attributes = event["Actor"].get("Attributes") or {}
        if network := self.by_engine_name.get(attributes.get("name", "")):
            event["Actor"]["ID"] = network.id
            attributes |= {"name": network.spec.name, "type": network.spec.driver or "overlay"}


def is_local(network: Json) -> bool:
    """Return whether a network of the engine belongs neither to this swarm nor to Docker's."""
    return network.get("Scope") != "swarm" and NETWORK_LABEL not in (network.get("Labels") or {})
