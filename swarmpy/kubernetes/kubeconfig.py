"""Builds the kubeconfig file that Kubernetes clients use to reach and authenticate to a swarm.

Source: https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/
"""

import base64
from collections.abc import Iterable

from swarmpy.errors import WrongState
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.pb.objects_pb2 import ManagerStatus
from swarmpy.security.names import MANAGER_NAME
from swarmpy.security.node_identity import NodeIdentity

PORT = 6443
"""The default port of the managers' Kubernetes API."""
CLUSTER = "swarm"
SECTIONS = ("clusters", "users", "contexts")


def api_address(managers: Iterable[ManagerStatus]) -> str:
    """Return the "host:port" of the first manager that serves the API.

    Raises:
        WrongState: no manager serves the API.
    """
    for manager in managers:
        if manager.kubernetes_address:
            return manager.kubernetes_address
    raise WrongState(
        "no manager serves the Kubernetes API", remedy="start one with --kubernetes-port 6443"
    )


def kubeconfig(
    server: str, user: str, namespace: str, identity: NodeIdentity, *, name: str = CLUSTER
) -> Object:
    """Return the kubeconfig document. `server` is "host:port"; `name` names the context."""
    cluster = {
        "server": f"https://{server}",
        "tls-server-name": MANAGER_NAME,
        "certificate-authority-data": _base64(identity.ca_certificate_pem),
    }
    credentials = {
        "client-certificate-data": _base64(identity.certificate_pem),
        "client-key-data": _base64(identity.key_pem),
    }
    context = {"cluster": name, "user": user, "namespace": namespace}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": user, "user": credentials}],
        "contexts": [{"name": name, "context": context}],
        "current-context": name,
    }


def is_kubeconfig(document: object) -> bool:
    """Return whether a parsed file has the structure that `merged` needs."""
    if not isinstance(document, dict) or document.get("kind", "Config") != "Config":
        return False
    sections = [document.get(section) or [] for section in SECTIONS]
    return (not document or not document.keys().isdisjoint({"kind", *SECTIONS})) and all(
        isinstance(entries, list) and all(isinstance(entry, dict) for entry in entries)
        for entries in sections
    )


def is_foreign(config: Object, name: str) -> bool:
    """Return whether a kubeconfig has entries of this name that are not those of a swarm."""
    named = {
        section: entry
        for section in SECTIONS
        for entry in config.get(section) or []
        if entry.get("name") == name
    }
    cluster = named.get("clusters", {}).get("cluster")
    is_swarm = isinstance(cluster, dict) and cluster.get("tls-server-name") == MANAGER_NAME
    return bool(named) and not is_swarm


def merged(existing: Object, new: Object) -> Object:
    """Return a kubeconfig with the entries of both. Those of `new` replace any with their names."""
    result = {**existing, **new}
    for section in SECTIONS:
        names = [entry["name"] for entry in new[section]]
        kept = [entry for entry in existing.get(section) or [] if entry.get("name") not in names]
        result[section] = [*kept, *new[section]]
    return result


def _base64(pem: bytes) -> str:
    return base64.b64encode(pem).decode()
