"""/services: list, inspect, create, update and remove."""

import base64
import json
import re
import secrets
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, suppress

from starlette.requests import Request
from starlette.responses import Response

from swarmpy.client.client import Client
from swarmpy.core.container.databases import is_database_image
from swarmpy.core.container.images import (
    canonical_repository,
    digests_for,
    registry_name,
    registry_of,
    resolvable_images,
)
from swarmpy.core.model.service import NO_STACK, is_one_off
from swarmpy.core.network.attachments import is_attachment
from swarmpy.core.validation.stack import validate_service
from swarmpy.dockerapi.errors import DockerError, rpc_error
from swarmpy.dockerapi.swarm.consent import accepted_by_label
from swarmpy.dockerapi.swarm.exchange import (
    Filters,
    body_of,
    client_of,
    flag,
    require_version,
    respond,
    respond_encoded,
    respond_list,
    version_of,
)
from swarmpy.dockerapi.swarm.from_native import mode_of
from swarmpy.dockerapi.swarm.list_cache import ListCache
from swarmpy.dockerapi.swarm.networks import HOST, ensure_host_network, find_network
from swarmpy.dockerapi.swarm.schema import TEXT, Json, Struct, decode, decode_service_spec
from swarmpy.dockerapi.swarm.service_rules import reject_invalid, reject_port_conflict
from swarmpy.dockerapi.swarm.service_view import encode_service, view_of, with_task_counts
from swarmpy.dockerapi.swarm.snapshot import (
    REMOVAL_WAIT_S,
    Snapshot,
    create_in_stack,
    read,
    read_service,
    stack_name,
)
from swarmpy.dockerapi.swarm.stored import to_record, write_spec
from swarmpy.dockerapi.swarm.to_native import STACK_LABEL, Conversion, attachments_of, to_native
from swarmpy.errors import (
    InUse,
    InvalidInput,
    NotFound,
    PermissionDenied,
    StateConflict,
    SwarmPyError,
    WrongState,
)
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec, VolumeSpec
from swarmpy.rpc.call_warnings import handled_by

MODE_FILTERS = {
    "Replicated": "replicated",
    "Global": "global",
    "ReplicatedJob": "replicated-job",
    "GlobalJob": "global-job",
}
AUTH_CONFIG = Struct(
    username=TEXT, password=TEXT, auth=TEXT, serveraddress=TEXT, identitytoken=TEXT
)
_MISSING_FILE = re.compile(r"(secret|config) '([^']*)' not found")


async def list_services(request: Request) -> Response:
    filters, with_status = (
        Filters.of(request, "id label mode name runtime"),
        flag(request, "status"),
    )
    tables = ("services", "networks", "stacks", *(["tasks"] if with_status else []))
    snapshot = await read(client_of(request), *tables)
    services = [
        row
        for row in snapshot.rows("services")
        if not (row.removing or is_attachment(row.spec.task) or is_one_off(row))
    ]
    if filters:
        services = [row for row in services if _matches(filters, row, snapshot)]
    cache = ListCache() if filters else ListCache.of(request, "services")
    texts = cache.encode(
        services,
        snapshot,
        lambda row: (row.id, row.version),
        lambda row: encode_service(row, snapshot),
    )
    if not with_status:
        return await respond_list(texts)
    tasks: defaultdict[str, list[Task]] = defaultdict(list)
    for task in snapshot.tables["tasks"].values():
        tasks[task.service_id].append(task)
    return await respond_list(
        with_task_counts(text, row, tasks[row.id])
        for text, row in zip(texts, services, strict=True)
    )


def _matches(filters: Filters, service: Service, snapshot: Snapshot) -> bool:
    spec = service.spec
    return (
        filters.allows_prefix("id", service.id)
        and filters.allows_prefix("name", spec.name)
        and filters.allows("runtime", "container")
        and (not filters["mode"] or MODE_FILTERS[min(mode_of(spec))] in filters["mode"])
        and (
            not filters["label"]
            or filters.allows_labels(view_of(spec, snapshot.stack_of(service), snapshot).labels)
        )
    )


async def inspect_service(request: Request) -> Response:
    service, snapshot = await read_service(client_of(request), request.path_params["id"])
    insert_defaults = flag(request, "insertDefaults")
    return respond_encoded(encode_service(service, snapshot, insert_defaults=insert_defaults))


async def remove_service(request: Request) -> Response:
    client = client_of(request)
    service, _ = await read_service(client, request.path_params["id"])
    await client.remove_and_prune(service)
    return Response()


