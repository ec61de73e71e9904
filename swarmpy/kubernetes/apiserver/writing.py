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
from swarmpy.kubernetes.apiserver.reading import fetch_snapshot
from swarmpy.kubernetes.apiserver.request import ResourcePath, check_object, parse_object
from swarmpy.kubernetes.apiserver.scale import scale_of
from swarmpy.kubernetes.decode.load import UNKNOWN_FIELD, LoadedObjects, UnknownFields, load_objects
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.pod_spec import random_name_suffix
from swarmpy.kubernetes.encode.selectors import find_by_name
from swarmpy.kubernetes.update.node_change import change_node
from swarmpy.kubernetes.update.rewrite import STACK_FIELDS, write_back
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY, APPLY_MODE_CREATE, APPLY_MODE_REPLACE, ApplyMode

BODY = "request"
"""The file name under which a request body is loaded as a manifest."""
_POSITION_PREFIX = re.compile(rf"^{BODY}:\d+(:\d+)? ", re.MULTILINE)
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
"""The template annotation that `kubectl rollout restart` sets to replace all pods."""
PART_OF_SERVICE = frozenset({"HorizontalPodAutoscaler", "PodDisruptionBudget"})
"""Kinds that are stored in a service and share its uid."""
Change = Callable[[Object], Object]
RolloutAction = Callable[[Client, str], Awaitable[object]]


