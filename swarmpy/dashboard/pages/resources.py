"""Volumes, networks, and routes with their certificates."""

from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Iterable
from typing import Any

from swarmpy.core.model.volumes import (
    data_kind,
    follows_tasks,
    is_derived,
    mounted_volumes,
    workloads_using,
)
from swarmpy.core.status.backup import volume_backup_problems
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.standby import standby_problems
from swarmpy.core.storage.volumes.sizes import total_bytes
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.views import Json, Stream, View, ViewContext, paged
from swarmpy.pb.control_pb2 import RouteSummary
from swarmpy.pb.http_pb2 import PATH_MATCH_REGEX, HttpMatch
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL
from swarmpy.pb.objects_pb2 import Network, Route, Service, Volume
from swarmpy.pb.volume_sizes_pb2 import VolumeSize

USERS_MAX = 20
RANKED_VOLUMES_MAX = 1000
"""Their IDs must fit into one request of the browser."""
ROUTES_REFRESH_S = 5.0
VOLUMES_REFRESH_S = 30.0
"""A backup becomes overdue without any change to its row."""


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


def _copy(at_ms: int, where: str, problems: Iterable[Problem]) -> Json:
    """Return a backup or a standby copy: the time of its data, its place and its worst problem."""
    worst = max(problems, key=lambda problem: problem.severity, default=None)
    problem = worst and {
        "reason": worst.reason,
        "cause": worst.cause,
        "critical": worst.severity == SEVERITY_CRITICAL,
    }
    return {"at_ms": at_ms, "where": where, "problem": problem}


def _backup(volume: Volume, now_ms: int, *, is_mounted: bool) -> Json | None:
    status = volume.backup
    problems = list(volume_backup_problems(volume, now_ms, is_mounted=is_mounted))
    if not (volume.spec.HasField("backup") or status.snapshot_at_ms or problems):
        return None
    return _copy(status.snapshot_at_ms, status.repository, problems)


def _standby(volume: Volume, state: SwarmState, now_ms: int) -> Json | None:
    status, problems = volume.standby, list(standby_problems(volume, state.nodes, now_ms))
    if not (volume.spec.HasField("standby") or problems):
        return None
    where = state.hostname(status.node_id) if status.node_id else ""
    return _copy(status.snapshot.taken_at_ms, where, problems)


async def volumes(ctx: ViewContext) -> Json:
    state, now_ms = ctx.state, ctx.now_ms
    users = _users(state.services.values(), lambda service: mounted_volumes(service.spec.task))

    def row_of(volume: Volume) -> Json:
        owner = state.services.get(volume.service_id)
        names = [owner.spec.name] if owner else users[volume.spec.name]
        return {
            **_common(ctx, volume),
            **used_by([*names, *workloads_using(volume)]),
            "scope": "bound"
            if follows_tasks(volume) and not is_derived(volume)
            else data_kind(volume).name,
            "driver": volume.spec.driver or "local",
            "nodes": sorted(map(state.hostname, volume.node_ids)),
            "removing": volume.removing,
            "backup": _backup(volume, now_ms, is_mounted=bool(names or workloads_using(volume))),
            "standby": _standby(volume, state, now_ms),
        }

    # The browser holds the result of a measurement, and passes on its order.
    ranks = {key: rank for rank, key in enumerate(ctx.params.text("largest", "").split())}
    return await paged(
        ctx,
        sorted(_by_name(ctx, "volumes"), key=lambda row: ranks.get(row.id, len(ranks))),
        row_of,
        lambda row: " ".join([row.spec.name, *map(state.hostname, row.node_ids)]),
    )


async def volume_sizes(ctx: ViewContext) -> AsyncGenerator[Json]:
    """Measure once. A view would do so again with every change."""
    measured = await ctx.client.volumes(host_paths=True, measure=True)
    measured.sort(key=lambda summary: total_bytes(summary.sizes), reverse=True)
    yield {
        "largest": " ".join(summary.volume.id for summary in measured[:RANKED_VOLUMES_MAX]),
        "sizes": {summary.volume.id: list(map(_size, summary.sizes)) for summary in measured},
    }


def _size(size: VolumeSize) -> Json:
    return {
        "node": size.hostname,
        "bytes": size.size_bytes,
        "pool": size.is_pool,
        "error": size.error,
    }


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
                    "expiring": item.is_expiring,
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


VIEWS: dict[str, View | Stream] = {
    "volume_sizes": Stream(volume_sizes),
    "volumes": View(
        volumes, ("volumes", "services", "nodes", "stacks"), refresh_s=VOLUMES_REFRESH_S
    ),
    "networks": View(networks, ("networks", "services", "stacks")),
    "routes": View(routes, ("routes", "services", "stacks"), ROUTES_REFRESH_S, throttle_s=1.0),
}
