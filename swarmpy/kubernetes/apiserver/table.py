"""Server-side printing: the Table objects from which kubectl gets its columns.

Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#receiving-resources-as-tables
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from starlette.responses import JSONResponse

from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import NAME
from swarmpy.kubernetes.encode.kind import ResourceType


class ListResponse(JSONResponse):
    """A Table or a list, encoded one entry at a time.

    The JSON encoder holds the GIL until it returns, which for a long list would stop Raft.
    """

    def render(self, content: Any) -> bytes:
        key, encode = "rows" if "rows" in content else "items", super().render
        head = encode({name: value for name, value in content.items() if name != key})
        entries = b",".join([encode(entry) for entry in content[key]])
        return b'%s,"%s":[%s]}' % (head.removesuffix(b"}"), key.encode(), entries)


def table(
    kind: ResourceType,
    objects: Iterable[Object],
    now_s: float,
    index: int,
    *,
    include_objects: bool,
) -> dict[str, Any]:
    """Return a Table. Each row has the full object if `include_objects`, otherwise its metadata."""
    return {
        "kind": "Table",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": {"resourceVersion": str(index)},
        "columnDefinitions": [
            {
                "name": column.header,
                "type": "string",
                "format": "name" if column is NAME else "",
                "description": "",
                "priority": int(column.wide),
            }
            for column in kind.columns
        ],
        "rows": [
            {
                "cells": [column.cell(obj, now_s) for column in kind.columns],
                "object": obj if include_objects else partial_metadata(obj),
            }
            for obj in objects
        ],
    }


def partial_metadata(obj: Object) -> Object:
    return {
        "kind": "PartialObjectMetadata",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": obj["metadata"],
    }
