"""The `proxy` subresource of pods and Services. The caller's credentials never reach the pod."""

import re
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from urllib.parse import unquote, urljoin, urlsplit

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response, StreamingResponse

from swarmpy.client.client import Client
from swarmpy.errors import Unavailable
from swarmpy.kubernetes.apiserver.request import read_bytes
from swarmpy.kubernetes.apiserver.status import MethodNotAllowed
from swarmpy.pb.control_pb2 import ProxyHeader, ProxyRequest

PROXY_PATH = re.compile(
    r"/api/v1/namespaces/(?P<namespace>[\w.-]+)/(?P<kind>pods|services)/"
    r"(?:(?P<scheme>https?):(?=[^/]*:))?(?P<name>[\w.-]+)(?::(?P<port>[\w-]*))?/proxy(?=/|\Z)",
    re.ASCII,
)
NO_UPGRADE = "the proxy paths carry no WebSockets or other upgrades; use kubectl port-forward"
_CREDENTIALS = (
    b"authorization", b"proxy-", b"cookie", b"referer", b"impersonate-", b"x-remote-",
    b"sec-websocket-",
)  # fmt: skip
"""Prefixes of header names. A browser also sends the cookies of other ports of the same host."""
_NOT_RETURNED = (b"set-cookie", b"clear-site-data", b"access-control-", b"alt-svc", b"date")
_SANDBOX = (b"content-security-policy", b"sandbox allow-scripts allow-downloads")
"""A pod's page has the API's origin, so its scripts could otherwise act as the caller."""


async def proxy(client: Client, request: Request, target: re.Match[str]) -> Response:
    """Return the pod's response. `target` is the match of `PROXY_PATH`."""
    if request.scope.get("root_path"):  # A pod's page could read the secret in its URL.
        raise MethodNotAllowed("swarmpy ui has no proxy paths", remedy="use kubectl proxy")
    if "upgrade" in request.headers:
        raise MethodNotAllowed(NO_UPGRADE)
    prefix, query = target[0], request.scope["query_string"]
    query = query and b"?" + query
    if target.string == prefix and request.method in {"GET", "HEAD"}:
        return RedirectResponse(f"{prefix}/{query.decode('latin-1')}", 301)
    path = b"/".join(request.scope["raw_path"].split(b"/")[prefix.count("/") + 1 :])
    responses = client.proxy(
        ProxyRequest(
            namespace=target["namespace"],
            is_service=target["kind"] == "services",
            name=target["name"],
            port=target["port"],
            tls=target["scheme"] == "https",
            method=request.method,
            path=path + query,
            headers=[
                ProxyHeader(name=name, value=value)
                for name, value in request.headers.raw
                if not name.startswith(_CREDENTIALS)
            ],
            body=await read_bytes(request),
        )
    )
    head = await anext(responses)

    async def body() -> AsyncIterator[bytes]:
        async with aclosing(responses):
            async for one in responses:
                yield one.data

    response = StreamingResponse(body(), head.status)
    response.raw_headers.append(_SANDBOX)
    for header in (one for one in head.headers if not one.name.startswith(_NOT_RETURNED)):
        if header.name != b"location":
            response.raw_headers.append((header.name, header.value))
        elif location := path_on_host(target["name"], path, header.value):
            response.headers["location"] = prefix + location
        elif 300 <= head.status < 400:  # kubectl would send its token there.
            await responses.aclose()
            raise Unavailable(
                f"{target['name']} redirects to an address outside its proxy path",
                remedy="use kubectl port-forward",
            )
    return response


def path_on_host(host: str, requested: bytes, location: bytes) -> str:
    """Return the path and query that a Location header refers to, or "" if it leaves the host."""
    with suppress(ValueError):
        url = urlsplit(urljoin(f"http://{host}/{requested.decode()}", location.decode("latin-1")))
        if url.hostname == host.lower() and ".." not in re.split(r"[/\\]", unquote(url.path)):
            return url._replace(scheme="", netloc="", path=url.path or "/").geturl()
    return ""
