"""Configs and secrets: their lists, and the actions that create, rotate and remove them."""

import base64
from collections import defaultdict
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import aclosing
from functools import partial
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.file_versions import (
    REFERENCES,
    contents,
    family_of,
    refers_to,
    revision_of,
    sizes,
    version_number,
)
from swarmpy.core.model.kubernetes.kubernetes_object import encode_object, object_of
from swarmpy.core.model.service import NO_STACK
from swarmpy.dashboard.following import rendered
from swarmpy.dashboard.pages.resources import used_by
from swarmpy.dashboard.plans import Plan, Planner, previewed
from swarmpy.dashboard.seen import seen_file
from swarmpy.dashboard.views import (
    Action,
    Field,
    Json,
    Offer,
    Params,
    Stream,
    View,
    ViewContext,
    permitted,
)
from swarmpy.errors import InvalidInput
from swarmpy.manifest.sops import reject_encrypted
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_REPLACE,
    ApplyObjectsRequest,
    KubernetesFilter,
    KubernetesWrite,
)
from swarmpy.pb.objects_pb2 import Config, KubernetesObject, Secret

FILES_MAX = 5000
CONTENT_MAX_BYTES = 256 << 10
RESOURCES = {"config": "configmaps", "secret": "secrets"}
KUBERNETES_KINDS = {"config": "ConfigMap", "secret": "Secret"}
CONTENT = "content:"
"""Followed by a key, this names the parameter with that key's data in Base64."""


async def files(kind: str, ctx: ViewContext) -> AsyncGenerator[Json]:
    """Yield all configs or secrets. A watch has no secret values, and is audited once.

    With `name`, yield that version, or the newest one if that is gone or `newest` is set.
    """
    table, shown = f"{kind}s", ctx.params.text("name", "")

    async def caches() -> AsyncGenerator[ObjectCache]:
        cache = ObjectCache()
        async with aclosing(ctx.client.watch([table, "services", "stacks"])) as batches:
            async for changes in batches:
                cache.take(changes)
                yield cache

    async def render(cache: ObjectCache) -> Json:
        ordered = sorted(
            cache.tables[table].values(), key=lambda row: (family_of(row), -version_number(row))
        )
        newest = {family_of(row): row for row in reversed(ordered)}
        rows = [row for row in ordered if shown in {"", row.spec.name}]
        if shown and (not rows or ctx.params.flag("newest")):
            family = family_of(rows[0]) if rows else revision_of(shown)[0]
            rows = [newest[family]] if family in newest else []
        references: defaultdict[str, list[tuple[str, Any]]] = defaultdict(list)
        for service in cache.services.values():
            for item in REFERENCES[kind](service.spec.task):
                references[item.id or item.name].append((service.spec.name, item))
        models = []
        for row in rows[:FILES_MAX]:
            keys = {row.id, row.spec.name, family_of(row)}
            users = {name for key in keys for name, item in references[key] if refers_to(item, row)}
            model = _file(cache, row, with_content=bool(shown)) | used_by(sorted(users))
            is_newest = row is newest[model["family"]]
            has_offers = is_newest and (kind == "secret" or shown)
            offers = _offers(kind, row, model) if has_offers else ()
            model["offers"] = await permitted(ctx, model["family"], offers)
            model["newest"] = newest[model["family"]].spec.name
            models.append(model)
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


def _permission(kind: str, verb: str, stack: str, family: str = "") -> AccessQuestion:
    name = family.removeprefix(f"{stack}_")
    return AccessQuestion(
        verb=verb, resource=RESOURCES[kind], namespace=stack or NO_STACK, name=name
    )


def _editable_text(data: bytes) -> str:
    """Return "" if a text field would change the data: it has only UTF-8 text and LF line ends."""
    text = data.decode(errors="replace")
    is_text = text.encode() == data and "\0" not in text and "\r" not in text
    return text if is_text and len(data) <= CONTENT_MAX_BYTES else ""


def _offers(kind: str, row: Config | Secret, model: Json) -> Iterator[Offer]:
    stack, family = model["stack"], model["family"]
    effect = "Services that use it get the new version, by default with a rolling update."
    is_declared = bool(stack) and not row.standalone
    if is_declared:
        effect += " Change its source too, because a deployment with the old content is refused."
    current = contents(row.spec) if isinstance(row, Config) else {}
    yield Offer(
        f"update_{kind}",
        "Rotate" if kind == "secret" else "Edit",
        {
            "name": family,
            "declared_in": stack if is_declared else "",
            "labels": model["labels"],
            "template": row.spec.template,
        },
        [_permission(kind, verb, stack, family) for verb in ("patch", "get")],
        confirm=effect,
        seen=seen_file(kind, row),
        submit="Rotate" if kind == "secret" else "Save",
        fields=[
            Field(
                CONTENT + key,
                key or "New content",
                "content",
                _editable_text(current.get(key, b"")),
                required=not key or current.get(key) != b"",
            )
            for key in model["keys"] or [""]
        ],
    )
    if not model["users"]:
        yield Offer(
            f"remove_{kind}",
            "Remove",
            {"name": family},
            _permission(kind, "delete", stack, family),
            confirm="All its versions are deleted. This cannot be undone.",
            danger=True,
            next_page=[f"{kind}s"] if kind == "config" else (),
            seen=seen_file(kind, row),
        )


