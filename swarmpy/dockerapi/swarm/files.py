"""/configs and /secrets.

Docker has no versions of these, so each name stands for its newest version. An older version that
a service still uses can be inspected by its ID.
"""

import base64
import re
from contextlib import suppress
from dataclasses import dataclass

from starlette.requests import Request
from starlette.responses import Response

from swarmpy.client.client import Client
from swarmpy.core.model.file_versions import (
    REFERENCES,
    File,
    family_of,
    refers_to,
    version_number,
)
from swarmpy.dockerapi.errors import DockerError, rpc_error
from swarmpy.dockerapi.swarm.exchange import (
    Filters,
    body_of,
    client_of,
    encode,
    find,
    meta,
    require_version,
    respond,
    respond_list,
    version_of,
)
from swarmpy.dockerapi.swarm.schema import FILE_SPEC, Json, decode
from swarmpy.dockerapi.swarm.snapshot import (
    REMOVAL_WAIT_S,
    Snapshot,
    create_in_stack,
    read,
    stack_name,
)
from swarmpy.dockerapi.swarm.to_native import STACK_LABEL
from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound
from swarmpy.pb.specs_pb2 import StackSpec

TEMPLATE_DRIVER = "golang"
_NAME = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9_.-]{0,62}[a-zA-Z0-9])?")


@dataclass(frozen=True, slots=True)
class FileRoutes:
    kind: str
    """Either "config" or "secret"."""
    max_bytes: int

    async def list_all(self, request: Request) -> Response:
        filters = Filters.of(request, "id label name" + " names" * (self.kind == "secret"))
        snapshot = await self._read(client_of(request))
        return await respond_list(
            encode(self._encode(row, snapshot))
            for name, row in sorted(self._newest(snapshot).items(), key=lambda item: item[1].id)
            if filters.allows_prefix("id", row.id)
            and filters.allows_prefix("name", name)
            and filters.allows("names", name)
            and filters.allows_labels(snapshot.labels_of(row))
        )

    async def inspect(self, request: Request) -> Response:
        snapshot = await self._read(client_of(request))
        return respond(self._encode(self._find(snapshot, request), snapshot))

    async def create(self, request: Request) -> Response:
        client, written = client_of(request), decode(await body_of(request), FILE_SPEC)
        name, data, labels = written["Name"], _data(written), written["Labels"]
        self._validate(written, data)
        is_template = bool(written.get("Templating", {}).get("Name"))
        conflict = rpc_error("AlreadyExists", f"{self.kind} {name} already exists")
        try:
            if stack := stack_name(labels):
                objects = StackSpec(name=stack)
                specs = objects.secrets if self.kind == "secret" else objects.configs
                specs.add(name=name, data=data, labels=labels, template=is_template)
                await create_in_stack(client, objects)
                row = self._newest(await self._read(client))[name]
            else:
                create = client.create_secret if self.kind == "secret" else client.create_config
                row = await create(name, data, template=is_template, labels=labels)
        except AlreadyExists:
            raise conflict from None
        return respond({"ID": row.id}, 201)

    async def update(self, request: Request) -> Response:
        client, written = client_of(request), decode(await body_of(request), FILE_SPEC)
        version, data = version_of(request, self.kind), _data(written)
        snapshot = await self._read(client)
        row, labels = self._find(snapshot, request), written["Labels"]
        only_labels = rpc_error("InvalidArgument", "only updates to Labels are allowed")
        if written["Name"] != family_of(row):
            raise only_labels
        require_version(row, version)
        if STACK_LABEL not in row.spec.labels and labels.get(STACK_LABEL) == snapshot.stack_of(row):
            del labels[STACK_LABEL]  # storing it would make the next deployment create a version
        try:
            await client.relabel_file(row, labels, expected_data=data)
        except InvalidInput:
            raise only_labels from None
        return Response()

    async def remove(self, request: Request) -> Response:
        client = client_of(request)
        row = self._find(await self._read(client), request)
        try:
            await client.remove_and_prune(row)
        except InUse:
            await self._wait_until_unused(client, row)
            with suppress(NotFound):  # it was removed with its stack meanwhile
                await client.remove_and_prune(row)
        return Response(status_code=204)

    async def _wait_until_unused(self, client: Client, row: File) -> None:
        """Wait for the removed services that use it. Raises DockerError if others do."""
        users = [
            service
            for service in (await read(client, "services")).rows("services")
            if any(refers_to(file, row) for file in REFERENCES[self.kind](service.spec.task))
        ]
        if names := sorted(user.spec.name for user in users if not user.removing):
            noun = "service" if len(names) == 1 else "services"
            raise rpc_error(
                "InvalidArgument",
                f"{self.kind} '{family_of(row)}' is in use by the following {noun}: "
                + ", ".join(names),
            )
        await client.wait_gone(services=[user.id for user in users], timeout_s=REMOVAL_WAIT_S)

    def _validate(self, written: Json, data: bytes) -> None:
        if not _NAME.fullmatch(written["Name"]):
            raise rpc_error(
                "InvalidArgument",
                "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end "
                "character must be [a-zA-Z0-9]",
            )
        if written.get("Driver", {}).get("Name"):
            raise DockerError(400, "Driver is not supported: there are no secret driver plugins")
        if (driver := written.get("Templating", {}).get("Name")) not in {None, TEMPLATE_DRIVER}:
            raise DockerError(400, f"unknown template driver {driver!r}: expected golang")
        if not 0 < len(data) < self.max_bytes:
            problem = f"must be larger than 0 and less than {self.max_bytes} bytes"
            raise rpc_error("InvalidArgument", f"{self.kind} data {problem}")

    async def _read(self, client: Client) -> Snapshot:
        return await read(client, f"{self.kind}s", "stacks")

    def _newest(self, snapshot: Snapshot) -> dict[str, File]:
        rows = sorted(snapshot.rows(f"{self.kind}s"), key=version_number)
        return {family_of(row): row for row in rows}

    def _find(self, snapshot: Snapshot, request: Request) -> File:
        reference = request.path_params["id"]
        exact: File | None = snapshot.tables[f"{self.kind}s"].get(reference)
        return exact or find(self.kind, reference, self._newest(snapshot).items())

    def _encode(self, row: File, snapshot: Snapshot) -> Json:
        spec: Json = {"Name": family_of(row), "Labels": snapshot.labels_of(row)}
        if self.kind == "config" and row.spec.data:
            spec["Data"] = base64.b64encode(row.spec.data).decode()
        if row.spec.template:
            spec["Templating"] = {"Name": TEMPLATE_DRIVER}
        return {**meta(row), "Spec": spec}


def _data(written: Json) -> bytes:
    text = written.get("Data", "").replace("\n", "").replace("\r", "")
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise DockerError(400, "invalid JSON: illegal base64 data in Data") from None


CONFIGS = FileRoutes("config", 1000 * 1024)
SECRETS = FileRoutes("secret", 500 * 1024)
