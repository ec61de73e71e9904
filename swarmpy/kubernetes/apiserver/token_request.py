"""The `token` subresource of a ServiceAccount, which implements `kubectl create token`.

Source: https://kubernetes.io/docs/reference/kubernetes-api/authentication-resources/token-request-v1/
"""

from typing import Any

from swarmpy.client.client import Client
from swarmpy.core.auth.service_accounts import LIFETIME_MAX_S, LIFETIME_S
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.metadata import timestamp
from swarmpy.kubernetes.update.resource import ResourcePath

EXPIRATION_MIN_S = 600


async def create_token(
    client: Client, resource: ResourcePath, submitted: Object, *, dry_run: bool
) -> Object:
    """Return the TokenRequest with its token. As in Kubernetes, a long lifetime is shortened."""
    if resource.kind.name != "ServiceAccount" or not resource.namespace:
        raise NotFound(f"a {resource.kind.name} has no token subresource")
    audiences, lifetime_s = _read_spec(submitted.get("spec") or {})
    issued = await client.create_account_token(
        resource.namespace, resource.name, audiences=audiences, ttl_s=lifetime_s, dry_run=dry_run
    )
    return {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "metadata": {"name": resource.name, "namespace": resource.namespace},
        "spec": {"audiences": list(issued.audiences), "expirationSeconds": lifetime_s},
        "status": {"token": issued.token, "expirationTimestamp": timestamp(issued.expires_at_ms)},
    }


def _read_spec(spec: Any) -> tuple[list[str], int]:
    if not isinstance(spec, dict):
        raise InvalidInput("spec: expected an object")
    if spec.get("boundObjectRef"):
        raise InvalidInput(
            "spec.boundObjectRef: is not supported",
            remedy="remove it; for a token that ends with a pod, use a projected volume",
        )
    audiences, lifetime_s = spec.get("audiences") or [], spec.get("expirationSeconds")
    if not isinstance(audiences, list) or not all(isinstance(item, str) for item in audiences):
        raise InvalidInput("spec.audiences: expected a list of strings")
    if lifetime_s is None:
        return audiences, LIFETIME_S
    if not isinstance(lifetime_s, int) or lifetime_s < EXPIRATION_MIN_S:
        raise InvalidInput(f"spec.expirationSeconds: expected at least {EXPIRATION_MIN_S}")
    return audiences, min(lifetime_s, LIFETIME_MAX_S)