async def create_service(request: Request) -> Response:
    client, written = client_of(request), decode_service_spec(await body_of(request))
    written = {"Name": written.get("Name") or f"service-{secrets.token_hex(4)}", **written}
    has_networks = bool(attachments_of(written))  # a read costs nearly as much as the write
    snapshot = await read(client, "networks") if has_networks else Snapshot({"networks": {}})
    result = _convert(written, snapshot)
    spec = result.spec
    spec.docker.CopyFrom(to_record(written))
    validate_service(spec)
    with handled_by(result.warnings.append), accepted_by_label(spec.labels, {}):
        await _prepare(client, spec, snapshot)
        try:
            service = await _create(request, result)
        except (StateConflict, InvalidInput) as error:
            await _wait_for_name(client, spec, error)
            service = await _create(request, result)
    return respond({"ID": service.id, "Warnings": _warnings(result)}, 201)


async def _create(request: Request, result: Conversion) -> Service:
    client, spec, stack = client_of(request), result.spec, stack_name(result.spec.labels)
    volumes = await _missing_volumes(client, result)
    if stack:
        objects = StackSpec(name=stack, services=[spec], volumes=volumes)
        async with _translated_errors():
            await _log_in(
                request, result, stack, lambda: create_in_stack(client, objects, dry_run=True)
            )
            return (await create_in_stack(client, objects)).services[0]
    async with _translated_errors(), _new_volumes(client, volumes, ""):
        await _log_in(request, result, stack, lambda: client.check_service(spec))
        return await client.create_service(spec)


async def _wait_for_name(client: Client, spec: ServiceSpec, error: SwarmPyError) -> None:
    """Return once a removed service has released the name. Otherwise raise why creation failed."""
    services = (await read(client, "services")).rows("services")
    holder = next((row for row in services if row.spec.name == spec.name), None)
    if holder is not None and not holder.removing:
        problem = f"name conflicts with an existing object: service {spec.name} already exists"
        raise rpc_error("AlreadyExists", problem)
    reject_port_conflict(spec, services)
    if holder is not None:
        await client.wait_gone(services=[holder.id], timeout_s=REMOVAL_WAIT_S)
    elif not isinstance(error, InUse):  # if it is, the removal may have finished just now
        raise error


async def update_service(request: Request) -> Response:
    client, written = client_of(request), decode_service_spec(await body_of(request))
    version, rollback = version_of(request, "service"), request.query_params.get("rollback", "")
    if rollback not in {"", "none", "previous"}:
        raise DockerError(400, f"unrecognized rollback option {rollback}")
    if request.query_params.get("registryAuthFrom", "") not in {"", "spec", "previous-spec"}:
        raise DockerError(400, "unsupported registryAuthFrom value")
    service, snapshot = await read_service(client, request.path_params["id"])
    if rollback == "previous":
        require_version(service, version)
        if not service.HasField("previous_spec"):
            problem = f"service {service.id} does not have a previous spec"
            raise rpc_error("FailedPrecondition", problem)
        try:
            await client.swap_service(service)
        except StateConflict as error:
            if "accept" in error.fields:  # a rollback brings no label
                error.remedy += f" to: swarmpy service rollback {service.spec.name}"
            raise
        return respond({"Warnings": None})
    written = {"Name": service.spec.name, **written}
    result = _convert(written, snapshot)
    if written["Mode"].keys() != mode_of(service.spec).keys():
        raise rpc_error("Unimplemented", "service mode change is not allowed")
    if written["Name"] != service.spec.name:
        raise rpc_error("Unimplemented", "renaming services is not supported")
    require_version(service, version)
    stack = snapshot.stack_of(service)
    spec = write_spec(service.spec, written, snapshot.network_ids_by_name, stack)
    validate_service(spec)
    with handled_by(result.warnings.append), accepted_by_label(spec.labels, service.spec.labels):
        await _prepare(client, spec, snapshot)
        volumes = await _missing_volumes(client, result)
        try:
            async with _translated_errors(), _new_volumes(client, volumes, stack):
                await _log_in(request, result, stack, lambda: client.check_service(spec, service))
                await client.replace_service(service, spec, await _digests(client, service, spec))
        except InUse:
            reject_port_conflict(spec, (await read(client, "services")).rows("services"))
            raise
    return respond({"Warnings": _warnings(result)})


def _warnings(result: Conversion) -> list[str] | None:
    return list(dict.fromkeys(result.warnings)) or None


def _convert(written: Json, snapshot: Snapshot) -> Conversion:
    """Validate and convert a spec. Its network targets are replaced by IDs, as in Docker."""
    for attachment in attachments_of(written):
        attachment["Target"] = find_network(snapshot, attachment.get("Target", "")).id
    reject_invalid(written)
    return to_native(written, {row.id: row.spec.name for row in snapshot.rows("networks")})


