"""Routes Kubernetes API requests to one SwarmPy client, whose permissions they run with.

request ─► resource path ─► reading | watching | writing | pods ─► JSON object or table
"""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import HTTPConnection, Request
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.routing import Route, WebSocketRoute
from starlette.websockets import WebSocket

from swarmpy.client.client import Client
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError
from swarmpy.kubernetes.apiserver import discovery, metrics, pods, reviews
from swarmpy.kubernetes.apiserver.caller_metadata import CallerMetadata
from swarmpy.kubernetes.apiserver.deleting import delete
from swarmpy.kubernetes.apiserver.last_applied import LastApplied
from swarmpy.kubernetes.apiserver.options import (
    DeleteOptions,
    delete_options,
    eviction_options,
    reject_dry_run,
    write_options,
)
from swarmpy.kubernetes.apiserver.reading import Listing, Listings, listings, look
from swarmpy.kubernetes.apiserver.request import (
    Place,
    as_json,
    as_object,
    number,
    patch_type,
    place_of,
    refuse_pages,
    text_of,
    wanted,
    wants_table,
)
from swarmpy.kubernetes.apiserver.scale import scale_of
from swarmpy.kubernetes.apiserver.status import failure, status_of, success
from swarmpy.kubernetes.apiserver.table import table
from swarmpy.kubernetes.apiserver.warning_headers import WarningHeaders
from swarmpy.kubernetes.apiserver.watching import LONGEST_S, Watch
from swarmpy.kubernetes.apiserver.writing import Change, Writer
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.selectors import check_selectors, pick
from swarmpy.kubernetes.ui import files as ui
from swarmpy.kubernetes.update.delete import TABLES, may_be_evicted
from swarmpy.kubernetes.update.patch import PATCHES, merged

METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE")
HERE = ("localhost", "127.0.0.1")
GIVEN_BACK = frozenset(
    {"PersistentVolume", "PersistentVolumeClaim", "Pod", "Service", "ServiceAccount"}
)
"""Kinds for which DELETE returns the object. For other kinds it returns a Status."""
OLD_SCHEMA = "/openapi/v2"
OLD_SCHEMA_TYPE = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"


