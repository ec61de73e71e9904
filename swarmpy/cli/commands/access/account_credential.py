"""Issues the account credential of a kubeconfig or a Docker context."""

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.parse import duration_s
from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.security.node_identity import NodeIdentity

ADMIN_NAMESPACE, ADMIN_NAME = "kube-system", "swarmpy-admin"
DEFAULT_DURATION = "2160h"

AccountOption = Annotated[
    str,
    typer.Option(
        metavar="NAMESPACE:NAME",
        help="Existing service account to act as. Default: a cluster administrator, "
        f"{ADMIN_NAMESPACE}:{ADMIN_NAME}, which is created if needed.",
    ),
]
DurationOption = Annotated[
    str, typer.Option(metavar="DURATION", help="Lifetime of the credential; at most a year.")
]


@dataclass(frozen=True, slots=True)
class CredentialRequest:
    namespace: str
    name: str
    ttl_s: float
    creates_administrator: bool

    @classmethod
    def parse(cls, account: str, duration: str) -> CredentialRequest:
        """Raises InvalidInput."""
        namespace, colon, name = account.removeprefix(USER_PREFIX).partition(":")
        if account and not (namespace and colon and name):
            raise InvalidInput(f"invalid account {account!r}: expected NAMESPACE:NAME")
        ttl_s = duration_s(duration)
        if not 0 < ttl_s <= 365 * 86400:
            raise InvalidInput(
                f"invalid duration {duration!r}: expected more than 0, at most 8760h"
            )
        return cls(namespace or ADMIN_NAMESPACE, name or ADMIN_NAME, ttl_s, not account)

    @property
    def account(self) -> str:
        return f"{self.namespace}:{self.name}"

    def issue(self, client: SyncClient) -> NodeIdentity:
        if self.creates_administrator:
            client.apply_objects(_administrator())
        return client.certify_account(USER_PREFIX + self.account, ttl_s=self.ttl_s)


def _administrator() -> ApplyObjectsRequest:
    request = ApplyObjectsRequest()
    request.stacks.add(name=ADMIN_NAMESPACE).accounts.add(name=f"{ADMIN_NAMESPACE}_{ADMIN_NAME}")
    user = f"{USER_PREFIX}{ADMIN_NAMESPACE}:{ADMIN_NAME}"
    request.role_bindings.add(name=ADMIN_NAME, role="cluster-admin", users=[user])
    return request