async def _prepare(client: Client, spec: ServiceSpec, snapshot: Snapshot) -> None:
    """Store the predefined host network on first use. Docker's clients always see it."""
    if HOST not in snapshot.network_ids and any(one.network == HOST for one in spec.task.networks):
        await ensure_host_network(client)


async def _log_in(
    request: Request, result: Conversion, stack: str, dry_run: Callable[[], Awaitable[object]]
) -> None:
    """Store the request's registry credentials, unless a dry run of the service write fails.

    This comes before the write, since the first task may start before the request returns. Docker
    keeps credentials in the service, so they apply only to its repository and its namespace.
    """
    client, image = client_of(request), result.spec.task.containers[0].image
    registry, repository = registry_of(image), canonical_repository(image)
    header = request.headers.get("x-registry-auth")
    try:
        credentials = parse_registry_auth(header, registry) if header else None
    except InvalidInput as error:
        result.ignore("X-Registry-Auth", error.message)
        return
    if credentials:
        await dry_run()
        try:
            await client.login_registry(repository, *credentials, namespace=stack or NO_STACK)
        except (InvalidInput, PermissionDenied, WrongState) as error:
            result.ignore("X-Registry-Auth", error.message)


def parse_registry_auth(header: str, registry: str) -> tuple[str, str] | None:
    """Return the user name and password, or None if the header has no credentials.

    Raises:
        InvalidInput: they cannot be used. The message never quotes them.
    """
    try:
        config = decode(json.loads(base64.urlsafe_b64decode(header + "==")), AUTH_CONFIG)
        username, _, password = base64.b64decode(config["auth"]).decode().partition(":")
    except ValueError, RecursionError, InvalidInput:
        raise InvalidInput("it is not base64url-encoded JSON with credentials") from None
    username, password = config["username"] or username, config["password"] or password
    if config["identitytoken"]:
        raise InvalidInput("identity tokens are not supported; run swarmpy registry login -n STACK")
    if not (username and password):
        return None
    if registry_name(config["serveraddress"] or registry) != registry:
        raise InvalidInput(f"it is for another registry than {registry}")
    return username, password


async def _digests(client: Client, service: Service, spec: ServiceSpec) -> dict[str, str]:
    """Look up tags if the tasks are replaced anyway: in Docker Swarm, each new task pulls.

    A known database keeps its digest.
    """
    if spec.task != service.spec.task:
        kept = set(filter(is_database_image, digests_for(service)))
        images = [image for image in resolvable_images(spec) if image not in kept]
        with suppress(PermissionDenied):
            resolved = await client.resolve_images(images, service=service.id)
            return dict(resolved.digests)
    return {}


async def _missing_volumes(client: Client, result: Conversion) -> list[VolumeSpec]:
    """Return the volumes to create. As on an engine, an existing one keeps its settings."""
    if not result.volumes:
        return []
    if stack := stack_name(result.spec.labels):  # the label tells it from a Kubernetes claim
        for declared in result.volumes:
            declared.labels.setdefault(STACK_LABEL, stack)
    stored = {row.spec.name: row.spec for row in (await read(client, "volumes")).rows("volumes")}

    def missing() -> Iterator[VolumeSpec]:
        for volume in result.volumes:
            found = stored.get(volume.name)
            if found is None:
                yield volume
            elif (volume.driver or volume.options) and _driver(found) != _driver(volume):
                reason = "it exists with other settings; give the new volume another name"
                result.ignore(f"DriverConfig of volume {volume.name!r}", reason)

    return list(missing())


def _driver(volume: VolumeSpec) -> tuple[str, dict[str, str]]:
    return volume.driver or "local", dict(volume.options)


@asynccontextmanager
async def _new_volumes(
    client: Client, volumes: list[VolumeSpec], stack: str
) -> AsyncIterator[None]:
    """Create volumes, and remove them again if the block fails. No node has them by then."""
    created: list[VolumeSpec] = []
    try:
        for volume in volumes:
            if stack:
                await create_in_stack(client, StackSpec(name=stack, volumes=[volume]))
            else:
                await client.create_volume(volume)
            created.append(volume)
        yield
    except SwarmPyError:
        for volume in created:
            with suppress(SwarmPyError):
                await client.remove_volume(volume.name)
        raise


@asynccontextmanager
async def _translated_errors() -> AsyncIterator[None]:
    try:
        yield
    except NotFound as error:
        if missing := _MISSING_FILE.search(error.message):
            raise rpc_error("InvalidArgument", f"{missing[1]} not found: {missing[2]}") from None
        raise
