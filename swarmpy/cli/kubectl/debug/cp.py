"""`kubectl cp`: copy files and directories to or from a container, which must have tar."""

import io
import tarfile
from pathlib import Path
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.objects import find_pods
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.task_lookup import find_native, in_project, pick_task
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied, TaskRefused
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.pb.objects_pb2 import Service

app = verb()

BYTES_MAX = 256 << 20
"""Size limit of one copy, because the archive is held in memory."""
WORKLOAD_PREFIXES = ("deployment/", "statefulset/", "daemonset/")
"""These begin TYPE/NAME. Any other name with a slash is NAMESPACE/POD."""
ContainerOption = Annotated[
    str, typer.Option("--container", "-c", help="Container name. Default: the first container.")
]


@app.command(cls=Verb)
def cp(
    source: Annotated[str, typer.Argument(metavar="SOURCE")],
    target: Annotated[str, typer.Argument(metavar="TARGET")],
    container: ContainerOption = "",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Copy files and directories to or from a container.

    Name a service, a task or a pod: cp notes.txt shop_web:/tmp; cp web-0:/var/log ./log
    """
    remote_source, remote_target = _parse_remote_path(source), _parse_remote_path(target)
    if (remote_source is None) == (remote_target is None):
        raise InvalidInput(
            "exactly one of SOURCE and TARGET must be in a container",
            remedy="write it as SERVICE:PATH or POD:PATH",
        )
    pod, path = remote_source or remote_target or ("", "")
    if "/" in pod and not pod.startswith(WORKLOAD_PREFIXES):
        namespace, _, pod = pod.partition("/")
    with SyncClient.connect() as client:
        task_id = _find_task(client, pod, namespace)
        if remote_source:
            _download(client, task_id, container, path, Path(target))
        else:
            _upload(client, task_id, container, Path(source), path)


def _find_task(client: SyncClient, name: str, namespace: str) -> str:
    """Return the id of a pod's task, or else of a service's."""
    try:
        return str(find_pods(client, name, Selection(namespace))[0]["metadata"]["uid"])
    except NotFound, PermissionDenied:
        found = find_native(client, in_project(client, name))
        if found is None:
            raise
        return pick_task(client, found).id if isinstance(found, Service) else found.id


def _parse_remote_path(text: str) -> tuple[str, str] | None:
    """Split POD:PATH into pod and path. Return None for a local path."""
    pod, colon, path = text.partition(":")
    return (pod, path) if colon and path and not pod.startswith((".", "/")) else None


def _run(
    client: SyncClient, task: str, container: str, argv: list[str], stdin: bytes | None = None
) -> bytes:
    """Run a command in the container and return its stdout. Raises TaskRefused if it fails."""
    stdout, stderr = bytearray(), bytearray()
    for output in client.exec(task, argv, stdin=stdin, container=container):
        stdout += output.stdout
        stderr += output.stderr
        _check_size(len(stdout))
        if output.error or (output.exited and output.exit_code):
            message = stderr.decode(errors="replace").strip()
            raise TaskRefused(output.error or message or f"{argv[0]} failed in the container")
    return bytes(stdout)


def _check_size(length: int) -> None:
    if length > BYTES_MAX:
        raise InvalidInput(
            f"the archive is larger than {BYTES_MAX >> 20} MiB", remedy="copy it in parts"
        )


def _download(client: SyncClient, task: str, container: str, path: str, target: Path) -> None:
    directory, _, name = path.rstrip("/").rpartition("/")
    argv = ["tar", "cf", "-", "-C", directory or "/", name]
    tar_data = _run(client, task, container, argv)
    destination = target / name if target.is_dir() else target
    with tarfile.open(fileobj=io.BytesIO(tar_data)) as archive:
        for member in archive:
            member.name = (destination.name + member.name.removeprefix(name)).lstrip("/")
            extract(archive, member, destination)


def extract(archive: tarfile.TarFile, member: tarfile.TarInfo, destination: Path) -> None:
    """Extract a member whose name starts with that of `destination`. Raises InvalidInput."""
    path = (destination.parent / member.name).resolve()
    if not path.is_relative_to(destination.resolve()):
        raise InvalidInput(f"the container sent {member.name!r}, which is outside {destination}")
    try:
        archive.extract(member, destination.parent, filter="data")
    except tarfile.FilterError as error:
        raise InvalidInput(f"cannot copy from the container: {error}") from None


def _upload(client: SyncClient, task: str, container: str, source: Path, path: str) -> None:
    if not source.exists():
        raise InvalidInput(f"{source} does not exist")
    try:
        _run(client, task, container, ["test", "-d", path])
        directory, name = path, source.resolve().name
    except TaskRefused:
        directory, _, name = path.rpartition("/")
    tar_data = io.BytesIO()
    with tarfile.open(fileobj=tar_data, mode="w") as archive:
        archive.add(source, arcname=name)
    _check_size(tar_data.tell())
    _run(client, task, container, ["tar", "xf", "-", "-C", directory or "/"], tar_data.getvalue())
