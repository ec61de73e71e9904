"""Who may use an Ingress: the lines of htpasswd in a Secret, under `auth`."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.tree import Place
from swarmpy.pb.http_pb2 import BasicAuth, HttpFilter
from swarmpy.pb.specs_pb2 import StackSpec

KEY = "auth"


@dataclass(frozen=True, slots=True)
class Lock:
    """Routes that ask for passwords, which a Secret of the same manifests holds."""

    routes: frozenset[str]
    secret: str
    realm: str
    place: Place


def hand_out_passwords(stacks: Collection[StackSpec], locks: Iterable[Lock]) -> None:
    """Give each route that asks for passwords those of its Secret.

    Raises:
        InvalidManifest: the Secret is not among the stacks', or is another kind of one.
    """
    secrets = {one.name: one for stack in stacks for one in stack.secrets}
    routes = {route.name: route for stack in stacks for route in stack.routes}
    for lock in locks:
        secret = secrets.get(lock.secret)
        users = secret.entries.get(KEY, b"").decode(errors="replace").split() if secret else []
        if not users:
            name = lock.secret.partition("_")[2]
            what = f"{lock.place} metadata.annotations: no Secret {name!r} with the key {KEY!r}"
            raise InvalidManifest(what, remedy="give its manifest, too")
        auth = BasicAuth(users=users, realm=lock.realm, keep_header=True)
        for route in (routes[name] for name in lock.routes):
            others = [one for one in route.filters if not one.HasField("basic_auth")]
            del route.filters[:]
            route.filters.extend([HttpFilter(basic_auth=auth), *others])
