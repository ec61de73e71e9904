"""Writes back an object that was changed in Kubernetes' words: what was not changed stays."""

from __future__ import annotations

import json
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.picture import Picture
from swarmpy.core.file_versions import family_of
from swarmpy.errors import InvalidInput
from swarmpy.facade.carry_over import carry_over
from swarmpy.facade.kubernetes.swarm import Object
from swarmpy.manifest.kubernetes.load import load_objects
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


async def rewrite(
    client: Client, picture: Picture, before: Object, after: str, reason: str
) -> None:
    """Change the row behind an object as `after`, the manifest that became of it, differs.

    `reason` is remembered with the revision.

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
    carry_over(_read(name, json.dumps(before), table), _read(name, after, table), spec)
    spec.name = family_of(row) if isinstance(row, Config) else row.spec.name
    if table == "services":
        await client.update_service(uid, spec, version=row.version, reason=reason)
    elif table == "cron_jobs":
        await client.update_cron_job(uid, spec, version=row.version)
    elif table == "load_balancers":
        await client.update_load_balancer(spec, version=row.version)
    elif row.stack_id:
        stack = StackSpec(name=picture.tables["stacks"][row.stack_id].name)
        getattr(stack, FIELD_OF[table]).append(spec)
        await client.apply_objects(ApplyObjectsRequest(stacks=[stack], reason=reason))
    else:
        raise InvalidInput(f"{spec.name} is in no stack", remedy="its own command changes it")


def _read(name: str, manifest: str, table: str) -> Any:
    """Return the spec that a manifest of one object asks for. Raises InvalidManifest."""
    [stack] = load_objects([(name, manifest)]).asked.stacks.values()
    [spec] = getattr(stack, FIELD_OF[table])
    return spec
