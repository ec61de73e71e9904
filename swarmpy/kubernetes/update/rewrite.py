"""Writes an edited Kubernetes object back to the swarm, keeping the fields that did not change."""

from __future__ import annotations

import json
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.picture import Picture
from swarmpy.core.model.file_versions import family_of
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.load import UnknownFields, load_objects
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.update.merge import merge_changes
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import StackSpec

STACK_FIELDS = {
    "services": "services",
    "cron_jobs": "cron_jobs",
    "configs": "configs",
    "load_balancers": "load_balancers",
    "network_policies": "network_policies",
}
"""Store table -> the StackSpec field that holds its specs."""


async def write_back(  # noqa: PLR0913  the last two are the options of a request
    client: Client,
    picture: Picture,
    before: Object,
    after: str,
    reason: str,
    *,
    dry_run: bool = False,
    unknown_fields: UnknownFields = UnknownFields.REJECT,
) -> None:
    """Apply the differences between `before` and the edited manifest `after` to the stored object.

    `reason` is recorded with the revision. A dry run only validates the change.

    Raises:
        InvalidInput: the object cannot be changed, or the change is invalid.
        Conflict: the object was changed concurrently.
    """
    if before["kind"] == "Namespace":
        await client.apply_objects(load_objects([("Namespace", after)]).builder.request())
        return
    uid = before["metadata"]["uid"]
    table = next(
        (candidate for candidate in STACK_FIELDS if uid in picture.tables[candidate]), None
    )
    is_owned = before["kind"] == "Pod" or (before["kind"] == "Service" and table == "services")
    if table is None or is_owned:
        raise InvalidInput(
            f"a {before['kind']} cannot be changed", remedy="change the object that owns it"
        )
    row = picture.tables[table][uid]
    spec = type(row.spec)()
    spec.CopyFrom(row.spec)
    name = before["metadata"]["name"]
    old, new = (
        _decode_spec(name, text, table, unknown_fields) for text in (json.dumps(before), after)
    )
    merge_changes(old, new, spec)
    spec.name = family_of(row) if isinstance(row, Config) else row.spec.name
    if table in {"configs", "network_policies"}:
        if not row.stack_id:
            raise InvalidInput(
                f"{spec.name} is not in a stack", remedy="change it with its swarmpy command"
            )
        stack = StackSpec(name=picture.tables["stacks"][row.stack_id].name)
        getattr(stack, STACK_FIELDS[table]).append(spec)
        request = ApplyObjectsRequest(stacks=[stack], reason=reason, dry_run=dry_run)
        await client.apply_objects(request)
    elif dry_run:
        return
    elif table == "services":
        await client.update_service(uid, spec, version=row.version, reason=reason)
    elif table == "cron_jobs":
        await client.update_cron_job(uid, spec, version=row.version)
    else:
        await client.update_load_balancer(spec, version=row.version)


def _decode_spec(name: str, manifest: str, table: str, unknown_fields: UnknownFields) -> Any:
    """Decode a manifest with one object into its spec. Raises InvalidManifest."""
    [stack] = load_objects(
        [(name, manifest)], unknown_fields=unknown_fields
    ).builder.stacks.values()
    [spec] = getattr(stack, STACK_FIELDS[table])
    return spec