async def new_file(kind: str, ctx: ViewContext) -> Json:
    """Offer to create one, if there is any place in which the user may."""
    places = {"": "None"} if await ctx.may_act(EVERYTHING) else {}
    permission = EVERYTHING
    for name in sorted(row.name for row in ctx.state.stacks.values() if not row.removing):
        if await ctx.may_act(question := _permission(kind, "create", name)):
            places[name], permission = name, question
    offer = Offer(
        f"create_{kind}",
        f"New {kind}",
        {},
        permission,
        submit="Create",
        fields=[
            Field("name", "Name"),
            Field(
                "stack",
                "Stack",
                "select",
                next(iter(places), ""),
                options=list(places.items()),
                hint="In the stack shop, db is named shop_db. A Compose file uses it with "
                "{external: true, name: shop_db}.",
            ),
            Field(CONTENT, "Content", "content"),
        ],
    )
    return {"offers": await permitted(ctx, "", [offer])}


def _content(params: Params) -> Json:
    """Return the `data` or the `entries` of a spec."""
    entries = {}
    for name in params.values:
        if name.startswith(CONTENT):
            data = params.content(name)
            reject_encrypted(data, "the content")
            entries[name.removeprefix(CONTENT)] = data
    if not entries or ("" in entries and len(entries) > 1):
        raise InvalidInput("invalid content: expected one file, or one for each key")
    return {"data": entries[""]} if "" in entries else {"entries": entries}


async def create(kind: str, client: Client, params: Params) -> Json:
    method = client.create_secret if kind == "secret" else client.create_config
    created = await method(
        params.reference("name"), stack=params.text("stack", ""), **_content(params)
    )
    return {"message": f"Created {kind} {family_of(created)}"}


async def update(kind: str, client: Client, params: Params) -> Json:
    """Store a new version. It replaces the whole spec, so the labels are sent again."""
    name, stack = params.reference("name"), params.text("declared_in", "")
    spec: Json = {"labels": params.mapping("labels"), "template": params.flag("template")}
    spec |= _content(params)
    if kind == "secret" and "data" in spec and not spec["data"].strip():
        raise InvalidInput(f"secret {name} would become empty", remedy="enter its new value")
    if not stack:
        await (client.update_secret if kind == "secret" else client.update_config)(name, **spec)
    elif owner := await _kubernetes_owner(client, kind, stack, name):
        await client.write_kubernetes_objects([_with_entries(owner, spec.get("entries", {}))])
    else:
        stacks: list[Any] = [{"name": stack, f"{kind}s": [{"name": name, **spec}]}]
        await client.apply_objects(ApplyObjectsRequest(stacks=stacks, mode=APPLY_MODE_REPLACE))
    return {"message": f"Updated {kind} {name}"}


async def plan_update(kind: str, client: Client, params: Params) -> Plan:
    plan = await previewed(partial(update, kind))(client, params)
    plan.if_changed = "Your content would replace that version."
    return plan


async def _kubernetes_owner(
    client: Client, kind: str, stack: str, name: str
) -> KubernetesObject | None:
    """Return the whole Secret or ConfigMap from which a secret or config is derived, if any.

    A native write would delete a Secret, with its type and annotations, and ignore `immutable`.
    """
    selected = KubernetesFilter(kinds=[KUBERNETES_KINDS[kind]], namespace=stack)
    question = _permission(kind, "get", stack, name)
    async with aclosing(client.watch(["stacks"], reads=[question], kubernetes=selected)) as batches:
        rows = (await anext(batches)).rows
    owners = (row for row in rows if isinstance(row, KubernetesObject) and not row.tombstone)
    return next((row for row in owners if row.name == question.name), None)


def _with_entries(row: KubernetesObject, entries: Mapping[str, bytes]) -> KubernetesWrite:
    if not entries:
        raise InvalidInput(
            f"{row.kind} {row.name!r} needs content with keys", remedy="add them with kubectl"
        )
    obj = object_of(row)
    obj["data"] = {}
    obj.pop("binaryData", None)
    for key, data in entries.items():
        text = data.decode(errors="replace")
        if row.kind == "ConfigMap" and text.encode() == data:
            obj["data"][key] = text
        else:
            field = "data" if row.kind == "Secret" else "binaryData"
            obj.setdefault(field, {})[key] = base64.b64encode(data).decode()
    return KubernetesWrite(
        kind=row.kind,
        namespace=row.namespace,
        name=row.name,
        json=encode_object(obj),
        version=row.version,
    )


async def remove(kind: str, client: Client, params: Params) -> Json:
    name = params.reference("name")
    await (client.remove_secret if kind == "secret" else client.remove_config)(name)
    return {"message": f"Removed {kind} {name}"}


VIEWS: dict[str, View | Stream] = {
    **{f"{kind}s": Stream(partial(files, kind)) for kind in RESOURCES},
    **{f"new_{kind}": View(partial(new_file, kind), ("stacks",)) for kind in RESOURCES},
}
ACTIONS: dict[str, Action] = {
    f"{action.__name__}_{kind}": partial(action, kind)
    for action in (create, update, remove)
    for kind in RESOURCES
}
PLANS: dict[str, Planner] = {
    **{f"update_{kind}": partial(plan_update, kind) for kind in RESOURCES},
    **{f"remove_{kind}": previewed(partial(remove, kind)) for kind in RESOURCES},
}
