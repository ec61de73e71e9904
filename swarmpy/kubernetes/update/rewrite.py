"""Writes back an object that was changed in Kubernetes' words: what was not changed stays."""

from __future__ import annotations

import json
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.picture import Picture
from swarmpy.core.model.file_versions import family_of
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.load import UnknownFields, load_objects
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.update.carry_over import carry_over
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import StackSpec

FIELD_OF = {
    "services": "services",
    "cron_jobs": "cron_jobs",
    "configs": "configs",
    "load_balancers": "load_balancers",
    "network_policies": "network_policies",
}
"""Table -> the field of a stack's spec that has its rows' specs."""


async def rewrite(  # noqa: PLR0913  the last two are the options of a request
    client: Client,
    picture: Picture,
    before: Object,
    after: str,
    reason: str,
    *,
    dry_run: bool = False,
    unknown_fields: UnknownFields = UnknownFields.REJECT,
) -> None:
    """Change the row behind an object as `after`, the manifest that became of it, differs.

    `reason` is remembered with the revision. A dry run only validates the change.

    Raises:
        InvalidInput: it cannot be changed, or not in this manner.
        Conflict: somebody else has changed it meanwhile.
    """
    if before["kind"] == "Namespace":
        await client.apply_objects(load_objects([("Namespace", after)]).asked.request())
        return
    uid = before["metadata"]["uid"]
    table = next((one for one in FIELD_OF if uid in picture.tables[one]), None)
    is_owned = before["kind"] == "Pod" or (before["kind"] == "Service" and table == "services")
    if table is None or is_owned:
        raise InvalidInput(
            f"a {before['kind']} cannot be changed", remedy="change what it comes from"
        )
    row = picture.tables[table][uid]
    spec = type(row.spec)()
    spec.CopyFrom(row.spec)
    name = before["metadata"]["name"]
    old, new = (_read(name, text, table, unknown_fields) for text in (json.dumps(before), after))
    carry_over(old, new, spec)
    spec.name = family_of(row) if isinstance(row, Config) else row.spec.name
    if table in {"configs", "network_policies"}:
        if not row.stack_id:
            raise InvalidInput(f"{spec.name} is in no stack", remedy="its own command changes it")
        stack = StackSpec(name=picture.tables["stacks"][row.stack_id].name)
        getattr(stack, FIELD_OF[table]).append(spec)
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


def _read(name: str, manifest: str, table: str, unknown_fields: UnknownFields) -> Any:
    """Return the spec that a manifest of one object asks for. Raises InvalidManifest."""
    [stack] = load_objects([(name, manifest)], unknown_fields=unknown_fields).asked.stacks.values()
    [spec] = getattr(stack, FIELD_OF[table])
    return spec
