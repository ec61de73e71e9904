"""What the last release's manual shows still exists, unless the changelog names its removal.

tests/e2e/upgrade/test_upgrade.py also compares the routes and metrics of running daemons.
"""

import pkgutil
import re
import subprocess

import pytest

from tests.release import surface
from tests.release.checkout import LATEST, NO_HISTORY, RELEASES, ROOT
from tests.release.compare import breaking_changes

NOW_CAUSES = (
    "AnonymousDataLeft", "BackupNeedsRepository", "BackupServiceAmbiguous", "BackupServiceMissing",
    "DataHidden", "DirectoryStartsEmpty", "EarlierDataUnused", "EarlierDirectoryUnused",
    "EditsConflict", "EditsNotDelivered", "ExternalVolumeMissing", "FailoverNeedsOtherData",
    "LocalFilesNotSent", "MigrationSkipped", "OtherCopiesUnused", "OutsideWriter",
    "OverrideNotRead", "PathDataElsewhere", "PathNotBound", "PathNotShared", "PathSplit",
    "PerNodeUnprotected", "PodMountDropped", "StandbyConstrained", "SuccessorStartsEmpty",
    "TagMovedSinceRemoval", "UpdateInterruptsMigration", "UpdateStartsEmpty", "VolumeSplit",
)  # fmt: skip
DELIBERATE_BREAKS = {
    "return_stack: removed": "return_stack",
    "swarmpy.errors.Clash: removed": "Clash",
    "deploy_loaded: default of resolve_image changed from 'always' to None": "resolve_image",
    "deploy_stack: default of resolve_image changed from 'always' to None": "resolve_image",
    "FilesNotSent: removed": "FilesNotSent",
    "BackendTlsUnsupported: removed": "BackendTlsUnsupported",
    "OutcomeNotAwaited: removed": "OutcomeNotAwaited",
    "SettingsKept: removed": "SettingsKept",
    "TrustedHeadersUnsupported: removed": "TrustedHeadersUnsupported",
    "UndeclaredObjectsRemoved: removed": "UndeclaredObjectsRemoved",
    "VolumesDeleted: removed": "VolumesDeleted",
    "RollbackWithoutDataProtection: removed": "RollbackWithoutDataProtection",
    "RestartedAfterSuccess: removed": "RestartedAfterSuccess",
    "WritableLayerReset: removed": "WritableLayerReset",
    "SidecarRestarted: removed": "SidecarRestarted",
    "IngressClassUndefined: removed": "IngressClassUndefined",
    "OpenIdentityHeader: removed": "OpenIdentityHeader",
    "RunAsNonRootIgnored: removed": "RunAsNonRootIgnored",
    "swarmpy.v1.CopyCheck.removed_hostname: removed": "removed_hostname",
    "RestorePointUploading: removed": "RestorePointUploading",
    **{f"{code}: removed": code for code in NOW_CAUSES},
}
"""Each break since the last release, and the name under which the changelog gives its step."""
SAMPLES = {
    surface.sdk: ("deploy", "swarmpy.client.wait.Outcome.state", "swarmpy.errors.Conflict"),
    surface.command_line: ("swarmpy kubectl rollout undo --to-revision", "swarmpy stack deploy -c"),
    surface.protobuf: ("swarmpy.v1.Control.DeployStack", "swarmpy.v1.RaftAppend.runs"),
    surface.codes: ("RouteExposed", "NodeDown"),
    surface.compose_keys: ("ingress.weight",),
    surface.routes: ("/swarm/unlockkey",),
    surface.words: ("SWARMPY_HOST", "NodeDown"),
    surface.metrics: ("swarmpy_ingress_requests_total", "swarmpy_node_ready"),
    surface.entry_points: ("swarmpy.daemon",),
}
"""Each section, with names which show that it was really collected."""


@pytest.fixture(scope="module")
def released():
    try:
        return surface.files_of_commit(RELEASES[LATEST])
    except subprocess.CalledProcessError, FileNotFoundError:
        pytest.skip(NO_HISTORY)


def test_only_the_deliberate_breaks_differ_from_the_last_release(released):
    current, changes = surface.files_of_checkout(), set()
    before = {read: read(released) for read in SAMPLES}
    before[surface.protobuf] = surface.without_reserved(before[surface.protobuf], current)
    before[surface.words] = surface.shown(before[surface.words], released)
    for read, samples in SAMPLES.items():
        assert set(samples) - before[read].keys() == set()
        changes.update(breaking_changes(before[read], read(current)))
    assert changes == DELIBERATE_BREAKS.keys()


def test_the_names_in_the_last_releases_examples_can_be_imported(released):
    names = surface.imported_names(released)
    assert {"swarmpy.SyncClient", "swarmpy.manifest.load.load_stack"} <= names
    for name in names:
        pkgutil.resolve_name(name)


def test_the_changelog_names_each_deliberate_break():
    unreleased = (ROOT / "CHANGELOG.md").read_text().partition(f"\n## {LATEST}")[0]
    named = set(re.findall(r"\w+", " ".join(re.findall(r"`([^`\n]+)`", unreleased))))
    assert set(DELIBERATE_BREAKS.values()) - named == set()


def test_flags_are_read_from_a_commands_help():
    page = """## swarmpy x

```
Arguments:
  NAME...  [required]

Options:
  -t, --tty / -T, --no-tty  Use a
                            terminal.
  --order stop-first|start-first
                            The order.  [required]
```
"""
    switch = {"takes_value": False, "choices": []}
    assert surface.command_line({"docs/reference/cli.md": page}) == {
        "swarmpy x": {"required": ["argument 1", "--order"]},
        "swarmpy x argument 1": {"repeatable": True},
        **{f"swarmpy x {flag}": switch for flag in ("-t", "--tty", "-T", "--no-tty")},
        "swarmpy x --order": {"takes_value": True, "choices": ["stop-first", "start-first"]},
    }


@pytest.mark.parametrize(
    ("before", "after", "breaks"),
    [
        ("a, b=1", "a, b=1, c=2, *, d=3", False),
        ("a, /", "renamed", False),
        ("*, a, b", "b, a=1", False),
        ("a", "renamed", True),
        ("a, b", "b, a", True),
        ("a", "*, a", True),
        ("a", "a, b", True),
        ("a=1", "a", True),
        ("a=1", "a=2", True),
        ("**more", "a=1", True),
    ],
)
def test_signature_changes_are_classified(before, after, breaks):
    old, new = ({"f": {"parameters": surface.parameters(f"f({x})")}} for x in (before, after))
    assert bool(breaking_changes(old, new)) == breaks


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({"x": {}}, {"y": {}}, ["x: removed"]),
        ({"x": {"number": 4}}, {"x": {"number": 5}}, ["x: number changed from 4 to 5"]),
        ({"x": {"required": []}}, {"x": {"required": ["-c"]}}, ["x: -c is now required"]),
        ({"x": {"choices": ["a", "b"]}}, {"x": {"choices": ["a", "c"]}}, ["x: choices lost b"]),
        ({"x": {"repeatable": False}}, {"x": {"repeatable": True}, "y": {}}, []),
    ],
)
def test_other_changes_are_classified(before, after, expected):
    assert breaking_changes(before, after) == expected
