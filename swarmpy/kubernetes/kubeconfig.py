"""Builds the kubeconfig file that Kubernetes clients use to reach and authenticate to a swarm.

Source: https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/
"""

from __future__ import annotations

import base64

from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.rpc.address import join_address
from swarmpy.security.names import MANAGER_NAME
from swarmpy.security.node_identity import NodeIdentity

PORT = 6443
"""The default port of the managers' Kubernetes API."""
CLUSTER = "swarm"


def kubeconfig(manager: str, user: str, namespace: str, identity: NodeIdentity) -> Object:
    """Return the kubeconfig document. `manager` is the address of any manager."""
    cluster = {
        "server": f"https://{join_address(manager, PORT)}",
        "tls-server-name": MANAGER_NAME,
        "certificate-authority-data": _base64(identity.ca_certificate_pem),
    }
    credentials = {
        "client-certificate-data": _base64(identity.certificate_pem),
        "client-key-data": _base64(identity.key_pem),
    }
    context = {"cluster": CLUSTER, "user": user, "namespace": namespace}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": CLUSTER, "cluster": cluster}],
        "users": [{"name": user, "user": credentials}],
        "contexts": [{"name": CLUSTER, "context": context}],
        "current-context": CLUSTER,
    }


def _base64(pem: bytes) -> str:
    return base64.b64encode(pem).decode()
