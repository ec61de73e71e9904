"""Makes, changes and removes objects, as requests ask for it."""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Awaitable, Callable

from swarmpy.client.client import Client
from swarmpy.client.picture import Picture
from swarmpy.errors import Conflict, InvalidInput, InvalidManifest, NotFound
from swarmpy.facade.kubernetes.api.asked import as_object, checked
from swarmpy.facade.kubernetes.api.last_applied import without_annotation
from swarmpy.facade.kubernetes.api.place import Place
from swarmpy.facade.kubernetes.api.reading import look
from swarmpy.facade.kubernetes.new_ending import new_ending
from swarmpy.facade.kubernetes.node_change import change_node
from swarmpy.facade.kubernetes.removal import TABLES, remove
from swarmpy.facade.kubernetes.rewrite import FIELD_OF, rewrite
from swarmpy.facade.kubernetes.swarm import Object, Swarm
from swarmpy.facade.kubernetes.wanted import Wanted, pick
from swarmpy.manifest.kubernetes.load import LoadedObjects, load_objects
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY, APPLY_MODE_CREATE, APPLY_MODE_REPLACE, ApplyMode

BODY = "request"
"""Stands for the name of a file, which a request has none of."""
_IN_BODY = re.compile(rf"^{BODY}:\d+(:\d+)? ", re.MULTILINE)
RESTARTED = "kubectl.kubernetes.io/restartedAt"
"""Annotation of a template by which kubectl asks that all pods be replaced."""
Change = Callable[[Object], Object]
Turn = Callable[[Client, str], Awaitable[object]]


class Writer:
    """Writes objects for one client; what is worth knowing about a manifest gathers in
    `warnings`.
    """

    def __init__(self, client: Client, place: Place, *, dry_run: bool) -> None:
        self._client = client
        self._place = place
        self._dry_run = dry_run
        self.warnings: list[str] = []
        self.asked: Object = {}
        """What was asked for last, as it was written."""

    async def create(self, text: str) -> Object:
        """Make an object that must be new, and return it. Raises AlreadyExists, InvalidInput."""
        self.asked = self._identified(text)
        return await self._apply(json.dumps(self.asked), APPLY_MODE_CREATE)

    async def apply(self, text: str) -> Object:
        """Make an object, or change the one that is there, as a manifest says."""
        self.asked = self._identified(text)
        return await self._apply(json.dumps(self.asked), APPLY_MODE_ANY)

    async def change(self, change: Change) -> Object:
        """Change the object that is there, and return it.

        Raises:
            NotFound, InvalidInput
            Conflict: somebody has changed it since whoever asks looked.
        """
        picture = await look(self._client, self._place, "get", ("stacks", *FIELD_OF))
        before = self._found(picture)
        self.asked = checked(change(copy.deepcopy(before)))
        after = without_annotation(self.asked)
        version = after["metadata"].get("resourceVersion")
        if version not in {None, "", before["metadata"]["resourceVersion"]}:
            raise Conflict(f"{self._place.name} was changed meanwhile; look at it again")
        if self._place.kind.name != "Node":
            self._load(json.dumps(after))  # all faults, before anything is done
        if self._dry_run or after == before:
            return self.asked
        await self._write(picture, before, after)
        return self._found(await look(self._client, self._place, "get"))

    async def remove(self, wanted: Wanted) -> list[Object]:
        """Begin to remove the object of this name, or else all that are meant; return them."""
        picture = await look(
            self._client, self._place, "get" if self._place.name else "list", TABLES
        )
        kind = self._place.kind
        found = (
            [self._found(picture)]
            if self._place.name
            else wanted.filter(kind, kind.objects(Swarm(picture)))
        )
        for one in () if self._dry_run else found:
            await remove(self._client, picture, kind, one)
        return found

    def _found(self, picture: Picture, name: str = "") -> Object:
        kind = self._place.kind
        objects = self._place.wanted().filter(kind, kind.objects(Swarm(picture)))
        [found] = pick(kind, objects, [name or self._place.name])
        return found

    def _identified(self, text: str) -> Object:
        """Return the object of a body. What the path says of it need not be said again.

        Raises:
            InvalidInput: it says something else.
        """
        place, kind = self._place, self._place.kind
        said = {"apiVersion": kind.api_version, "kind": kind.name, **as_object(text)}
        about = said.get("metadata", {})
        for what, found, meant in (
            ("kind", said["kind"], kind.name),
            ("namespace", about.get("namespace"), place.namespace),
            ("name", about.get("name"), place.name),
        ):
            if found and meant and found != meant:
                raise InvalidInput(f"{what}: the object says {found!r}, and the request {meant!r}")
        return said

    def _load(self, text: str) -> LoadedObjects:
        """Return what a manifest asks for. Raises InvalidManifest."""
        try:
            return load_objects(
                [(BODY, text)], namespace=self._place.namespace or "", new_ending=new_ending
            )
        except InvalidManifest as wrong:
            raise InvalidManifest(_IN_BODY.sub("", wrong.message), remedy=wrong.remedy) from wrong

    async def _apply(self, text: str, mode: ApplyMode.ValueType) -> Object:
        loaded = self._load(text)
        self.warnings += [_IN_BODY.sub("", one) for one in loaded.warnings]
        request = loaded.asked.request()
        request.mode, request.dry_run = mode, self._dry_run
        await self._client.apply_objects(request)
        [made] = loaded.asked.objects
        if self._dry_run:
            return self.asked
        try:
            return self._found(await look(self._client, self._place, "get"), made.name)
        except NotFound:  # a pod is there a moment after it was asked for
            return self.asked

    async def _write(self, picture: Picture, before: Object, after: Object) -> None:
        if self._place.kind.name == "Node":
            await change_node(self._client, before, after)
            return
        turns = _taken_turns(before, after)
        if after != before:
            uid, text = before["metadata"]["uid"], json.dumps(after)
            if any(uid in picture.tables[table] for table in FIELD_OF):
                await rewrite(self._client, picture, before, text, "changed")
            else:
                await self._apply(text, APPLY_MODE_REPLACE)
        for turn in turns:
            await turn(self._client, before["metadata"]["uid"])


def _taken_turns(before: Object, after: Object) -> list[Turn]:
    """Return what Kubernetes asks for by fields and we by calls; the fields become as they were."""
    turns: list[Turn] = []
    was, now = before.get("spec", {}), after.get("spec", {})
    if was.get("paused", False) != now.get("paused", False):
        turns.append(Client.pause if now.pop("paused", False) else Client.resume)
        if "paused" in was:
            now["paused"] = was["paused"]
    about = now.get("template", {}).get("metadata", {})
    if RESTARTED in about.get("annotations", {}):
        turns.append(Client.restart)
        del about["annotations"][RESTARTED]
        if not about["annotations"]:
            del about["annotations"]
    return turns
