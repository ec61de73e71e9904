"""The paths of the API: which kind, in which namespace, which object, and what of it.

/apis/apps/v1/deployments    /api/v1/namespaces/shop/pods/web-0/log
"""

from __future__ import annotations

from dataclasses import dataclass

from swarmpy.errors import NotFound
from swarmpy.kubernetes.decode.kinds import KINDS as WRITTEN_KINDS
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.wanted import Wanted
from swarmpy.pb.access_pb2 import AccessQuestion

NAMESPACES = "namespaces"


@dataclass(frozen=True, slots=True)
class Place:
    kind: Kind
    namespace: str | None = None
    """None is all of them, and that of what has none."""
    name: str = ""
    """Without one it is about all objects of the kind."""
    part: str = ""
    """ "log", "scale" and the like."""

    def wanted(self, labels: str = "", fields: str = "") -> Wanted:
        return Wanted(self.namespace, labels, fields)

    def question(self, verb: str) -> AccessQuestion:
        """Return what whoever comes here must be allowed to."""
        return AccessQuestion(
            verb=verb, resource=self.kind.plural, namespace=self.namespace or "", name=self.name
        )


def versions_of(kind: Kind) -> tuple[str, ...]:
    """Return each `apiVersion` under which a kind is found, the present one first."""
    written = WRITTEN_KINDS.get(kind.name)
    return written.versions if written else (kind.api_version,)


def place_of(path: str) -> Place:
    """Return what a path is about. Raises NotFound."""
    match path.strip("/").split("/"):
        case ["api", version, *rest]:
            pass
        case ["apis", group, number, *rest]:
            version = f"{group}/{number}"
        case _:
            version, rest = "", []
    namespace = None
    if len(rest) > 2 and rest[0] == NAMESPACES:
        _, namespace, *rest = rest
    plural, name, part, *more = [*rest, "", "", ""]
    for kind in KINDS:
        if kind.plural == plural and version in versions_of(kind) and not any(more):
            return Place(kind, namespace, name, part)
    raise NotFound("the server could not find the requested resource")
