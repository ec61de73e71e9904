"""Keeps today's access restrictions in the revision that a restore deploys."""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy

from swarmpy.core.stack.rollback.restrictions import restricted_parts, with_restrictions
from swarmpy.pb.objects_pb2 import Route
from swarmpy.pb.specs_pb2 import StackSpec


def with_current_access(
    earlier: StackSpec, newest: StackSpec, routes: Iterable[Route]
) -> StackSpec:
    """Return a copy of `earlier` with the restrictions of the stack's `routes` added to its own.

    Network policies and permissions are those of the `newest` revision.
    """
    spec = deepcopy(earlier)
    served = [part for row in routes for part in with_restrictions(row)]
    spec.ClearField("routes")
    for route in earlier.routes:
        parts = restricted_parts(route, earlier.routes, (), served) if route.backends else []
        spec.routes.extend(with_restrictions(Route(spec=route, restricted_parts=parts)))
    for field in ("network_policies", "roles", "role_bindings"):
        spec.ClearField(field)
        getattr(spec, field).extend(getattr(newest, field))
    return spec
