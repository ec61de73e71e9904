"""Tells the writer of Endpoints or an EndpointSlice which addresses will get no traffic.

This is only the early answer. Who has an address changes, so the dispatcher enforces the rule:
see core/network/manual_endpoints.py.
"""

from typing import Final

from swarmpy.core.auth.rbac import EVERYTHING, Authorizer
from swarmpy.core.model.kubernetes.kubernetes_index import ENDPOINT_KINDS, service_of_endpoints
from swarmpy.core.model.kubernetes.kubernetes_object import Object, display_name
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.network import kubernetes_service
from swarmpy.core.network.manual_endpoints import NOT_IPV4, endpoints_in
from swarmpy.errors import PermissionDenied
from swarmpy.manager.queries.manual_endpoints import internal_addresses, tasks_by_address
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.view import View

WARNINGS_MAX: Final = 5
REMEDY: Final = "list only pods of the same namespace, and IPv4 addresses outside the swarm"


def check_endpoints(
    view: View, rights: Authorizer | None, row: KubernetesObject, obj: Object, old: Object | None
) -> None:
    """Check the addresses that a write adds. An administrator gets warnings instead of an error,
    because monitoring tools list nodes in Endpoints that are only read.

    Raises:
        PermissionDenied: an address is not the namespace's to use.
    """
    if (row.group, row.kind) not in ENDPOINT_KINDS:
        return
    name = display_name(row)
    if (row.namespace, service_of_endpoints(obj)) == (NO_STACK, kubernetes_service.NAME):
        raise PermissionDenied(
            f"{name}: the endpoints of the Kubernetes API cannot be changed",
            remedy="choose another name",
        )
    added = {one.address for one in endpoints_in(obj)}
    added -= {one.address for one in endpoints_in(old or {})}
    for stack in view.stacks.by("name", row.namespace) if added else ():
        added -= tasks_by_address(view, stack.id).keys()
    if not added:
        return
    internal = internal_addresses(view)
    reasons = {address: internal.why_not_external(address) for address in sorted(added)}
    unusable = [(address, reason) for address, reason in reasons.items() if reason]
    for address, reason in unusable:
        if rights is not None and not rights.allows(EVERYTHING) and reason != NOT_IPV4:
            raise PermissionDenied(f"{name}: {address} is {reason}", remedy=REMEDY)
    for address, reason in unusable[:WARNINGS_MAX]:
        warn(f"{name}: {address} gets no traffic, because it is {reason}; {REMEDY}")