class Api:
    """The Kubernetes API for one client identity."""

    def __init__(
        self, client: Client, now_s: Callable[[], float], applied: LastApplied | None = None
    ) -> None:
        """`now_s` returns seconds since the Unix epoch."""
        self._client = client
        self._now_s = now_s
        self._listings = Listings()
        self._applied = LastApplied() if applied is None else applied
        self.handlers: dict[tuple[str, str], Callable[[Request, Place], Awaitable[Response]]] = {
            ("GET", ""): self._read,
            ("GET", "status"): self._read,
            ("POST", ""): self._written,
            ("PUT", ""): self._written,
            ("PATCH", ""): self._written,
            ("DELETE", ""): self._removed,
            ("POST", "eviction"): self._evicted,
            ("GET", "scale"): self._read_scale,
            ("PUT", "scale"): self._scaled,
            ("PATCH", "scale"): self._scaled,
            ("GET", "log"): self._said,
        }
        """By HTTP method and subresource. All but GET must honour dry runs; a test checks each."""

    def app(self, hosts: Sequence[str] = HERE) -> Starlette:
        """Return the ASGI app. It only accepts requests whose Host header is in `hosts`."""
        routes = [
            WebSocketRoute("/{path:path}", self._converse),
            Route("/{path:path}", self._answer, methods=METHODS),
        ]
        named = Middleware(TrustedHostMiddleware, allowed_hosts=hosts)
        caller = Middleware(CallerMetadata, client=self._client)
        return Starlette(routes=routes, middleware=[named, Middleware(WarningHeaders), caller])

    async def _answer(self, request: Request) -> Response:
        try:
            refuse_pages(request.headers)
            return await self._above_objects(request) or await self._of_objects(request)
        except SwarmPyError as error:
            return _refusal(error)

    async def _above_objects(self, request: Request) -> Response | None:
        """Serve the UI, discovery, metrics and reviews. Return None for any other path."""
        path = _path(request)
        if path.startswith(ui.ROOT):
            return ui.file_of(path)
        found = discovery.answer(path)
        if found is not None:
            return JSONResponse(found)
        if path == OLD_SCHEMA:
            # An empty schema disables client-side validation in kubectl.
            return Response(media_type=OLD_SCHEMA_TYPE)
        if path.startswith(metrics.PATH):
            return await self._measured(request, metrics.measured_place(path))
        if request.method == "POST" and path.endswith("reviews"):
            review = as_object(await text_of(request))
            return JSONResponse(await reviews.reviewed(self._client, path, review), 201)
        return None

    async def _of_objects(self, request: Request) -> Response:
        place = place_of(_path(request))
        answer = self.handlers.get((request.method, place.part))
        if answer is None:
            raise InvalidInput(
                f"{request.method} is not supported for {place.part or 'this resource'}",
                remedy="exec, attach and port-forward need WebSockets (kubectl 1.31 or later)",
            )
        return await answer(request, place)

    # --- reading

    async def _read(self, request: Request, place: Place) -> Response:
        if place.name:
            return self._shown(request, place, [await self._find(place)], 0)
        if request.query_params.get("watch") in {"1", "true"}:
            return await self._watched(request, place)
        listing = Listing.of(await look(self._client, place, "list"), place)
        self._listings.keep(place, listing)
        selection = wanted(request, place)
        check_selectors(selection.labels, selection.fields, listing.by_uid.values())
        found = selection.filter(place.kind, listing.by_uid.values())
        return self._shown(request, place, found, listing.index)

    async def _find(self, place: Place) -> Object:
        listing = Listing.of(await look(self._client, place, "get"), place)
        objects = place.wanted().filter(place.kind, listing.by_uid.values())
        [found] = pick(place.kind, objects, [place.name])
        return found

    def _shown(
        self, request: Request, place: Place, objects: Sequence[Object], index: int
    ) -> Response:
        if wants_table(request):
            return JSONResponse(self._table(request, place, objects, index))
        if place.name:
            return JSONResponse(self._applied.shown(objects[0]))
        return JSONResponse(
            {
                "kind": f"{place.kind.name}List",
                "apiVersion": place.kind.api_version,
                "metadata": {"resourceVersion": str(index)},
                "items": objects,
            }
        )

    def _table(
        self, request: Request, place: Place, objects: Sequence[Object], index: int
    ) -> Object:
        whole = request.query_params.get("includeObject") == "Object"
        return table(place.kind, objects, self._now_s(), index, whole=whole)

    async def _watched(self, request: Request, place: Place) -> Response:
        asked = request.query_params
        source = listings(self._client, place)
        now = await anext(source)  # Raises PermissionDenied before the response starts.
        since = int(number(asked, "resourceVersion", 0))
        is_told_all = asked.get("sendInitialEvents") == "true"
        known = Listing(0, {}) if is_told_all or not since else self._listings.find(place, since)
        if known is None and since == now.index:
            known = now
        watch = Watch(
            place,
            wanted(request, place),
            known.by_uid if known else None,
            is_told_all=is_told_all,
            timeout_s=number(asked, "timeoutSeconds", LONGEST_S),
        )

        async def lines() -> AsyncIterator[bytes]:
            async with aclosing(watch.events(_again(now, source))) as events:
                async for event in events:
                    if wants_table(request) and event.is_of_object:
                        shown = self._table(request, place, [event.object], now.index)
                    else:
                        shown = event.object
                    yield json.dumps({"type": event.type, "object": shown}).encode() + b"\n"

        return StreamingResponse(lines(), media_type="application/json")

    async def _measured(self, request: Request, place: Place) -> Response:
        picture = await look(self._client, place, "list")
        objects = wanted(request, place).filter(place.kind, place.kind.objects(Swarm(picture)))
        if place.name:
            objects = pick(place.kind, objects, [place.name])
        return JSONResponse(await metrics.uses_of(self._client, place, objects, self._now_s()))

    async def _read_scale(self, _request: Request, place: Place) -> Response:
        return JSONResponse(scale_of(await self._find(place)))

    # --- writing

    async def _written(self, request: Request, place: Place) -> Response:
        text, code = await text_of(request), 200
        options = write_options(request.query_params, text)
        writer = Writer(self._client, place, options)
        if request.method == "POST":
            one, code = await writer.create(text), 201
        elif request.method == "PATCH" and patch_type(request) == "apply":
            one = await writer.apply(text)
        else:
            one = await writer.change(_change(request, text))
        if not options.dry_run:
            self._applied.note(one, writer.asked)
        return _with_warnings(JSONResponse(one, code), writer.warnings)

    async def _scaled(self, request: Request, place: Place) -> Response:
        text = await text_of(request)
        writer = Writer(self._client, place, write_options(request.query_params, text))
        scale = await writer.scale(_change(request, text))
        return _with_warnings(JSONResponse(scale), writer.warnings)

    async def _removed(self, request: Request, place: Place) -> Response:
        options = delete_options(request.query_params, await text_of(request))
        return await self._delete(request, place, options)

    async def _evicted(self, request: Request, place: Place) -> Response:
        if place.kind.name != "Pod":
            raise NotFound(f"a {place.kind.name} has no eviction subresource")
        options = eviction_options(request.query_params, await text_of(request), place.name)
        picture = await look(self._client, place, "get", TABLES)
        if not may_be_evicted(picture, await self._find(place)):
            busy = f"cannot evict {place.name} now: it would violate a disruption budget"
            return JSONResponse(failure(429, "TooManyRequests", busy), 429)
        return await self._delete(request, place, options)

    async def _delete(self, request: Request, place: Place, options: DeleteOptions) -> Response:
        found, warnings = await delete(self._client, place, wanted(request, place), options)
        if not place.name:
            response = self._shown(request, place, found, 0)
        elif place.kind.name in GIVEN_BACK:
            response = JSONResponse(found[0])
        else:
            uid = found[0]["metadata"]["uid"]
            response = JSONResponse(success(place.kind.plural, place.name, uid))
        return _with_warnings(response, warnings)

    # --- pod subresources

    async def _said(self, request: Request, place: Place) -> Response:
        pod = await self._find(place)
        await reviews.require(self._client, place, "get")
        lines = pods.said(self._client, pod, request.query_params, self._now_s())
        return StreamingResponse(lines, media_type="text/plain")

    async def _converse(self, socket: WebSocket) -> None:
        try:
            refuse_pages(socket.headers)
            reject_dry_run(socket.query_params)
            place = place_of(_path(socket))
            serve = await pods.inside(self._client, place, await self._find(place))
        except SwarmPyError as error:
            await socket.send_denial_response(_refusal(error))
            return
        await serve(socket)


def _path(call: HTTPConnection) -> str:
    """Return the request path relative to the app's mount point."""
    return f"/{call.path_params['path']}"


def _change(request: Request, text: str) -> Change:
    """Return the function that a PUT or PATCH applies to the current object."""
    if request.method == "PUT":
        replacement = as_object(text)
        return lambda _: replacement
    # Server-side apply only gets here for a scale, where it is the same as a merge patch.
    patch, body = PATCHES.get(patch_type(request), merged), as_json(text)
    return lambda current: patch(current, body)


def _with_warnings(response: Response, warnings: Iterable[str]) -> Response:
    for warning in dict.fromkeys(warnings):
        response.raw_headers.append((b"warning", f"299 - {json.dumps(warning)}".encode()))
    return response


def _refusal(error: SwarmPyError) -> Response:
    said = status_of(error)
    return JSONResponse(said, said["code"])


async def _again(
    first: Listing, rest: AsyncGenerator[Listing, None]
) -> AsyncGenerator[Listing, None]:
    """Yield `first`, then the rest of the stream."""
    async with aclosing(rest):
        yield first
        async for one in rest:
            yield one
