"""Resolves the config, secret and network names in a service spec to ids."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.file_versions import (
    File,
    config_references,
    family_of,
    is_live,
    number_of,
    secret_references,
)
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.pb.objects_pb2 import Config, CronJob, Network, Secret, Service
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference


@dataclass(frozen=True, slots=True)
class Names:
    """Maps the names that a spec can refer to onto ids. A network id also maps to itself."""

    networks: Mapping[str, str]
    configs: Mapping[str, str]
    secrets: Mapping[str, str]
    rows: Mapping[str, File] = field(default_factory=dict)
    """Configs and secrets by id, for resolving versions and keys."""

    @classmethod
    def of(
        cls, networks: Iterable[Network], configs: Iterable[Config], secrets: Iterable[Secret]
    ) -> Names:
        """Build the index from these objects."""
        known = {row.spec.name: row.id for row in networks}
        rows: list[File] = [*(configs := list(configs)), *(secrets := list(secrets))]
        return cls(
            {**{i: i for i in known.values()}, **known},
            _files(configs),
            _files(secrets),
            {row.id: row for row in rows},
        )

    def by_id(self) -> dict[str, str]:
        """Return display names by id."""
        networks = {row_id: name for name, row_id in self.networks.items() if name != row_id}
        return networks | {row_id: row.spec.name for row_id, row in self.rows.items()}

    def with_files(
        self,
        configs: Mapping[str, str],
        secrets: Mapping[str, str],
        rows: Iterable[File] = (),
    ) -> Names:
        """Return a copy with additional files, which take precedence over the existing ones."""
        return Names(
            self.networks,
            {**self.configs, **configs},
            {**self.secrets, **secrets},
            {**self.rows, **{row.id: row for row in rows}},
        )


def _files(rows: Iterable[Config] | Iterable[Secret]) -> dict[str, str]:
    """Map each stored name to its id, and each family name to the id of its newest version."""
    exact: dict[str, str] = {}
    newest: dict[str, tuple[int, str]] = {}
    for row in rows:
        exact[row.spec.name] = row.id
        name = family_of(row)
        newest[name] = max(newest.get(name, (0, "")), (number_of(row), row.id))
    return {**exact, **{name: row_id for name, (_, row_id) in newest.items()}}


def resolve_references(spec: ServiceSpec, names: Names) -> ServiceSpec:
    """Return a copy of `spec` in which every file reference, except live ones, has an id.

    A reference that already has a known id keeps it, so a spec that is read and written back
    still refers to the same version.

    Raises:
        NotFound: one line for each name that does not exist.
        InvalidInput: one line for each key that the config or secret does not have.
    """
    resolved = ServiceSpec()
    resolved.CopyFrom(spec)
    missing = [
        f"task.networks[{i}].network: network {attachment.network!r} not found"
        for i, attachment in enumerate(resolved.task.networks)
        if attachment.network not in names.networks
    ]
    keyless: list[str] = []
    for where, kind, reference, is_optional in _placed(resolved.task):
        row_id = _resolve(kind, reference, names)
        if not row_id and not is_optional:
            missing.append(f"{where}.name: {_what_is_missing(kind, reference)}")
        elif row_id in names.rows and not is_optional:
            keyless.extend(_keyless(where, kind, reference, names.rows[row_id]))
    lines = [f"{spec.name}: {line}" for line in (*missing, *keyless)]
    if missing:
        raise NotFound("\n".join(lines), remedy="create the missing objects, or correct the names")
    if keyless:
        raise InvalidInput(
            "\n".join(lines), remedy="correct the key, or add it to the config or secret"
        )
    return resolved


def _placed(task: TaskSpec) -> Iterator[tuple[str, str, FileReference, bool]]:
    """Yield (path, kind, reference, whether it is optional) for every reference of a task."""
    named = [(f"task.containers[{i}]", one) for i, one in enumerate(task.containers)]
    named += [(f"task.init_containers[{i}]", one) for i, one in enumerate(task.init_containers)]
    for path, container in named:
        for n, reference in enumerate(container.configs):
            yield f"{path}.configs[{n}]", "config", reference, reference.optional
        for n, reference in enumerate(container.secrets):
            yield f"{path}.secrets[{n}]", "secret", reference, reference.optional
        for n, source in enumerate(container.environment_from):
            kind = source.WhichOneof("source")
            if kind is not None:
                reference = source.config if kind == "config" else source.secret
                yield f"{path}.environment_from[{n}].{kind}", kind, reference, source.optional


def _resolve(kind: str, reference: FileReference, names: Names) -> str:
    """Set the reference's id. Return the id of the version it currently resolves to, or ""."""
    ids = names.configs if kind == "config" else names.secrets
    if is_live(reference):
        reference.id = ""
        return ids.get(reference.name, "")
    of_kind = Config if kind == "config" else Secret
    is_known = isinstance(names.rows.get(reference.id), of_kind) or reference.id in ids.values()
    if not is_known:
        reference.id = ids.get(reference.name, "")
    if reference.version:
        reference.id = _pinned(of_kind, reference, names)
    return reference.id


def _pinned(of_kind: type[File], reference: FileReference, names: Names) -> str:
    for row in names.rows.values():
        is_of_family = isinstance(row, of_kind) and family_of(row) == reference.name
        if is_of_family and number_of(row) == reference.version:
            return row.id
    return ""


def _what_is_missing(kind: str, reference: FileReference) -> str:
    if reference.version:
        return f"{kind} {reference.name!r} has no version {reference.version}"
    return f"{kind} {reference.name!r} not found"


def _keyless(where: str, kind: str, reference: FileReference, row: File) -> Iterator[str]:
    """Yield an error if the config or secret lacks the key that the reference names."""
    if reference.key and reference.key not in row.spec.entries:
        there = ", ".join(sorted(row.spec.entries)) or "none (it is a single file)"
        what = f"{kind} {reference.name!r} has no key {reference.key!r}"
        yield f"{where}.key: {what}; available keys: {there}"


def task_spec(row: Service | CronJob) -> TaskSpec:
    """Return the task template of a service or cron job."""
    return row.spec.task if isinstance(row, Service) else row.spec.job.task


def files_of(specs: Iterable[ServiceSpec]) -> frozenset[str]:
    """Return the ids of the configs and secrets that resolved specs use (names for live ones)."""
    return frozenset(file.id or file.name for spec in specs for file in file_references(spec.task))


def networks_of(specs: Iterable[ServiceSpec]) -> frozenset[str]:
    """Return the names or ids of the networks that specs refer to."""
    return frozenset(one.network for spec in specs for one in spec.task.networks)


def file_references(task: TaskSpec) -> Iterator[FileReference]:
    """Yield every reference of a task to a config or a secret."""
    yield from config_references(task)
    yield from secret_references(task)
