"""Finds the database passwords that a deployment or a service update changes without effect.

A user who accepts that has changed the password in the database, so no automatic rollback returns
the earlier one.
"""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy

from swarmpy.core.findings.catalogue.storage import INITIAL_PASSWORD_CHANGED
from swarmpy.core.model.file_versions import File, following_references, newest_of, same_content
from swarmpy.core.release.values import Replacement, replace_values
from swarmpy.core.storage.changes import DataChange, kept_data_paths
from swarmpy.core.storage.passwords import Version, changed_passwords, replaced_passwords
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import SecretSpec, ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.store.view import View


def password_findings(
    view: View, change: DataChange, new_secrets: Sequence[SecretSpec] = ()
) -> Iterator[Finding]:
    """Yield a risk for each changed password."""
    deployed = {secret.name: secret.data for secret in new_secrets}
    for name in sorted(change.before.keys() & change.after.keys() & set(change.updated)):
        paths = list(kept_data_paths(change, name))
        old = _version(view, change.before[name].spec.task, {})
        new = _version(view, change.after[name].spec.task, deployed)
        for variable in changed_passwords(old, new, paths):
            yield INITIAL_PASSWORD_CHANGED(name, variable=variable)


def _version(view: View, task: TaskSpec, contents: Mapping[str, bytes]) -> Version:
    """`contents` has those of the task's secrets that take precedence over the stored ones."""

    def read_secret(reference: FileReference) -> bytes | None:
        if reference.name in contents:
            return contents[reference.name]
        secrets = view.secrets
        row = secrets.find(reference.id) or newest_of(secrets.by("family", reference.name))
        return None if row is None else row.spec.data

    return Version(task, read_secret)


def current_passwords(view: View, stack_id: str) -> list[Replacement]:
    """Return the earlier passwords of a stack's databases, each with that of today."""
    found: dict[Replacement, None] = {}
    if not stack_id:
        return []
    for service in view.services.by("stack_id", stack_id):
        current = _version(view, service.spec.task, {})
        for row in view.revisions.by("service_id", service.id):
            earlier = _version(view, row.spec.task, {})
            found.update(dict.fromkeys(replaced_passwords(earlier, current)))
    return list(found)


def has_new_password(old: File, new: File, passwords: Sequence[Replacement]) -> bool:
    """Return whether two versions of a config or secret differ only by a changed password."""
    if not passwords or same_content(old.spec, new.spec):
        return False
    spec = deepcopy(old.spec)
    replace_values(spec, new.spec, passwords)
    return same_content(spec, new.spec)


def keep_passwords(view: View, service: Service, spec: ServiceSpec) -> None:
    """Give a service's earlier spec the database passwords that the service has now."""
    passwords = current_passwords(view, service.stack_id)
    replace_values(spec, service.spec, passwords)
    current = {(table, x.name): x.id for table, x in following_references(service.spec.task)}
    for table, reference in following_references(spec.task):
        files = view.table(table)
        old, new = files.find(reference.id), files.find(current.get((table, reference.name), ""))
        if old and new and has_new_password(old, new, passwords):
            reference.id = new.id
