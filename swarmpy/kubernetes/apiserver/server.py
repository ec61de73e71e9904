"""Routes Kubernetes API requests to one SwarmPy client, whose permissions they run with.

request ─► resource path ─► reading | watching | writing | pods ─► JSON object or table
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import HTTPConnection, Request
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.routing import Route, WebSocketRoute
from starlette.websockets import WebSocket, WebSocketDisconnect

from swarmpy.client.client import Client
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError
from swarmpy.kubernetes.apiserver import discovery, metrics, monitoring, pods, reviews
from swarmpy.kubernetes.apiserver.caller_metadata import CallerMetadata
from swarmpy.kubernetes.apiserver.deleting import delete
from swarmpy.kubernetes.apiserver.options import (
    DeleteOptions,
    delete_options,
    eviction_options,
    reject_dry_run,
    write_options,
)
from swarmpy.kubernetes.apiserver.proxy import NO_UPGRADE, PROXY_PATH, proxy
from swarmpy.kubernetes.apiserver.reading.feeds import Feeds
from swarmpy.kubernetes.apiserver.reading.reader import Reader
from swarmpy.kubernetes.apiserver.request import (
    parse_apply_patch,
    parse_json,
    parse_object,
    parse_resource_path,
    patch_type,
    read_body,
    reject_cross_origin,
    request_selection,
)
from swarmpy.kubernetes.apiserver.status import (
    MethodNotAllowed,
    UnsupportedMediaType,
    failure,
    status_of,
    success,
)
from swarmpy.kubernetes.apiserver.token_request import create_token
from swarmpy.kubernetes.apiserver.updating import patch_errors, put
from swarmpy.kubernetes.apiserver.warning_headers import WarningHeaders, with_warnings
from swarmpy.kubernetes.browse import ui_document
from swarmpy.kubernetes.encode.built_in import as_deleted
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.selectors import find_by_name
from swarmpy.kubernetes.machinery.normalize import format_time
from swarmpy.kubernetes.machinery.openapi import OPENAPI_V2_CONTENT_TYPE
from swarmpy.kubernetes.machinery.patch import PATCHES
from swarmpy.kubernetes.update.delete import TABLES, may_be_evicted
from swarmpy.kubernetes.update.prepare import has_writable_status
from swarmpy.kubernetes.update.resource import ResourcePath, fetch_kinds, fetch_snapshot, find_entry
from swarmpy.kubernetes.update.scale import scale_of
from swarmpy.kubernetes.update.writer import Change, Writer

METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
LOCAL_HOSTS = ("localhost", "127.0.0.1")
RETURNED_ON_DELETE = frozenset(
    {"PersistentVolume", "PersistentVolumeClaim", "Pod", "Service", "ServiceAccount"}
)
"""Kinds for which DELETE returns the object. For other kinds it returns a Status."""
OPENAPI_V2_PATH = "/openapi/v2"


class ApiServer:
    """The Kubernetes API for one client identity."""

    def __init__(
        self, client: Client, now_s: Callable[[], float], feeds: Feeds | None = None
    ) -> None:
        """`now_s` returns seconds since the Unix epoch. Servers may share their `feeds`."""
        self._client = client
        self._now_s = now_s
        self._reader = Reader(client, Feeds() if feeds is None else feeds, now_s)
        self.handlers: dict[
            tuple[str, str], Callable[[Request, ResourcePath], Awaitable[Response]]
        ] = {
            ("GET", ""): self._reader.read,
            ("GET", "status"): self._reader.read,
            ("POST", ""): self._write,
            ("PUT", ""): self._write,
            ("PATCH", ""): self._write,
            ("PUT", "status"): self._write,
            ("PATCH", "status"): self._write,
            ("DELETE", ""): self._handle_delete,
            ("POST", "eviction"): self._evict,
            ("POST", "token"): self._create_token,
            ("GET", "scale"): self._read_scale,
            ("PUT", "scale"): self._write_scale,
            ("PATCH", "scale"): self._write_scale,
            ("GET", "log"): self._read_log,
        }
        """By HTTP method and subresource. All but GET must honour dry runs; a test checks each."""

    def app(self, hosts: Sequence[str] = LOCAL_HOSTS) -> Starlette:
        """Return the ASGI app. It only accepts requests whose Host header is in `hosts`."""
        routes = [
            WebSocketRoute("/{path:path}", self._handle_websocket),
            Route("/{path:path}", self._handle, methods=METHODS),
        ]
        trusted_hosts = Middleware(TrustedHostMiddleware, allowed_hosts=hosts)
        caller = Middleware(CallerMetadata, client=self._client)
        return Starlette(
            routes=routes, middleware=[trusted_hosts, Middleware(WarningHeaders), caller]
        )

    async def _handle(self, request: Request) -> Response:
        try:
            reject_cross_origin(request.headers)
            if target := PROXY_PATH.match(_path(request)):
                return await proxy(self._client, request, target)
            is_custom = discovery.lists_custom_kinds(_path(request))
            kinds = await fetch_kinds(self._client) if is_custom else KINDS
            response = await self._handle_non_resource(request, kinds)
            return response or await self._handle_resource(request, kinds)
        except SwarmPyError as error:
            return _error_response(error)

    async def _handle_non_resource(
        self, request: Request, kinds: Sequence[ResourceType]
    ) -> Response | None:
        """Serve the UI, discovery, metrics and reviews. Return None for any other path."""
        path = _path(request)
        if path.startswith("/ui/"):
            return JSONResponse(ui_document(path))
        found = discovery.discovery_document(path, kinds)
        if found is not None:
            return JSONResponse(found)
        if path == OPENAPI_V2_PATH:
            is_binary = "protobuf" in request.headers.get("accept", "").partition(",")[0]
            document = await asyncio.to_thread(discovery.openapi_v2, kinds, is_binary=is_binary)
            media_type = OPENAPI_V2_CONTENT_TYPE if is_binary else JSONResponse.media_type
            return Response(document, media_type=media_type)
        if path.startswith(metrics.PATH):
            return await self._read_metrics(request, metrics.parse_metrics_path(path))
        if request.method == "POST" and path.endswith("reviews") and kinds is KINDS:
            review = parse_object(await read_body(request))
            return JSONResponse(await reviews.create_review(self._client, path, review), 201)
        return await monitoring.respond(self._client, request, path)

    async def _handle_resource(self, request: Request, kinds: Sequence[ResourceType]) -> Response:
        resource = parse_resource_path(_path(request), kinds)
        handler = self.handlers.get((request.method, resource.subresource))
        if (
            resource.subresource == "status"
            and request.method != "GET"
            and not has_writable_status(resource.kind, resource.api_version)
        ):
            raise MethodNotAllowed(
                f"a {resource.kind.name} has no status subresource that can be written"
            )
        if resource.subresource == "ephemeralcontainers":
            raise InvalidInput(
                "ephemeral containers are not supported",
                remedy="use kubectl exec, or kubectl debug --copy-to=NAME",
            )
        if resource.subresource in {"attach", "exec", "portforward"}:
            raise MethodNotAllowed(
                f"{resource.subresource} is served only over WebSockets, and not over SPDY",
                remedy="use kubectl 1.31 or later, or a client library's WebSocket transport",
            )
        if handler is None:
            raise MethodNotAllowed(
                f"{request.method} is not supported for {resource.subresource or 'this resource'}"
            )
        try:
            return await handler(request, resource)
        except SwarmPyError as error:
            return _error_response(error, resource)

    # --- reading

    async def _find(self, resource: ResourcePath) -> Object:
        return await self._reader.find(resource)

    async def _find_pod(self, resource: ResourcePath) -> Object:
        """Return the view of a pod, whose uid is the ID of its task."""
        if resource.kind.name != "Pod":
            raise NotFound(f"a {resource.kind.name} has no {resource.subresource} subresource")
        entry = find_entry(await fetch_snapshot(self._client, resource, "get"), resource)
        if entry.view is None:
            reason = entry.object["status"].get("message", "it has not been created yet")
            raise InvalidInput(f"pod {resource.name} is waiting to start: {reason}")
        return entry.view

    async def _read_metrics(self, request: Request, resource: ResourcePath) -> Response:
        cache = await fetch_snapshot(self._client, resource, "list")
        objects = request_selection(request, resource).filter(
            resource.kind, resource.kind.views(ClusterView(cache))
        )
        if resource.name:
            objects = find_by_name(resource.kind, objects, [resource.name])
        return JSONResponse(
            await metrics.collect_metrics(self._client, resource, objects, self._now_s())
        )

    async def _read_scale(self, _request: Request, resource: ResourcePath) -> Response:
        return JSONResponse(scale_of(resource.kind, await self._find(resource)))

    # --- writing

    async def _write(self, request: Request, resource: ResourcePath) -> Response:
        text = await read_body(request)
        writer = self._writer(request, resource, text)
        if bool(resource.name) == (request.method == "POST"):
            raise MethodNotAllowed(f"{request.method} is not supported for this path")
        if request.method == "POST":
            obj = await writer.create(parse_object(text))
        elif request.method == "PATCH" and patch_type(request) == "apply":
            obj = await writer.apply(parse_apply_patch(text))
        elif request.method == "PUT":
            obj = await put(writer, resource, parse_object(text))
        else:
            with patch_errors():
                obj = await writer.change(_update_function(request, resource, text))
        obj = self._reader.with_listed_version(resource, obj)
        return with_warnings(JSONResponse(obj, 201 if writer.created else 200), writer.warnings)

    def _writer(self, request: Request, resource: ResourcePath, text: str) -> Writer:
        is_apply = request.method == "PATCH" and patch_type(request) == "apply"
        user_agent = request.headers.get("user-agent", "")
        options = write_options(request.query_params, text, user_agent, is_apply=is_apply)
        return Writer(self._client, resource, options, self._now_s())

    async def _write_scale(self, request: Request, resource: ResourcePath) -> Response:
        text = await read_body(request)
        writer = self._writer(request, resource, text)
        scale = await writer.scale(_update_function(request, resource, text))
        return with_warnings(JSONResponse(scale), writer.warnings)

    async def _create_token(self, request: Request, resource: ResourcePath) -> Response:
        text = await read_body(request)
        dry_run = write_options(request.query_params, text).dry_run
        issued = await create_token(self._client, resource, parse_object(text), dry_run=dry_run)
        return JSONResponse(issued, 201)

    async def _handle_delete(self, request: Request, resource: ResourcePath) -> Response:
        options = delete_options(request.query_params, await read_body(request))
        return await self._delete(request, resource, options)

    async def _evict(self, request: Request, resource: ResourcePath) -> Response:
        if resource.kind.name != "Pod":
            raise NotFound(f"a {resource.kind.name} has no eviction subresource")
        options = eviction_options(request.query_params, await read_body(request), resource.name)
        cache = await fetch_snapshot(self._client, resource, "get", TABLES)
        view = find_entry(cache, resource).view
        if view is not None and not may_be_evicted(cache, view):
            message = f"cannot evict {resource.name} now: it would violate a disruption budget"
            return JSONResponse(failure(429, "TooManyRequests", message), 429)
        return await self._delete(request, resource, options)

    async def _delete(
        self, request: Request, resource: ResourcePath, options: DeleteOptions
    ) -> Response:
        found, warnings = await delete(
            self._client, resource, request_selection(request, resource), options
        )
        found = [*map(as_deleted, found)]
        if not resource.name:
            newest = max((int(obj["metadata"]["resourceVersion"]) for obj in found), default=0)
            form = self._reader.form(request, resource)
            response = await form.many(found, {"resourceVersion": str(newest)})
        elif found[0]["metadata"].get("finalizers"):
            obj = await self._terminating(resource, found[0])
            response = await self._reader.form(request, resource).one(obj)
        elif resource.kind.name in RETURNED_ON_DELETE:
            response = JSONResponse(found[0])
        else:
            uid = found[0]["metadata"]["uid"]
            response = JSONResponse(success(resource, uid))
        return with_warnings(response, warnings)

    async def _terminating(self, resource: ResourcePath, before: Object) -> Object:
        """Return an object whose deletion waits for finalizers, or would do so in a dry run."""
        obj = before
        with suppress(NotFound):
            obj = await self._find(resource)
        if "deletionTimestamp" in obj["metadata"]:
            return obj
        now = format_time(datetime.fromtimestamp(self._now_s(), UTC))
        marks: Object = {"deletionTimestamp": now, "deletionGracePeriodSeconds": 0}
        if resource.kind.custom_versions:
            marks["generation"] = obj["metadata"]["generation"] + 1
        return obj | {"metadata": obj["metadata"] | marks}

    # --- pod subresources

    async def _read_log(self, request: Request, resource: ResourcePath) -> Response:
        pod = await self._find_pod(resource)
        await reviews.require(self._client, resource, "get")
        lines = await pods.stream_logs(self._client, pod, request.query_params, self._now_s())
        return StreamingResponse(lines, media_type="text/plain")

    async def _handle_websocket(self, socket: WebSocket) -> None:
        if PROXY_PATH.match(_path(socket)):
            await socket.send_denial_response(_error_response(MethodNotAllowed(NO_UPGRADE)))
            return
        try:
            reject_cross_origin(socket.headers)
            reject_dry_run(socket.query_params)
            resource = parse_resource_path(_path(socket))
            serve = await pods.websocket_handler(
                self._client, resource, await self._find_pod(resource)
            )
        except SwarmPyError as error:
            await socket.send_denial_response(_error_response(error))
            return
        with suppress(WebSocketDisconnect):
            await serve(socket)


def _path(connection: HTTPConnection) -> str:
    """Return the request path relative to the app's mount point."""
    return f"/{connection.path_params['path']}"


def _update_function(request: Request, resource: ResourcePath, text: str) -> Change:
    """Return the function that a PUT or PATCH applies to the current object."""
    if request.method == "PUT":
        replacement = parse_object(text)
        return lambda _: replacement
    name = patch_type(request)
    if name == "strategic" and resource.kind.custom_versions:
        raise UnsupportedMediaType(
            "a strategic merge patch is not supported for custom resources",
            remedy="use --type=merge or --type=json",
        )
    # Server-side apply only gets here for a scale, where it is the same as a merge patch.
    patch = PATCHES.get(name, PATCHES["merge"])
    body = parse_apply_patch(text) if name == "apply" else parse_json(text)
    return lambda current: patch(current, body)


def _error_response(error: SwarmPyError, resource: ResourcePath | None = None) -> Response:
    status = status_of(error, resource)
    return JSONResponse(status, status["code"])
