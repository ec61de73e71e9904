"""Volumes, networks, routes with their certificates, configs and secrets."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import aclosing
from functools import partial
from typing import Any

from swarmpy.client.cache import ObjectCache
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.file_versions import (
    REFERENCES,
    contents,
    family_of,
    refers_to,
    sizes,
    version_number,
)
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.dashboard.following import rendered
from swarmpy.dashboard.views import Json, Stream, View, ViewContext, paged
from swarmpy.pb.control_pb2 import RouteSummary
from swarmpy.pb.http_pb2 import PATH_MATCH_REGEX, HttpMatch
from swarmpy.pb.objects_pb2 import Config, Network, Route, Secret, Service, Volume
from swarmpy.pb.specs_pb2 import VolumeScope

USERS_MAX = 20
FILES_MAX = 5000
CONTENT_MAX_BYTES = 256 << 10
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


def _used_by(names: list[str]) -> Json:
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
            **_used_by([owner.spec.name] if owner else users[volume.spec.name]),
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
            **_used_by(users[spec.name]),
            "driver": driver,
            "subnets": [subnet for subnet in (network.subnet, network.ipv6_subnet) if subnet],
            "options": [name for name, is_set in options.items() if is_set],
        }

    return await paged(
        ctx, _by_name(ctx, "networks"), row_of, lambda row: f"{row.spec.name} {row.subnet}"
    )


async def routes(ctx: ViewContext) -> Json:
    """Only administrators may list the problems and certificates of routes."""
    summaries: dict[str, RouteSummary] = {}
    if ctx.state.tables["routes"] and await ctx.permissions.is_admin():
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


async def files(kind: str, ctx: ViewContext) -> AsyncGenerator[Json, None]:
    """Yield all configs or secrets. A watch has no secret values, and is audited once."""
    table, shown = f"{kind}s", ctx.params.text("name", "")

    async def caches() -> AsyncGenerator[ObjectCache, None]:
        cache = ObjectCache()
        async with aclosing(ctx.client.watch([table, "services", "stacks"])) as batches:
            async for changes in batches:
                cache.take(changes)
                yield cache

    async def render(cache: ObjectCache) -> Json:
        rows = [row for row in cache.tables[table].values() if shown in {"", row.spec.name}]
        rows.sort(key=lambda row: (family_of(row), -version_number(row)))
        references: defaultdict[str, list[tuple[str, Any]]] = defaultdict(list)
        for service in cache.services.values():
            for item in REFERENCES[kind](service.spec.task):
                references[item.id or item.name].append((service.spec.name, item))
        models = []
        for row in rows[:FILES_MAX]:
            keys = {row.id, row.spec.name, family_of(row)}
            users = {name for key in keys for name, item in references[key] if refers_to(item, row)}
            models.append(_file(cache, row, with_content=bool(shown)) | _used_by(sorted(users)))
        return {"rows": models, "total": len(rows)}

    async with aclosing(rendered(ctx, caches, render)) as models:
        async for model in models:
            yield model


def _file(cache: ObjectCache, row: Config | Secret, *, with_content: bool) -> Json:
    stack = cache.tables["stacks"].get(row.stack_id)
    entry_sizes = dict(row.sizes) or sizes(row.spec)
    model: Json = {
        "id": row.id,
        "name": row.spec.name,
        "family": family_of(row),
        "version": version_number(row),
        "stack": stack.name if stack else "",
        "created_at_ms": row.created_at_ms,
        "keys": sorted(filter(None, entry_sizes)),
        "bytes": sum(entry_sizes.values()),
        "labels": dict(row.spec.labels),
    }
    if with_content and isinstance(row, Config):
        model["entries"] = [_entry(key, data) for key, data in contents(row.spec).items()]
    return model


def _entry(key: str, data: bytes) -> Json:
    head = data[:CONTENT_MAX_BYTES]
    text = None if b"\0" in head else head.decode(errors="replace")
    return {"key": key, "bytes": len(data), "text": text, "truncated": len(data) > len(head)}


VIEWS: dict[str, View | Stream] = {
    "volumes": View(volumes, ("volumes", "services", "nodes", "stacks")),
    "networks": View(networks, ("networks", "services", "stacks")),
    "routes": View(routes, ("routes", "services", "stacks"), ROUTES_REFRESH_S, throttle_s=1.0),
    "configs": Stream(partial(files, "config")),
    "secrets": Stream(partial(files, "secret")),
}
