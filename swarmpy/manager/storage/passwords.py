"""Finds the database passwords that a deployment or a service update changes without effect."""

from collections.abc import Iterator, Mapping, Sequence

from swarmpy.core.findings.catalogue.storage import INITIAL_PASSWORD_CHANGED
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.storage.changes import DataChange, kept_data_paths
from swarmpy.core.storage.passwords import Version, changed_passwords
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUCCEEDED, Service
from swarmpy.pb.specs_pb2 import SecretSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.store.view import View


def password_findings(
    view: View, change: DataChange, new_secrets: Sequence[SecretSpec] = ()
) -> Iterator[Finding]:
    """Yield a risk for each changed password, unless it returns after a failed deployment."""
    deployed = {secret.name: secret.data for secret in new_secrets}
    for name in sorted(change.before.keys() & change.after.keys() & set(change.updated)):
        paths = list(kept_data_paths(change, name))
        old = _version(view, change.before[name].spec.task, {})
        new = _version(view, change.after[name].spec.task, deployed)
        variables = list(changed_passwords(old, new, paths))
        if variables and (good := _before_failure(view, change.before[name])):
            changed_by_failure = set(changed_passwords(good, old, paths))
            restored = changed_by_failure.difference(changed_passwords(good, new, paths))
            variables = [variable for variable in variables if variable not in restored]
        for variable in variables:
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


def _before_failure(view: View, service: Service) -> Version | None:
    """Return a service as it last succeeded, if it is now as a failed deployment has left it."""
    name = service.spec.name
    revisions = view.stack_revisions.by("stack_id", service.stack_id)
    newest_first = sorted(revisions, key=lambda row: row.number, reverse=True)
    if not newest_first or newest_first[0].outcome != REVISION_OUTCOME_FAILED:
        return None
    if newest_first[0].spec_versions.get(name) != service.spec_version:
        return None  # it was updated since
    good = next((row for row in newest_first if row.outcome == REVISION_OUTCOME_SUCCEEDED), None)
    if good is None:
        return None
    stored = zip(good.spec.secrets, map(view.secrets.find, good.secret_ids), strict=False)
    contents = {secret.name: row.spec.data for secret, row in stored if row is not None}
    tasks = (one.task for one in good.spec.services if one.name == name)
    return next((_version(view, task, contents) for task in tasks), None)
