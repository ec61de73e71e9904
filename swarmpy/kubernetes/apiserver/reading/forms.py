"""The forms in which objects are returned: whole, only their metadata, or as a Table for kubectl.

Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#alternate-representations-of-resources
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import islice

from starlette.requests import Request
from starlette.responses import Response

from swarmpy.client.client import Client
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.reading.history import compact
from swarmpy.kubernetes.apiserver.request import wants_metadata, wants_table
from swarmpy.kubernetes.apiserver.warning_headers import with_warnings
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import NAME
from swarmpy.kubernetes.encode.config import write_only_warnings
from swarmpy.kubernetes.update.conversion import convert
from swarmpy.kubernetes.update.resource import ResourcePath

WARNINGS_MAX = 10
META_VERSION = "meta.k8s.io/v1"
PARTIAL = "PartialObjectMetadata"


class Form:
    """Encodes objects in the version and form that one request asks for."""

    def __init__(
        self, client: Client, request: Request, resource: ResourcePath, now_s: Callable[[], float]
    ) -> None:
        """Raises InvalidInput."""
        self._client = client
        self._resource = resource
        self._now_s = now_s
        self._is_table = wants_table(request)
        self._is_partial = wants_metadata(request)
        self._included = request.query_params.get("includeObject") or "Metadata"
        self._has_sent_columns = False
        if self._is_table and self._included not in {"None", "Metadata", "Object"}:
            raise InvalidInput(
                f"invalid includeObject {self._included!r}: expected None, Metadata or Object"
            )

    async def one(self, obj: Object) -> Response:
        [payload] = await self.events([obj])
        return _response(compact(payload), [obj])

    async def many(self, objects: Sequence[Object], metadata: Object) -> Response:
        if self._is_table:
            head, key, entries = self._table(metadata), b"rows", await self._rows(objects)
        else:
            head, key = self._typed(metadata, "List"), b"items"
            entries = await self._items(objects, is_partial=self._is_partial)
        # The encoder holds the GIL until it returns, which for a whole list would stop Raft.
        encoded = b",".join([compact(entry) for entry in entries])
        return _response(b'%s,"%s":[%s]}' % (compact(head)[:-1], key, encoded), objects)

    async def events(self, objects: Sequence[Object]) -> Sequence[Object]:
        """Return what a watch sends for each object. Only its first Table has the columns."""
        if not self._is_table:
            return await self._items(objects, is_partial=self._is_partial)
        return [
            self._table({"resourceVersion": obj["metadata"]["resourceVersion"]}) | {"rows": [row]}
            for obj, row in zip(objects, await self._rows(objects), strict=True)
        ]

    def bookmark(self, metadata: Object) -> Object:
        return self._table(metadata) | {"rows": []} if self._is_table else self._typed(metadata)

    async def _items(self, objects: Sequence[Object], *, is_partial: bool) -> Sequence[Object]:
        if is_partial:
            return [
                {"kind": PARTIAL, "apiVersion": META_VERSION, "metadata": obj["metadata"]}
                for obj in objects
            ]
        return await convert(self._client, self._resource, objects)

    def _typed(self, metadata: Object, suffix: str = "") -> Object:
        kind, version = self._resource.kind.name, self._resource.api_version
        if self._is_partial:
            kind, version = PARTIAL, META_VERSION
        return {"kind": kind + suffix, "apiVersion": version, "metadata": metadata}

    def _table(self, metadata: Object) -> Object:
        columns = () if self._has_sent_columns else self._resource.kind.columns
        self._has_sent_columns = True
        definitions = [
            {
                "name": column.header,
                "type": "string",
                "format": "name" if column is NAME else "",
                "description": "",
                "priority": int(column.wide),
            }
            for column in columns
        ]
        head = {"kind": "Table", "apiVersion": META_VERSION, "metadata": metadata}
        return head | {"columnDefinitions": definitions or None}

    async def _rows(self, objects: Sequence[Object]) -> Sequence[Object]:
        cells, now_s = [column.cell for column in self._resource.kind.columns], self._now_s()
        items = await self._items(objects, is_partial=self._included != "Object")
        if self._resource.kind.has_conversion_webhook:  # the columns are the storage version's
            objects = await convert(
                self._client, replace(self._resource, requested_version=""), objects
            )
        return [
            {
                "cells": [cell(obj, now_s) for cell in cells],
                "object": None if self._included == "None" else item,
            }
            for obj, item in zip(objects, items, strict=True)
        ]


def _response(body: bytes, objects: Sequence[Object]) -> Response:
    warnings = islice(write_only_warnings(objects), WARNINGS_MAX)
    return with_warnings(Response(body, media_type="application/json"), warnings)
