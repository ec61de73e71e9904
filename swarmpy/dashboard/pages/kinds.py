"""The tables and manifests of Kubernetes objects, by kind."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Protocol

import yaml

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.auth.rbac import describe_request
from swarmpy.core.model.pod import all_containers
from swarmpy.dashboard.following import rendered
from swarmpy.dashboard.views import Json, Stream, View, ViewContext, paged
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.pb.access_pb2 import AccessQuestion

AGE_REFRESH_S = 5.0
KINDS_REFRESH_S = 15.0
EVENTS_MAX = 100


class Kind(Protocol):
    """A Kubernetes resource type. kubernetes/browse.py implements it."""

    id: str
    title: str
    namespaced: bool
    columns: list[tuple[str, bool]]
    """Each header, and whether kubectl shows it only with `-o wide`."""

    def permission(self, verb: str, namespace: str, name: str = "") -> AccessQuestion: ...

    def cells(self, obj: Json, now_s: float) -> list[str]: ...

    def watch_list(self, client: Client) -> AsyncGenerator[Iterable[Json]]: ...

    def caches(self, client: Client, namespace: str) -> AsyncGenerator[ObjectCache]: ...

    def describe(self, cache: ObjectCache, namespace: str, name: str) -> Json: ...


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: Any) -> bool:
        return True


_Dumper.add_representer(
    str,
    lambda dumper, text: dumper.represent_scalar(
        "tag:yaml.org,2002:str", text, style="|" if "\n" in text else None
    ),
)


def kind_views(
    kinds_of: Callable[[Client], Awaitable[Sequence[Kind]]],
) -> Mapping[str, View | Stream]:
    async def find(ctx: ViewContext) -> Kind:
        wanted = ctx.params.text("kind")
        for kind in await kinds_of(ctx.client):
            if kind.id == wanted:
                return kind
        raise NotFound(f"there is no kind {wanted!r}")

    async def index(ctx: ViewContext) -> Json:
        namespaces = sorted({"default", *(stack.name for stack in ctx.state.stacks.values())})
        kinds = [
            {"id": kind.id, "title": kind.title, "namespaced": kind.namespaced}
            | {"columns": kind.columns}
            for kind in await kinds_of(ctx.client)
            if await _may_list_somewhere(ctx, kind, namespaces)
        ]
        return {"kinds": kinds, "namespaces": namespaces}

    async def objects(ctx: ViewContext) -> AsyncGenerator[Json]:
        kind = await find(ctx)
        models = rendered(
            ctx,
            lambda: kind.watch_list(ctx.client),
            lambda listed: _table(ctx, kind, listed),
            AGE_REFRESH_S,
        )
        async with aclosing(models):
            async for model in models:
                yield model

    async def one_object(ctx: ViewContext) -> AsyncGenerator[Json]:
        kind, namespace = await find(ctx), ctx.params.text("namespace", "")
        question = kind.permission("get", namespace, ctx.params.text("name"))
        if not await ctx.permissions.allows(question):
            raise PermissionDenied(f"you may not {describe_request(question)}")
        models = rendered(
            ctx,
            lambda: kind.caches(ctx.client, namespace),
            lambda cache: _details(ctx, kind, cache, question),
        )
        async with aclosing(models):
            async for model in models:
                yield model

    return {
        "kinds": View(index, ("stacks",), KINDS_REFRESH_S),
        "kind_objects": Stream(objects),
        "kind_object": Stream(one_object),
    }


async def _may_list_somewhere(ctx: ViewContext, kind: Kind, namespaces: Sequence[str]) -> bool:
    for namespace in ("", *(namespaces if kind.namespaced else ())):
        if await ctx.permissions.allows(kind.permission("list", namespace)):
            return True
    return False


async def _table(ctx: ViewContext, kind: Kind, listed: Iterable[Json]) -> Json:
    """A watch also has the objects that other kinds are built from, so check the permission."""
    wanted, now_s = ctx.params.text("namespace", "") if kind.namespaced else "", ctx.clock.now()
    objects = sorted(listed, key=lambda obj: (_namespace(obj), obj["metadata"]["name"]))
    readable = {
        namespace
        for namespace in set(map(_namespace, objects))
        if wanted in {"", namespace}
        and await ctx.permissions.allows(kind.permission("list", namespace))
    }
    return await paged(
        ctx,
        [obj for obj in objects if _namespace(obj) in readable],
        lambda obj: {
            "id": obj["metadata"]["uid"],
            "namespace": _namespace(obj),
            "name": obj["metadata"]["name"],
            "cells": kind.cells(obj, now_s),
        },
        lambda obj: " ".join([_namespace(obj), *kind.cells(obj, now_s)]),
    )


def _namespace(obj: Json) -> str:
    return str(obj["metadata"].get("namespace", ""))


async def _details(
    ctx: ViewContext, kind: Kind, cache: ObjectCache, question: AccessQuestion
) -> Json:
    try:
        described = kind.describe(cache, question.namespace, question.name)
    except NotFound:
        return {"exists": False}
    obj, native_id = described["object"], described["native_id"]
    status = obj.get("status")
    task, service = cache.tasks.get(native_id), cache.services.get(native_id)
    log = AccessQuestion(
        verb="get", resource="pods/log", namespace=question.namespace, name=question.name
    )
    return {
        "exists": True,
        "yaml": yaml.dump(obj, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1000),
        "message": str(status.get("message", "")) if isinstance(status, dict) else "",
        "events": [
            {
                key: str(event.get(key) or "")
                for key in ("type", "reason", "message", "lastTimestamp")
            }
            for event in reversed(described["events"][-EVENTS_MAX:])
        ],
        "task_id": task.id if task and kind.id == "pods" else "",
        "containers": [item.name for item in all_containers(task.spec)] if task else [],
        "service": service.spec.name if service else "",
        "can_read_logs": kind.id == "pods" and await ctx.permissions.allows(log),
    }
