"""Parses API requests: resource paths, query parameters, and JSON or protobuf bodies.

A path names a kind and, optionally, a namespace, an object and a subresource:

    /apis/apps/v1/deployments    /api/v1/namespaces/shop/pods/web-0/log

kubectl's built-in commands and client-go send Kubernetes' protobuf encoding.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from starlette.requests import Request

from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.kubernetes.apiserver.status import TooLarge, UnsupportedMediaType
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.machinery.protobuf import decode_protobuf
from swarmpy.kubernetes.machinery.schema import ANY
from swarmpy.kubernetes.update.manifest import to_json
from swarmpy.kubernetes.update.resource import ResourcePath, versions_of
from swarmpy.kubernetes.update.writer import check_object
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.yaml_tree import read_yaml

NAMESPACES = "namespaces"


def parse_resource_path(path: str, kinds: Iterable[ResourceType] = KINDS) -> ResourcePath:
    """Parse a resource path. Raises NotFound."""
    match path.strip("/").split("/"):
        case ["api", version, *rest]:
            pass
        case ["apis", group, group_version, *rest]:
            version = f"{group}/{group_version}"
        case _:
            version, rest = "", []
    namespace = None
    if len(rest) > 2 and rest[0] == NAMESPACES and (version, *rest[2:]) != ("v1", "status"):
        _, namespace, *rest = rest
    plural, name, subresource, *more = [*rest, "", "", ""]
    if (version, plural, subresource) == ("v1", "nodes", "proxy"):
        raise InvalidInput(
            "nodes have no proxy path, because they run no kubelet",
            remedy="use kubectl top, or the metrics in docs/operations/monitoring.md",
        )
    for kind in kinds:
        if kind.plural == plural and version in versions_of(kind) and not any(more):
            if namespace and not kind.has_namespace:
                break
            return ResourcePath(kind, namespace, name, subresource, version)
    raise NotFound("the server could not find the requested resource")


BODY_BYTES_MAX = 8 << 20
"""The maximum size of a request body: a 1 MiB ConfigMap fits even if JSON escapes every byte."""
PROTOBUF = "application/vnd.kubernetes.protobuf"
PATCH_TYPES = {
    "application/strategic-merge-patch+json": "strategic",
    "application/merge-patch+json": "merge",
    "application/json-patch+json": "json",
    "application/apply-patch+yaml": "apply",
}


def reject_cross_origin(headers: Mapping[str, str]) -> None:
    """Reject cross-origin requests, so that a web page cannot act with the local user's access."""
    if headers.get("origin", "").split("://", 1)[-1] not in {"", headers.get("host")}:
        raise PermissionDenied("cross-origin requests are not allowed")


def request_selection(request: Request, resource: ResourcePath) -> Selection:
    query = request.query_params
    return resource.selection(query.get("labelSelector", ""), query.get("fieldSelector", ""))


def query_flag(query: Mapping[str, str], name: str) -> bool:
    """As in Kubernetes, a parameter that is present is true unless it is 0 or false."""
    return query.get(name, "0").lower() not in {"0", "false"}


def query_number(query: Mapping[str, str], name: str, default: float) -> float:
    """Return a numeric query parameter. Raises InvalidInput."""
    try:
        return float(query.get(name) or default)
    except ValueError:
        raise InvalidInput(f"invalid {name} {query[name]!r}: expected a number") from None


def wants_table(request: Request) -> bool:
    return "as=Table" in request.headers.get("accept", "")


def wants_metadata(request: Request) -> bool:
    return "as=PartialObjectMetadata" in request.headers.get("accept", "")


def patch_type(request: Request) -> str:
    """Return the patch type that the Content-Type header selects. Raises InvalidInput."""
    content_type = request.headers.get("content-type", "").partition(";")[0]
    if content_type not in PATCH_TYPES:
        raise UnsupportedMediaType(
            f"unsupported patch type {content_type!r}: expected {', '.join(PATCH_TYPES)}"
        )
    return PATCH_TYPES[content_type]


async def read_bytes(request: Request) -> bytes:
    """Return the body. Raises TooLarge."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > BODY_BYTES_MAX:
            raise TooLarge(f"the request body is larger than {BODY_BYTES_MAX >> 20} MiB")
    return bytes(body)


async def read_body(request: Request) -> str:
    """Return the body as text, converting protobuf to JSON. Raises InvalidInput."""
    body = await read_bytes(request)
    if body and request.headers.get("content-type", "").startswith(PROTOBUF):
        return json.dumps(decode_protobuf(body))
    try:
        return body.decode()
    except UnicodeDecodeError as error:
        raise InvalidInput(f"invalid request body: byte {error.start} is not UTF-8") from None


def parse_json(text: str) -> Any:
    """Parse a JSON body. Raises InvalidInput."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError) as error:
        raise InvalidInput(f"the request body is not valid JSON: {error}") from None


def parse_object(text: str) -> Object:
    """Parse a JSON body that must be a Kubernetes object. Raises InvalidInput."""
    return check_object(parse_json(text))


def parse_apply_patch(text: str) -> Object:
    """Parse the body of a server-side apply, which is JSON or YAML. Raises InvalidInput."""
    if text.lstrip().startswith("{"):
        return parse_object(text)
    return check_object(to_json(read_yaml(text, "request"), ANY, "", Problems()))
