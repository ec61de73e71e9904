"""The risks that follow from comparing a deployment with the revision that runs."""

from collections.abc import Collection, Iterable, Iterator, Sequence

from swarmpy.core.findings.catalogue import origin
from swarmpy.core.findings.catalogue.values import VARIABLE_EMPTIED
from swarmpy.core.findings.consent import Consent
from swarmpy.core.findings.file_entries import unused_entries
from swarmpy.core.findings.policy import SEVERITY_NAMES
from swarmpy.core.stack.origin import is_rejected
from swarmpy.pb.control_pb2 import DeployStackRequest, StackChange
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import StackRevision


def deployment_consent(
    request: DeployStackRequest, revisions: Sequence[StackRevision], stack_fail_on: Iterable[str]
) -> Consent:
    """Return what a deployment accepts and refuses. `revisions` are its stack's, oldest first."""
    fail_on = [*stack_fail_on]
    if request.fail_on:
        fail_on.append(SEVERITY_NAMES[request.fail_on])
    if request.revision or request.applies_variables:
        return Consent(request.accept, request.spec.name, None, fail_on)
    running = next((row for row in reversed(revisions) if not is_rejected(row)), None)
    entries = unused_entries(request.spec, running)
    used = running.spec.accept if running else ()
    return Consent(request.accept, request.spec.name, entries, fail_on, used)


def removed_workloads(changes: Iterable[StackChange]) -> list[str]:
    removed = (change for change in changes if change.action == "removed")
    return [change.name for change in removed if change.kind in {"service", "cron job"}]


def foreign_removals(findings: Iterable[Finding], changes: Iterable[StackChange]) -> list[Finding]:
    """Return a risk if a deployment from another project or other files removes a workload."""
    codes = {origin.PROJECT_CHANGED.code, origin.FILES_CHANGED.code}
    names = removed_workloads(changes)
    if names and any(one.code in codes for one in findings):
        return [origin.SERVICE_REMOVED(*names)]
    return []


def emptied_variables(
    empty: Collection[str], revisions: Sequence[StackRevision]
) -> Iterator[Finding]:
    """Yield a risk for each of a file's `empty` variables that the running revision has set."""
    for row in reversed(revisions):
        if row.HasField("inputs") and not is_rejected(row):
            # A revision of 0.7 names only the variables from a shell or an env file.
            had_value = row.inputs.set_variables or row.inputs.local_variables
            yield from map(VARIABLE_EMPTIED, sorted(set(empty).intersection(had_value)))
            return
