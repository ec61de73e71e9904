"""Serves get, list and watch requests."""

from bisect import bisect_right
from collections.abc import Callable, Iterable
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from swarmpy.client.client import Client
from swarmpy.errors import TimedOut, Unavailable
from swarmpy.kubernetes.apiserver import reviews
from swarmpy.kubernetes.apiserver.reading.feeds import Feeds, watch_index
from swarmpy.kubernetes.apiserver.reading.forms import Form
from swarmpy.kubernetes.apiserver.reading.history import (
    History,
    differs_only_in_version,
    end_of_commit,
    list_order,
    version_of,
    with_version,
)
from swarmpy.kubernetes.apiserver.reading.list_options import (
    ListOptions,
    WatchOptions,
    continue_token,
    list_options,
    watch_options,
)
from swarmpy.kubernetes.apiserver.reading.watching import Access, Start, WatchResponse
from swarmpy.kubernetes.apiserver.request import query_flag, request_selection
from swarmpy.kubernetes.apiserver.status import failure, status_of
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.selectors import Selection, check_selectors, find_by_name
from swarmpy.kubernetes.encode.stored import has_computed_status
from swarmpy.kubernetes.machinery.errors import Expired
from swarmpy.kubernetes.update.resource import ResourcePath, fetch_snapshot, find_entry
from swarmpy.pb.access_pb2 import AccessQuestion

READ_WAIT_S = 5.0
"""If a history does not catch up with the leader in this time, a get or list reads a snapshot."""
WATCH_WAIT_S = 30.0

TABLES_WITH_VALUES = frozenset({"configs", "routes", "services", "volumes"})
"""A kind that is made of one of these can show what manager/auth/hidden_values.py masks."""


class Reader:
    """Reads for one caller. Every response includes all writes that preceded the request."""

    def __init__(self, client: Client, feeds: Feeds, now_s: Callable[[], float]) -> None:
        self._client = client
        self._feeds = feeds
        self._now_s = now_s

    async def read(self, request: Request, resource: ResourcePath) -> Response:
        form = self.form(request, resource)
        if resource.name:
            return await form.one(await self.find(resource))
        resource = await self._for_caller(resource)
        selection = request_selection(request, resource)
        if query_flag(request.query_params, "watch"):
            return await self._watch(resource, selection, watch_options(request.query_params), form)
        return await self._list(resource, selection, list_options(request.query_params), form)

    def form(self, request: Request, resource: ResourcePath) -> Form:
        return Form(self._client, request, resource, self._now_s)

    async def find(self, resource: ResourcePath) -> Object:
        """Return the object that a path names, which must not be modified. Raises NotFound."""
        kind, name = resource.kind, resource.name
        resource = await self._for_caller(resource)
        if not self._feeds.is_shared(resource):
            # The caller may lack the permission to read the other objects, so no feed is started.
            entry = find_entry(await fetch_snapshot(self._client, resource, "get"), resource)
            return self.with_listed_version(resource, entry.object)
        history, _ = await self._current(resource, "get")
        named = [obj for obj in history.objects if obj["metadata"]["name"] == name]
        in_namespace = resource.selection().predicate(kind)
        found = [*filter(in_namespace, named)] or [*filter(in_namespace, history.objects)]
        return find_by_name(kind, found, [name])[0]

    def with_listed_version(self, resource: ResourcePath, obj: Object) -> Object:
        """Give an object that was read from a snapshot the version that lists show for it."""
        uid = obj["metadata"].get("uid", "")
        for scope in (resource, replace(resource, namespace=None)):
            feed = self._feeds.find(self._client, scope)
            listed = feed.history.find(uid) if feed else None
            if listed and "resourceVersion" in obj["metadata"]:
                is_same = version_of(listed) > version_of(obj) and differs_only_in_version(
                    listed, obj
                )
                return with_version(obj, version_of(listed)) if is_same else obj
        return obj

    async def _for_caller(self, resource: ResourcePath) -> ResourcePath:
        """Keep a caller who may not read secrets from the shared history, which has no masks."""
        question = self._needed_for_values(resource)
        if question is None or (await self._client.check_access(question)).allowed:
            return resource
        return replace(resource, has_hidden_values=True)

    def _needed_for_values(self, resource: ResourcePath) -> AccessQuestion | None:
        """Return the further permission that reading a resource's shared history needs."""
        if not self._feeds.is_shared(resource) or TABLES_WITH_VALUES.isdisjoint(
            resource.kind.tables
        ):
            return None
        return AccessQuestion(verb="get", resource="secrets", namespace=resource.namespace or "")

    async def _require_watch(self, resource: ResourcePath) -> None:
        await reviews.require(self._client, resource, "watch")
        if question := self._needed_for_values(resource):
            await self._client.check_access(question, enforce=True)

    async def _current(self, resource: ResourcePath, verb: str) -> tuple[History, bool]:
        """Authorize a read. Return the current objects, and whether their history is kept."""
        async with aclosing(watch_index(self._client, resource, verb)) as stream:
            state = await anext(stream)
        feed = self._feeds.open(self._client, resource, verb)
        with suppress(TimedOut, Unavailable):
            return await feed.catch_up(state, READ_WAIT_S), True
        async with aclosing(watch_index(self._client, resource, verb, with_rows=True)) as stream:
            state = await anext(stream)
        history = History(resource.kind, resource.namespace)
        history.apply(state, 0)
        return history, False

    async def _list(
        self, resource: ResourcePath, selection: Selection, options: ListOptions, form: Form
    ) -> Response:
        history, is_kept = await self._current(resource, "list")
        if not is_kept:
            options = replace(options, limit=0)  # no next page could be served
        if options.version > history.version:
            return _too_large(options.version, history.version)
        version = options.version if options.is_exact else history.version
        try:
            objects = history.objects_at(version)
        except Expired as error:
            status = status_of(error)
            if options.after is not None:  # the client may go on without a consistent snapshot
                status["metadata"] = {"continue": continue_token(0, options.after)}
            return JSONResponse(status, status["code"])
        if options.after is None:
            _check_selectors(resource, selection, objects)
        else:
            objects = objects[bisect_right(objects, options.after, key=list_order) :]
        found = [*filter(selection.predicate(resource.kind), objects)]
        metadata: Object = {"resourceVersion": str(version)}
        if 0 < options.limit < len(found):
            metadata["continue"] = continue_token(version, list_order(found[options.limit - 1]))
            if not (selection.labels or selection.fields):
                metadata["remainingItemCount"] = len(found) - options.limit
            del found[options.limit :]
        return await form.many(found, metadata)

    async def _watch(
        self, resource: ResourcePath, selection: Selection, options: WatchOptions, form: Form
    ) -> Response:
        running = self._feeds.find(self._client, resource)
        checks = running.access_checks if running else -1
        stream = watch_index(self._client, resource, "watch")
        try:
            leader = await anext(stream)
            feed = self._feeds.open(self._client, resource, "watch")
            history = await feed.catch_up(leader, WATCH_WAIT_S)
            _check_selectors(resource, selection, history.objects)
            matches = selection.predicate(resource.kind)
            start = _start(resource, selection, options, history)
        except BaseException:
            await stream.aclose()
            raise
        require = partial(self._require_watch, resource)
        access = Access(
            stream, end_of_commit(leader.index), require, checks if feed is running else -1
        )
        return WatchResponse(feed, start, matches, form, options, access)