class Writer:
    """Performs one write request. Warnings about the manifest are collected in `warnings`."""

    def __init__(self, client: Client, resource: ResourcePath, options: WriteOptions) -> None:
        self._client = client
        self._resource = resource
        self._options = options
        self.warnings: list[str] = []
        self.submitted: Object = {}
        """The object as the client last submitted it."""

    async def create(self, text: str) -> Object:
        """Create an object and return it. Raises AlreadyExists, InvalidInput."""
        self.submitted = self._parse_body(text)
        return await self._apply(json.dumps(self.submitted), APPLY_MODE_CREATE)

    async def apply(self, text: str) -> Object:
        """Create or update an object from a manifest."""
        self.submitted = self._parse_body(text)
        preconditions = Preconditions.of(self.submitted)
        if preconditions != Preconditions():
            with suppress(NotFound):
                preconditions.check(
                    self._find(await fetch_snapshot(self._client, self._resource, "get"))
                )
        return await self._apply(json.dumps(self.submitted), APPLY_MODE_ANY)

    async def change(self, change: Change) -> Object:
        """Update an existing object and return it.

        Raises:
            NotFound, InvalidInput
            Conflict: the object has changed since the client read it.
        """
        picture = await fetch_snapshot(
            self._client, self._resource, "get", ("stacks", *STACK_FIELDS)
        )
        before = self._find(picture)
        self.submitted = check_object(change(copy.deepcopy(before)))
        after = without_annotation(self.submitted)
        self._check_identity(after)
        Preconditions.of(after).check(before)
        if self._resource.kind.name != "Node":
            loaded = self._load(json.dumps(after))  # Validates fully before any change.
            self.warnings += [
                _POSITION_PREFIX.sub("", warning)
                for warning in loaded.warnings
                if UNKNOWN_FIELD in warning
            ]
        if after == before:
            return self.submitted
        if self._options.dry_run:
            await reviews.require(self._client, self._resource, "patch")
        await self._write(picture, before, copy.deepcopy(after))
        if self._options.dry_run:
            return self.submitted
        try:
            return self._find(await fetch_snapshot(self._client, self._resource, "get"))
        except Ambiguous:  # a replaced pod and its successor
            return self.submitted

    async def scale(self, change: Change) -> Object:
        """Change the scale subresource and return it. Raises as `change`."""
        picture = await fetch_snapshot(self._client, self._resource, "get", ("services",))
        scale = scale_of(self._find(picture))
        after = check_object(change(copy.deepcopy(scale)))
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
                f"{self._resource.kind.name} {self._resource.name} cannot be scaled",
                remedy="scale a Deployment, a StatefulSet or a ReplicaSet that has no owner",
            )
        if self._options.dry_run:
            await reviews.require(self._client, self._resource, "patch")
        else:
            scaled = await self._client.scale(service.id, replicas)
            scale["metadata"]["resourceVersion"] = str(scaled.version)
        return {**scale, "spec": {"replicas": replicas}}

    def _find(self, picture: Picture, name: str = "") -> Object:
        kind = self._resource.kind
        objects = self._resource.selection().filter(kind, kind.objects(ClusterView(picture)))
        [found] = find_by_name(kind, objects, [name or self._resource.name])
        return found

    def _parse_body(self, text: str) -> Object:
        """Parse the body, taking a missing apiVersion or kind from the URL.

        Raises:
            InvalidInput: the body contradicts the URL.
        """
        kind = self._resource.kind
        obj = {"apiVersion": kind.api_version, "kind": kind.name, **parse_object(text)}
        self._check_identity(obj)
        return obj

    def _check_identity(self, obj: Object) -> None:
        """Raise InvalidInput if the body names another object than the URL does."""
        resource, kind = self._resource, self._resource.kind
        metadata = obj.get("metadata", {})
        for field, actual, expected in (
            ("kind", obj.get("kind"), kind.name),
            ("namespace", metadata.get("namespace"), resource.namespace),
            (
                "name",
                metadata.get("name"),
                "" if resource.name == metadata.get("uid") else resource.name,
            ),
        ):
            if actual and expected and actual != expected:
                raise InvalidInput(f"{field} is {actual!r} in the body but {expected!r} in the URL")

    def _load(self, text: str) -> LoadedObjects:
        """Load a manifest, without positions in error messages. Raises InvalidManifest."""
        try:
            return load_objects(
                [(BODY, text)],
                namespace=self._resource.namespace or "",
                generate_suffix=random_name_suffix,
                unknown_fields=self._options.unknown_fields,
            )
        except InvalidManifest as error:
            raise InvalidManifest(
                _POSITION_PREFIX.sub("", error.message), remedy=error.remedy
            ) from error

    async def _apply(self, text: str, mode: ApplyMode.ValueType) -> Object:
        loaded = self._load(text)
        self.warnings += [_POSITION_PREFIX.sub("", warning) for warning in loaded.warnings]
        request = loaded.builder.request()
        request.mode, request.dry_run = mode, self._options.dry_run
        await self._client.apply_objects(request)
        [applied] = loaded.builder.objects
        if self._options.dry_run:
            return self.submitted
        try:
            return self._find(
                await fetch_snapshot(self._client, self._resource, "get"), applied.name
            )
        # The new pod appears, and the old one is removed, a moment later.
        except (NotFound, Ambiguous):
            return self.submitted

    async def _write(self, picture: Picture, before: Object, after: Object) -> None:
        dry_run, unknown = self._options.dry_run, self._options.unknown_fields
        if self._resource.kind.name == "Node":
            if not dry_run:
                await change_node(self._client, before, after)
            return
        actions = _extract_rollout_actions(before, after)
        if after != before:
            uid, text = before["metadata"]["uid"], json.dumps(after)
            is_stored = any(uid in picture.tables[table] for table in STACK_FIELDS)
            if is_stored and self._resource.kind.name not in PART_OF_SERVICE:
                await write_back(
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
        for action in () if dry_run else actions:
            await action(self._client, before["metadata"]["uid"])


def _extract_rollout_actions(before: Object, after: Object) -> list[RolloutAction]:
    """Convert changes to `paused` and `restartedAt` into client calls, and undo them in `after`."""
    actions: list[RolloutAction] = []
    old_spec, new_spec = before.get("spec", {}), after.get("spec", {})
    if old_spec.get("paused", False) != new_spec.get("paused", False):
        actions.append(Client.pause if new_spec.pop("paused", False) else Client.resume)
        if "paused" in old_spec:
            new_spec["paused"] = old_spec["paused"]
    metadata = new_spec.get("template", {}).get("metadata", {})
    if RESTARTED_AT in metadata.get("annotations", {}):
        actions.append(Client.restart)
        del metadata["annotations"][RESTARTED_AT]
        if not metadata["annotations"]:
            del metadata["annotations"]
    return actions
