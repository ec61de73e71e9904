"""Derives the tables that the traffic process serves from what the daemon has sent. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from swarmpy.core.model.diff import patched
from swarmpy.core.network.routing import RoutingTable
from swarmpy.core.routes.table import IngressTable
from swarmpy.pb.http_pb2 import HttpRoute, IngressSettings, ServerCertificate, UpstreamPool
from swarmpy.pb.ingress_local_pb2 import IngressChange


def next_routing_table(before: RoutingTable, changed: Mapping[str, Any]) -> RoutingTable:
    values: dict[str, Any] = {
        name: patched(getattr(before, name), value.items()) if isinstance(value, dict) else value
        for name, value in changed.items()
    }
    return replace(before, **values)


def next_ingress_table(before: IngressTable, change: IngressChange) -> IngressTable:
    """The inverse of `diff_tables`."""
    routes = list(before.routes)
    for index in reversed(change.routes_gone):
        del routes[index]
    for index, route in zip(change.places, change.routes, strict=True):
        routes.insert(index, HttpRoute.FromString(route))
    pools = {pool.id: pool for pool in map(UpstreamPool.FromString, change.pools)}
    return IngressTable(
        change.version,
        routes,
        patched(before.pools, (dict.fromkeys(change.pools_gone) | pools).items()),
        list(change.certificates) if change.has_certificates else before.certificates,
        change.settings if change.HasField("settings") else before.settings,
    )


def with_keys(table: IngressTable, served: Sequence[ServerCertificate]) -> IngressTable:
    """Replace each certificate that lacks its key by the one that is served, or leave it out."""
    by_id = {one.id: one for one in served}
    found = (one if one.key_pem else by_id.get(one.id) for one in table.certificates)
    return replace(table, certificates=[one for one in found if one is not None])


def without_holds(table: IngressTable) -> IngressTable:
    pools = dict(table.pools)
    for key, pool in table.pools.items():
        if pool.hold:
            pools[key] = UpstreamPool.FromString(pool.SerializeToString())
            pools[key].hold = False
    return replace(table, pools=pools)


def with_failing_health(table: IngressTable) -> IngressTable:
    settings = IngressSettings(is_drained=True)
    settings.MergeFrom(table.settings)
    return replace(table, settings=settings)