def _start(
    resource: ResourcePath, selection: Selection, options: WatchOptions, history: History
) -> Start:
    """Return where a watch starts. A version that cannot be served ends it with 410."""
    matches = selection.predicate(resource.kind)
    if options.sends_initial_events and options.version <= history.version:
        return Start(history.version, [*filter(matches, history.objects_at(history.version))])
    if not options.version:
        return Start(history.version)
    if options.version < history.oldest_version and selection.is_by_name:
        # If one object is watched from its own version, it has not been written since.
        known = [*filter(matches, history.objects_at(history.oldest_version))]
        if [*map(version_of, known)] == [options.version]:
            if _is_as_written(resource):
                return Start(history.oldest_version)
            refreshed = with_version(known[0], history.oldest_version)
            return Start(history.oldest_version, [refreshed], "MODIFIED")
    return Start(options.version)


def _is_as_written(resource: ResourcePath) -> bool:
    """Return whether objects have no computed part, which can change without a new version."""
    kind = resource.kind
    return bool(kind.custom_versions) or (
        kind.is_stored
        and not (kind.status or has_computed_status(kind.name) or "tasks" in kind.tables)
    )


def _check_selectors(
    resource: ResourcePath, selection: Selection, objects: Iterable[Object]
) -> None:
    """Only the caller's namespace decides whether a field is known. Raises InvalidInput."""
    in_namespace = resource.selection().predicate(resource.kind)
    visible = [*filter(in_namespace, objects)] if selection.fields else []
    check_selectors(selection.labels, selection.fields, visible, resource.kind)


def _too_large(version: int, current: int) -> Response:
    message = f"Too large resource version: {version}, current: {current}"
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    details = {"causes": [cause], "retryAfterSeconds": 1}
    return JSONResponse(failure(504, "Timeout", message) | {"details": details}, 504)
