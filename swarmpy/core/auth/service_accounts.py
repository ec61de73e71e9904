"""How a task uses a service account: the files and variables that its containers get.

Source: https://kubernetes.io/docs/tasks/run-application/access-api-from-pod/
"""

from collections.abc import Mapping
from typing import Final

from swarmpy.core.model.file_versions import is_live
from swarmpy.core.model.pod import all_containers
from swarmpy.pb.objects_pb2 import Account, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec, TokenOptions
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference

DEFAULT_ACCOUNT: Final = "default"
"""Every namespace has this account, without anyone creating it."""
DIRECTORY: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
TOKEN: Final = "token"  # noqa: S105  a file name
CA_CERTIFICATE: Final = "ca.crt"
NAMESPACE: Final = "namespace"
AUTOMOUNTED: Final = (TOKEN, CA_CERTIFICATE, NAMESPACE)
LIFETIME_S: Final = 3600
LIFETIME_MIN_S: Final = 10
LIFETIME_MAX_S: Final = 365 * 86400


def token_key(index: int) -> str:
    """Return the file key of an entry of `ServiceAccountUse.tokens`."""
    return f"{TOKEN}-{index}"


def tokens_of(spec: TaskSpec) -> dict[str, TokenOptions]:
    """Return the tokens that a task's files can refer to, by key."""
    extra = enumerate(spec.service_account.tokens)
    return {TOKEN: TokenOptions(), **{token_key(index): options for index, options in extra}}


def account_files(
    spec: TaskSpec, container: ContainerSpec, account: Account | None
) -> list[FileReference]:
    """Return a container's service account files. The task's setting overrides the account's."""
    files, use = list(container.service_account_files), spec.service_account
    is_wanted = use.automount
    if not use.HasField("automount"):
        is_wanted = account is None or not account.spec.no_automount
    if is_wanted and not _occupies_directory(container):
        files += (
            FileReference(key=key, target=f"{DIRECTORY}/{key}", on_change=FILE_CHANGE_LIVE)
            for key in AUTOMOUNTED
        )
    return files


def _occupies_directory(container: ContainerSpec) -> bool:
    """Return whether a container has its own mount at DIRECTORY, or a read-only one above it."""
    files = (*container.configs, *container.secrets, *container.service_account_files)
    read_only = [mount.target for mount in container.mounts if mount.read_only]
    read_only += (
        file.target.rpartition("/")[0] if file.key and is_live(file) else file.target
        for file in files
    )
    directory = _canonical(DIRECTORY)
    return any(_canonical(mount.target) == directory for mount in container.mounts) or any(
        directory.startswith(_canonical(target)) for target in read_only if target.strip("/")
    )


def _canonical(path: str) -> str:
    """In most images, /var/run is a link to /run."""
    return f"{path.removeprefix('/var') if path.startswith('/var/run') else path}".rstrip("/") + "/"


def file_keys(spec: TaskSpec, account: Account | None) -> set[str]:
    """Return the keys of all service account files of a task."""
    containers = all_containers(spec)
    return {file.key for one in containers for file in account_files(spec, one, account)}


def drop_account_files(spec: TaskSpec) -> str:
    """Let a task whose account does not exist run without a token. Return the warning for that."""
    spec.service_account.automount = False
    for container in all_containers(spec):
        container.ClearField("service_account_files")
    return f'serviceaccount "{spec.service_account.name}" not found, so the pods get no token'


def secret_name(task: Task) -> str:
    """Return the name of the secret in which a node gets a task's files. No stored one has it."""
    return f"for service account {task.spec.service_account.name} (task {task.id})"


def with_account_files(
    task: Task, account: Account | None, secret_id: str, environment: Mapping[str, str]
) -> Task:
    """Return the task as its node gets it, with the account's files as files of a secret."""
    copy = Task()
    copy.CopyFrom(task)
    copy.environment.update(environment)
    for container in all_containers(copy.spec):
        for file in account_files(task.spec, container, account):
            container.secrets.add(
                id="" if is_live(file) else secret_id or "pending",
                name=secret_name(task),
                key=file.key,
                target=file.target,
                on_change=file.on_change,
            )
    return copy
