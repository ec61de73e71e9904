"""Serves the UI's static files. The page loads nothing from other origins."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from starlette.responses import JSONResponse, Response

from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.kinds import KINDS, find_kind

ROOT = "/ui/"
FILES = {
    "": ("page.html", "text/html"),
    "page.css": ("page.css", "text/css"),
    "page.js": ("page.js", "text/javascript"),
}
"""Path below `ROOT` -> file name and media type."""
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; connect-src 'self'; script-src 'self'; "
    "style-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "Cache-Control": "no-cache",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
LISTED_FIRST = ("pods", "deployments", "services", "jobs", "cronjobs", "nodes", "events")
"""The most used resources, listed first. The rest follow in kubectl's order."""


def serve_file(path: str) -> Response:
    """Return the response for a path that starts with `ROOT`. Raises NotFound."""
    name = path.removeprefix(ROOT)
    if name == "kinds":
        return JSONResponse(_kinds())
    if name not in FILES:
        raise NotFound("page not found")
    file, media_type = FILES[name]
    return Response(_read(file), media_type=media_type, headers=HEADERS)


@cache
def _read(name: str) -> bytes:
    return Path(__file__).with_name(name).read_bytes()


def _kinds() -> list[dict[str, object]]:
    """Return the resource types and their API paths."""
    first = [find_kind(name) for name in LISTED_FIRST]
    return [
        {
            "plural": kind.plural,
            "title": _plural(kind.name),
            "root": f"{'apis' if kind.group else 'api'}/{kind.api_version}",
            "namespaced": kind.has_namespace,
        }
        for kind in (*first, *(other for other in KINDS if other not in first))
    ]


def _plural(name: str) -> str:
    """Return "NetworkPolicies" for NetworkPolicy."""
    if name.endswith("y"):
        return f"{name[:-1]}ies"
    return f"{name}es" if name.endswith("s") else f"{name}s"
