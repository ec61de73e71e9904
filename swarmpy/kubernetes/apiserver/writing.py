"""Creates, updates, patches and scales objects according to the request's options."""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress

from swarmpy.client.client import Client
from swarmpy.client.picture import Picture
from swarmpy.core.model.service import can_be_scaled
from swarmpy.core.validation.errors import REPLICAS_MAX
from swarmpy.errors import Ambiguous, InvalidInput, InvalidManifest, NotFound
from swarmpy.kubernetes.apiserver import reviews
from swarmpy.kubernetes.apiserver.last_applied import without_annotation
from swarmpy.kubernetes.apiserver.options import Preconditions, WriteOptions
from swarmpy.kubernetes.apiserver.reading import look
from swarmpy.kubernetes.apiserver.request import Place, as_object, checked
from swarmpy.kubernetes.apiserver.scale import scale_of
from swarmpy.kubernetes.decode.load import UNKNOWN_FIELD, LoadedObjects, UnknownFields, load_objects
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.pod_spec import new_ending
from swarmpy.kubernetes.encode.selectors import pick
from swarmpy.kubernetes.update.node_change import change_node
from swarmpy.kubernetes.update.rewrite import FIELD_OF, rewrite
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY, APPLY_MODE_CREATE, APPLY_MODE_REPLACE, ApplyMode

BODY = "request"
"""The file name under which a request body is loaded as a manifest."""
_IN_BODY = re.compile(rf"^{BODY}:\d+(:\d+)? ", re.MULTILINE)
RESTARTED = "kubectl.kubernetes.io/restartedAt"
"""The template annotation that `kubectl rollout restart` sets to replace all pods."""
PART_OF_SERVICE = frozenset({"HorizontalPodAutoscaler", "PodDisruptionBudget"})
"""Kinds that are stored in a service and share its uid."""
Change = Callable[[Object], Object]
Turn = Callable[[Client, str], Awaitable[object]]


