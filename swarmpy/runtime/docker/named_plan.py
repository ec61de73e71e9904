"""Lets a container ask our name server on its networks' gateways, where that answers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from swarmpy.core.network.overlay import gateway_of
from swarmpy.interfaces import NameServer
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.runtime.docker.config import ContainerPlan, Json
from swarmpy.runtime.docker.network_config import network_name


async def served_on(server: NameServer | None, networks: Mapping[str, Network]) -> dict[str, str]:
    """Return the engine's name -> gateway of each network on which names are answered."""
    served = {}
    for network in networks.values():
        if server is not None and network.subnet:
            gateway = gateway_of(network.subnet)
            if not await server.serve(network.id, gateway):
                served[network_name(network.id)] = gateway
    return served


def with_names(plan: ContainerPlan, task: Task, served: Mapping[str, str]) -> ContainerPlan:
    """Return a plan whose container asks the gateways in `served` what the engine does not know.

    There the engine is told no name of a service: it would answer with those of the tasks that
    run on it. Names that are the task's alone stay, so that they work when the daemon does not.
    """
    first: Json = plan.body.get("NetworkingConfig", {}).get("EndpointsConfig", {})
    servers = [served[name] for name in (*first, *plan.further_networks) if name in served]
    if not servers:
        return plan
    own = list(dict.fromkeys((task.name, task.hostname))) if task.name else []
    servers += plan.body["HostConfig"].get("Dns", [])
    return replace(
        plan,
        body={
            **plan.body,
            "HostConfig": {**plan.body["HostConfig"], "Dns": servers},
            "NetworkingConfig": {"EndpointsConfig": _renamed(first, served, own)},
        },
        further_networks=_renamed(plan.further_networks, served, own),
    )


def _renamed(
    endpoints: Mapping[str, Json], served: Mapping[str, str], own: list[str]
) -> dict[str, Json]:
    return {
        name: {**endpoint, "Aliases": own} if name in served else endpoint
        for name, endpoint in endpoints.items()
    }
