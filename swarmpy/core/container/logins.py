"""Decides which stored registry logins apply to an image.

A login has a prefix, "HOST[:PORT][/PATH]", and belongs to one namespace or to the whole swarm.
"""

from collections.abc import Iterable

from swarmpy.core.container.images import canonical_repository, images_of, registry_name
from swarmpy.core.model.service import NO_STACK
from swarmpy.pb.objects_pb2 import RegistryCredential, Task

API_PATHS = frozenset({"v1", "v2"})
LOGIN_COMMAND = "`swarmpy registry login {} --username USER --namespace {}`"


def login_prefix(text: str) -> str:
    """Normalize a prefix or a registry's URL: "https://index.docker.io/v1/" gives "docker.io"."""
    path = text.strip().rpartition("://")[2].rstrip("/").split("/")[1:]
    if path and path[0] in API_PATHS and (len(path) == 1 or "://" in text):
        del path[0]
    return "/".join([registry_name(text), *path]).lower()


def covers(prefix: str, image: str) -> bool:
    """Return whether an image's repository starts with the whole components of a prefix."""
    return f"{canonical_repository(image)}/".startswith(f"{prefix}/")


def best_login(
    logins: Iterable[RegistryCredential], image: str, namespace: str
) -> RegistryCredential | None:
    """Return the longest match among the logins of a namespace, or with "", of the swarm."""
    found = (one for one in logins if one.namespace == namespace and covers(one.registry, image))
    return max(found, key=lambda one: len(one.registry), default=None)


def logins_for(
    logins: Iterable[RegistryCredential], image: str, namespace: str
) -> list[RegistryCredential]:
    """Return the logins to try in order: the namespace's best one, and the swarm's."""
    rows = list(logins)
    return list(filter(None, (best_login(rows, image, one) for one in (namespace or NO_STACK, ""))))


def logins_of_task(logins: Iterable[RegistryCredential], task: Task) -> list[RegistryCredential]:
    """Return all logins that a task may use."""
    rows = list(logins)
    images = images_of(task.spec) if rows else ()
    return [one for image in images for one in logins_for(rows, image, task.stack_name)]