class Writer:
    """Performs one write request. Warnings about the manifest are collected in `warnings`."""

    def __init__(self, client: Client, place: Place, options: WriteOptions) -> None:
        self._client = client
        self._place = place
        self._options = options
        self.warnings: list[str] = []
        self.asked: Object = {}
        """The object as the client last submitted it."""

    async def create(self, text: str) -> Object:
        """Create an object and return it. Raises AlreadyExists, InvalidInput."""
        self.asked = self._identified(text)
        return await self._apply(json.dumps(self.asked), APPLY_MODE_CREATE)

    async def apply(self, text: str) -> Object:
        """Create or update an object from a manifest."""
        self.asked = self._identified(text)
        preconditions = Preconditions.of(self.asked)
        if preconditions != Preconditions():
            with suppress(NotFound):
                preconditions.check(self._found(await look(self._client, self._place, "get")))
        return await self._apply(json.dumps(self.asked), APPLY_MODE_ANY)

    async def change(self, change: Change) -> Object:
        """Update an existing object and return it.

        Raises:
            NotFound, InvalidInput
            Conflict: the object has changed since the client read it.
        """
        picture = await look(self._client, self._place, "get", ("stacks", *FIELD_OF))
        before = self._found(picture)
        self.asked = checked(change(copy.deepcopy(before)))
        after = without_annotation(self.asked)
        self._check_identity(after)
        Preconditions.of(after).check(before)
        if self._place.kind.name != "Node":
            loaded = self._load(json.dumps(after))  # Validates fully before any change.
            self.warnings += [
                _IN_BODY.sub("", one) for one in loaded.warnings if UNKNOWN_FIELD in one
            ]
        if after == before:
            return self.asked
        if self._options.dry_run:
            await reviews.require(self._client, self._place, "patch")
        await self._write(picture, before, copy.deepcopy(after))
        if self._options.dry_run:
            return self.asked
        try:
            return self._found(await look(self._client, self._place, "get"))
        except Ambiguous:  # a replaced pod and its successor
            return self.asked

    async def scale(self, change: Change) -> Object:
        """Change the scale subresource and return it. Raises as `change`."""
        picture = await look(self._client, self._place, "get", ("services",))
        scale = scale_of(self._found(picture))
        after = checked(change(copy.deepcopy(scale)))
        Preconditions.of(after).check(scale)
        spec = after.get("spec", {})
        unknown = [name for name in after if name not in scale]
        unknown += [f"spec.{name}" for name in spec if name != "replicas"]
        for name in unknown:
            if self._options.unknown_fields is UnknownFields.REJECT:
                raise InvalidInput(f"unknown field {name!r} in Scale", remedy="set spec.replicas")
            if self._options.unknown_fields is UnknownFields.WARN:
                self.warnings.append(f"{UNKNOWN_FIELD} {name!r}")
        replicas = spec.get("replicas", 0)
        if type(replicas) is not int or not 0 <= replicas <= REPLICAS_MAX:
            raise InvalidInput(
                f"spec.replicas: found {replicas!r}, expected a whole number from 0 to "
                f"{REPLICAS_MAX}"
            )
        service = picture.services.get(scale["metadata"]["uid"])
        if service is None or not can_be_scaled(service):
            raise InvalidInput(
                f"{self._place.kind.name} {self._place.name} cannot be scaled",
                remedy="scale a Deployment, a StatefulSet or a ReplicaSet that has no owner",
            )
        if self._options.dry_run:
            await reviews.require(self._client, self._place, "patch")
        else:
            scaled = await self._client.scale(service.id, replicas)
            scale["metadata"]["resourceVersion"] = str(scaled.version)
        return {**scale, "spec": {"replicas": replicas}}

    def _found(self, picture: Picture, name: str = "") -> Object:
        kind = self._place.kind
        objects = self._place.wanted().filter(kind, kind.objects(Swarm(picture)))
        [found] = pick(kind, objects, [name or self._place.name])
        return found

    def _identified(self, text: str) -> Object:
        """Parse the body, taking a missing apiVersion or kind from the URL.

        Raises:
            InvalidInput: the body contradicts the URL.
        """
        kind = self._place.kind
        said = {"apiVersion": kind.api_version, "kind": kind.name, **as_object(text)}
        self._check_identity(said)
        return said

    def _check_identity(self, said: Object) -> None:
        """Raise InvalidInput if the body names another object than the URL does."""
        place, kind = self._place, self._place.kind
        about = said.get("metadata", {})
        for what, found, meant in (
            ("kind", said.get("kind"), kind.name),
            ("namespace", about.get("namespace"), place.namespace),
            ("name", about.get("name"), "" if place.name == about.get("uid") else place.name),
        ):
            if found and meant and found != meant:
                raise InvalidInput(f"{what} is {found!r} in the body but {meant!r} in the URL")

    def _load(self, text: str) -> LoadedObjects:
        """Load a manifest, without positions in error messages. Raises InvalidManifest."""
        try:
            return load_objects(
                [(BODY, text)],
                namespace=self._place.namespace or "",
                new_ending=new_ending,
                unknown_fields=self._options.unknown_fields,
            )
        except InvalidManifest as wrong:
            raise InvalidManifest(_IN_BODY.sub("", wrong.message), remedy=wrong.remedy) from wrong

    async def _apply(self, text: str, mode: ApplyMode.ValueType) -> Object:
        loaded = self._load(text)
        self.warnings += [_IN_BODY.sub("", one) for one in loaded.warnings]
        request = loaded.asked.request()
        request.mode, request.dry_run = mode, self._options.dry_run
        await self._client.apply_objects(request)
        [made] = loaded.asked.objects
        if self._options.dry_run:
            return self.asked
        try:
            return self._found(await look(self._client, self._place, "get"), made.name)
        # The new pod appears, and the old one is removed, a moment later.
        except (NotFound, Ambiguous):
            return self.asked

    async def _write(self, picture: Picture, before: Object, after: Object) -> None:
        dry_run, unknown = self._options.dry_run, self._options.unknown_fields
        if self._place.kind.name == "Node":
            if not dry_run:
                await change_node(self._client, before, after)
            return
        turns = _taken_turns(before, after)
        if after != before:
            uid, text = before["metadata"]["uid"], json.dumps(after)
            is_row = any(uid in picture.tables[table] for table in FIELD_OF)
            if is_row and self._place.kind.name not in PART_OF_SERVICE:
                await rewrite(
                    self._client,
                    picture,
                    before,
                    text,
                    "changed",
                    dry_run=dry_run,
                    unknown_fields=unknown,
                )
            else:
                await self._apply(text, APPLY_MODE_REPLACE)
        for turn in () if dry_run else turns:
            await turn(self._client, before["metadata"]["uid"])


def _taken_turns(before: Object, after: Object) -> list[Turn]:
    """Convert changes to `paused` and `restartedAt` into client calls, and undo them in `after`."""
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
