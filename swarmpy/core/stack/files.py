"""Plans the changes to a stack's configs and secrets. See model/file_versions.py for versioning."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from swarmpy.core.findings.catalogue.rollout import EMPTY_SECRET
from swarmpy.core.model.file_versions import (
    contents,
    family_of,
    new_version,
    newest_of,
    next_number,
    same_content,
)
from swarmpy.errors import AlreadyExists, InvalidInput
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec


@dataclass(frozen=True, slots=True)
class FilePlan[R: (Config, Secret)]:
    """The changes to a stack's configs, or to its secrets."""

    ids: dict[str, str]
    """Name in the manifest -> id of the desired version."""
    create: tuple[R, ...]
    actions: dict[str, str]
    """Name in the manifest -> "created", "updated" or "unchanged"."""
    obsolete: tuple[R, ...]
    """Versions that the manifest no longer uses. Some may still be referenced."""


def plan_files[R: (Config, Secret)](
    file_type: type[R],
    desired: Iterable[ConfigSpec | SecretSpec],
    existing: Sequence[R],
    stack_id: str,
    new_id: Callable[[], str],
    should_prune: Callable[[str], bool],
) -> FilePlan[R]:
    """Return the versions to create and those that the manifest no longer uses.

    A file that is missing from the manifest is only dropped if `should_prune` accepts its name.

    Raises:
        AlreadyExists: an object outside the stack has one of the names.
    """
    names = {file.spec.name for file in existing}
    foreign: set[str] = set()
    revisions: dict[str, list[R]] = {}
    for file in existing:
        if file.stack_id == stack_id:
            revisions.setdefault(family_of(file), []).append(file)
        else:
            foreign.update((file.spec.name, family_of(file)))
    ids: dict[str, str] = {}
    create: list[R] = []
    actions: dict[str, str] = {}
    for spec in desired:
        name = spec.name
        if name in foreign:
            raise _name_conflict(file_type.__name__.lower(), name)
        newest = newest_of(revisions[name]) if name in revisions else None
        if newest is not None and same_content(newest.spec, spec):
            ids[name], actions[name] = newest.id, "unchanged"
            continue
        ids[name], actions[name] = new_id(), "created" if newest is None else "updated"
        number = next_number(name, newest, names.__contains__)
        create.append(new_version(file_type, ids[name], spec, number, stack_id))
        create[-1].standalone = newest is not None and newest.standalone
    desired_ids = set(ids.values())
    obsolete = [
        file
        for name, versions in revisions.items()
        if name in ids or should_prune(name)
        for file in versions
        if file.id not in desired_ids
    ]
    return FilePlan(ids, tuple(create), actions, tuple(obsolete))


def _name_conflict(kind: str, name: str) -> AlreadyExists:
    return AlreadyExists(
        f"{kind} {name!r} already exists outside this stack",
        remedy=f"rename it in the stack, or remove it: swarmpy {kind} rm {name}",
    )


def check_empty_secret(spec: SecretSpec, stored: Secret | None, *, refuse: bool) -> list[Finding]:
    """Return a warning for each value of a secret that is empty, and was not in `stored`.

    White space counts as empty, because `echo "$UNSET" > file` writes a newline.

    Raises:
        InvalidInput: `refuse` is set, and an empty value would replace one with content.
    """
    old = {} if stored is None else contents(stored.spec)
    new, warnings = contents(spec), []
    for key, data in new.items():
        if data.strip() or (key in old and not old[key].strip()):
            continue
        what = f"key {key} of secret {spec.name}" if key else f"secret {spec.name}"
        had_content = key in old or (not key and any(one.strip() for one in old.values()))
        if had_content and refuse:
            raise InvalidInput(
                f"{what} would become empty",
                remedy="check the file or variable that it comes from; "
                "if this is intended, pass --allow-empty-secrets",
            )
        warnings.append(EMPTY_SECRET(spec.name, key=key, secret_text=what))
    return warnings
