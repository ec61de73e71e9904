"""Volumes, networks, and routes with their certificates."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Any

from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.dashboard.views import Json, View, ViewContext, paged
from swarmpy.pb.control_pb2 import RouteSummary
from swarmpy.pb.http_pb2 import PATH_MATCH_REGEX, HttpMatch
from swarmpy.pb.objects_pb2 import Network, Route, Service, Volume
from swarmpy.pb.specs_pb2 import VolumeScope

USERS_MAX = 20
ROUTES_REFRESH_S = 5.0
EXPIRY_WARNING_MS = 14 * 86_400_000


def _users(
    services: Iterable[Service], names_of: Callable[[Service], Iterable[str]]
) -> defaultdict[str, list[str]]:
    """Return the names of the services that refer to each name."""
    users: defaultdict[str, list[str]] = defaultdict(list)
    for service in sorted(services, key=lambda service: service.spec.name):
        for name in set(names_of(service)):
            users[name].append(service.spec.name)
    return users


def _common(ctx: ViewContext, row: Volume | Network | Route) -> Json:
    return {
        "id": row.id,
        "name": row.spec.name,
        "stack": ctx.state.stack_name(row),
        "created_at_ms": row.created_at_ms,
    }


def used_by(names: list[str]) -> Json:
    return {"used_by": names[:USERS_MAX], "users": len(names)}


def _by_name(ctx: ViewContext, table: str) -> list[Any]:
    return sorted(ctx.state.tables[table].values(), key=lambda row: row.spec.name)


async def volumes(ctx: ViewContext) -> Json:
    state = ctx.state
    users = _users(state.services.values(), lambda service: mounted_volumes(service.spec.task))

    def row_of(volume: Volume) -> Json:
        owner = state.services.get(volume.service_id)
        return {
            **_common(ctx, volume),
            **used_by([owner.spec.name] if owner else users[volume.spec.name]),
            "scope": enum_value_name(VolumeScope.DESCRIPTOR, volume.spec.scope),
            "driver": volume.spec.driver or "local",
            "nodes": sorted(map(state.hostname, volume.node_ids)),
            "removing": volume.removing,
        }

    return await paged(
        ctx,
        _by_name(ctx, "volumes"),
        row_of,
        lambda row: " ".join([row.spec.name, *map(state.hostname, row.node_ids)]),
    )


async def networks(ctx: ViewContext) -> Json:
    users = _users(
        ctx.state.services.values(),
        lambda service: (attachment.network for attachment in service.spec.task.networks),
    )

    def row_of(network: Network) -> Json:
        spec, driver = network.spec, network.spec.driver or "overlay"
        options = {
            "encrypted": driver == "overlay" and (spec.encrypted or not spec.HasField("encrypted")),
            "internal": spec.internal,
            "attachable": spec.attachable,
        }
        return {
            **_common(ctx, network),
            **used_by(users[spec.name]),
            "driver": driver,
            "subnets": [subnet for subnet in (network.subnet, network.ipv6_subnet) if subnet],
            "options": [name for name, is_set in options.items() if is_set],
        }

    return await paged(
        ctx, _by_name(ctx, "networks"), row_of, lambda row: f"{row.spec.name} {row.subnet}"
    )


async def routes(ctx: ViewContext) -> Json:
    summaries: dict[str, RouteSummary] = {}
    if ctx.state.tables["routes"]:
        summaries = {summary.route.id: summary for summary in await ctx.client.routes()}
    services = {service.spec.name for service in ctx.state.services.values()}

    def row_of(route: Route) -> Json:
        summary, spec = summaries.get(route.id), route.spec
        return {
            **_common(ctx, route),
            "matches": _matches(route),
            "backends": [
                {"service": item.service, "port": item.port_name or str(item.port)}
                | {"linked": item.service in services}
                for item in spec.backends
            ],
            "filters": [str(item.WhichOneof("filter")).replace("_", " ") for item in spec.filters],
            "tls": spec.tls.WhichOneof("certificate") or "",
            "tls_secret": spec.tls.secret,
            "ready": summary.tasks_ready if summary else None,
            "problems": list(summary.troubles) if summary else [],
            "certificates": [
                {
                    "name": item.name,
                    "expires_at_ms": item.expires_at_ms,
                    "expiring": item.expires_at_ms - ctx.now_ms < EXPIRY_WARNING_MS,
                }
                for item in (summary.certificates if summary else ())
            ],
        }

    return await paged(
        ctx,
        _by_name(ctx, "routes"),
        row_of,
        lambda row: " ".join(
            [row.spec.name, *_matches(row), *(item.service for item in row.spec.backends)]
        ),
    )


def _matches(route: Route) -> list[str]:
    return [
        f"{host}{' ~ ' if match.path_match == PATH_MATCH_REGEX else ''}{match.path or '/'}"
        for match in route.spec.matches or [HttpMatch()]
        for host in match.hosts or ["*"]
    ]


VIEWS = {
    "volumes": View(volumes, ("volumes", "services", "nodes", "stacks")),
    "networks": View(networks, ("networks", "services", "stacks")),
    "routes": View(routes, ("routes", "services", "stacks"), ROUTES_REFRESH_S, throttle_s=1.0),
}
