"""Parses the target of a request, and decides whether it belongs to the swarm. Performs no I/O.

The engine receives a path that is encoded again from the parsed one, so it cannot read a request
differently from this module.
"""

import re
from dataclasses import dataclass
from urllib.parse import quote, unquote

from swarmpy.dockerapi.errors import DockerError

type Version = tuple[int, int]

MIN_VERSION: Version = (1, 24)
MAX_VERSION: Version = (1, 52)
SWARM_PREFIXES = frozenset({"swarm", "nodes", "services", "tasks", "secrets", "configs"})

_ABSOLUTE_FORM = re.compile(r"[a-zA-Z][a-zA-Z0-9+.-]*:(//[^/]*)?")
_VERSION_PREFIX = re.compile(r"v[0-9.]+")
_VERSION = re.compile(r"([0-9]{1,4})\.([0-9]{1,4})(\.0)*")


@dataclass(frozen=True, slots=True)
class Target:
    version: Version
    path: str
    """Decoded, without the version, and without empty, "." and ".." segments."""

    @property
    def is_swarm(self) -> bool:
        return self.path.split("/")[1].lower() in SWARM_PREFIXES


def parse_target(raw_path: str) -> Target:
    """Parse a request target without its query. Raises DockerError."""
    if absolute := _ABSOLUTE_FORM.match(raw_path):
        raw_path = raw_path[absolute.end() :] or "/"
    if not raw_path.startswith("/"):
        raise DockerError(400, "invalid request target: expected a path that starts with /")
    segments: list[str] = []
    for segment in unquote(raw_path).split("/"):
        if segment == "..":
            del segments[-1:]
        elif segment not in {"", "."}:
            segments.append(segment)
    version = MAX_VERSION
    if segments and _VERSION_PREFIX.fullmatch(segments[0]):
        version = _supported_version(segments.pop(0)[1:])
    if segments and _VERSION_PREFIX.fullmatch(segments[0]):
        raise DockerError(404, "page not found")
    return Target(version, "/" + "/".join(segments))


def _supported_version(text: str) -> Version:
    version = parse_version(text)
    if version is None:
        raise DockerError(400, f"invalid API version {text!r}: expected a version such as 1.44")
    if version > MAX_VERSION:
        raise DockerError(
            400,
            f"client version {text} is too new. "
            f"Maximum supported API version is {format_version(MAX_VERSION)}",
        )
    if version < MIN_VERSION:
        raise DockerError(
            400,
            f"client version {text} is too old. Minimum supported API version is "
            f"{format_version(MIN_VERSION)}, please upgrade your client to a newer version",
        )
    return version


def parse_version(text: str) -> Version | None:
    match = _VERSION.fullmatch(text)
    return None if match is None else (int(match[1]), int(match[2]))


def format_version(version: Version) -> str:
    return f"{version[0]}.{version[1]}"


def engine_target(version: Version, path: str, query: str = "") -> str:
    """Return the request target for the engine. `path` may contain names from a request body.

    Raises:
        DockerError: the engine would resolve the path to another route.
    """
    if ".." in path.split("/"):
        raise DockerError(400, "invalid name: it must not contain a '..' segment")
    target = f"/v{format_version(version)}{quote(path, safe='/:@')}"
    return f"{target}?{query}" if query else target
