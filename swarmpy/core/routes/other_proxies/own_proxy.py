"""Recognizes a proxy that finds its sites through the Docker socket, and so sees only one node."""

import re

from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.container.images import repository_of
from swarmpy.pb.objects_pb2 import Service

_DOCKER_PROVIDER = re.compile(r"providers[._]docker(?!=false)", re.IGNORECASE)
_SWARM_PROVIDER = re.compile(r"providers[._]swarm", re.IGNORECASE)
_SWARM_MODE = re.compile(r"swarmmode(?!=false)", re.IGNORECASE)


def proxy_kind(service: Service) -> str:
    """Return "traefik", "nginx-proxy", or "" if the service is no such proxy."""
    for one in service.spec.task.containers[:]:
        if any(is_engine_socket(mount.source) for mount in one.mounts[:]):
            text = " ".join((*one.command, *one.args, *map("=".join, one.environment.items())))
            if _DOCKER_PROVIDER.search(text):
                return "" if _SWARM_MODE.search(text) else "traefik"
            name = repository_of(one.image).rpartition("/")[2]
            if name in {"traefik", "nginx-proxy"} and not _SWARM_PROVIDER.search(text):
                return name
    return ""


def site_kind(service: Service) -> str:
    """Return the kind of proxy that a service's containers ask for, or ""."""
    for one in service.spec.task.containers[:]:
        if any(key.startswith("traefik.") for key in one.labels):
            is_for_swarm = any(key.startswith("traefik.") for key in service.spec.labels)
            is_disabled = one.labels.get("traefik.enable", "").lower() == "false"
            return "" if is_for_swarm or is_disabled else "traefik"
        if "VIRTUAL_HOST" in one.environment:
            return "nginx-proxy"
    return ""


def watches(proxy: Service, site: Service) -> bool:
    kind = proxy_kind(proxy)
    if not kind or kind != site_kind(site) or proxy_kind(site):
        return False
    networks = {one.network for one in proxy.spec.task.networks}
    is_attached = any(one.network in networks for one in site.spec.task.networks)
    return is_attached or "" != proxy.stack_id == site.stack_id
