"""Resolves the config, secret and network names in a service spec to ids."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.file_versions import (
    File,
    config_references,
    family_of,
    following_references,
    is_live,
    same_content,
    secret_references,
    version_number,
)
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.pb.objects_pb2 import Config, CronJob, Network, Secret, Service
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import FileReference


@dataclass(frozen=True, slots=True)
class NameIndex:
    """Maps the names that a spec can refer to onto ids. A network id also maps to itself."""

    networks: Mapping[str, str]
    configs: Mapping[str, str]
    secrets: Mapping[str, str]
    files_by_id: Mapping[str, File] = field(default_factory=dict)
    """Configs and secrets by id, for resolving versions and keys."""

    @classmethod
    def of(
        cls, networks: Iterable[Network], configs: Iterable[Config], secrets: Iterable[Secret]
    ) -> NameIndex:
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
        networks = {
            object_id: name for name, object_id in self.networks.items() if name != object_id
        }
        return networks | {object_id: row.spec.name for object_id, row in self.files_by_id.items()}

    def with_files(
        self,
        configs: Mapping[str, str],
        secrets: Mapping[str, str],
        rows: Iterable[File] = (),
    ) -> NameIndex:
        """Return a copy with additional files, which take precedence over the existing ones."""
        return NameIndex(
            self.networks,
            {**self.configs, **configs},
            {**self.secrets, **secrets},
            {**self.files_by_id, **{row.id: row for row in rows}},
        )


def _files(files: Iterable[Config] | Iterable[Secret]) -> dict[str, str]:
    """Map each stored name to its id, and each family name to the id of its newest version."""
    exact: dict[str, str] = {}
    newest: dict[str, tuple[int, str]] = {}
    for file in files:
        exact[file.spec.name] = file.id
        name = family_of(file)
        newest[name] = max(newest.get(name, (0, "")), (version_number(file), file.id))
    return {**exact, **{name: object_id for name, (_, object_id) in newest.items()}}


def resolve_references(
    spec: ServiceSpec, names: NameIndex, stored: Service | None = None
) -> ServiceSpec:
    """Return a copy of `spec` in which every file reference, except live ones, has an id.

    A reference that already has a known id keeps it, so a spec that is read and written back
    still refers to the same version. A pod template that the `stored` service has, or had before
    its last update, keeps its ids, because other ids would replace its pods.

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
    remedy = "create the missing objects, or correct the names"
    if missing:
        remedy += "; a network must come from swarmpy network create, not docker network create"
    key_errors: list[str] = []
    known = _known_template(spec.task, names, stored)
    if known is not None:
        resolved.task.CopyFrom(known)
    references = _references_with_paths(resolved.task) if known is None else ()
    for field_path, kind, reference, is_optional in references:
        object_id = _resolve(kind, reference, names)
        if not object_id and not is_optional:
            missing.append(f"{field_path}.name: {_not_found_message(kind, reference)}")
        elif object_id in names.files_by_id and not is_optional:
            key_errors.extend(
                _missing_key_errors(field_path, kind, reference, names.files_by_id[object_id])
            )
    lines = [f"{spec.name}: {line}" for line in (*missing, *key_errors)]
    if missing:
        raise NotFound("\n".join(lines), remedy=remedy)
    if key_errors:
        raise InvalidInput(
            "\n".join(lines), remedy="correct the key, or add it to the config or secret"
        )
    return resolved


def keep_equal_versions(resolved: TaskSpec, stored: TaskSpec, names: NameIndex) -> None:
    """Let references keep the version that `stored` has, if the resolved one has the same content.

    A rollback returns to an old version, and a newer copy of it is no reason to replace tasks.
    """
    if resolved == stored or follows_kubernetes_rules(resolved):
        return
    in_use = {(table, one.name): one.id for table, one in following_references(stored)}
    for table, reference in following_references(resolved):
        old = names.files_by_id.get(in_use.get((table, reference.name), ""))
        new = names.files_by_id.get(reference.id)
        if old and new and old.id != new.id and same_content(old.spec, new.spec):
            reference.id = old.id


def _known_template(task: TaskSpec, names: NameIndex, stored: Service | None) -> TaskSpec | None:
    """Return the service's current or previous pod template, if only file versions differ."""
    if stored is None or not follows_kubernetes_rules(task):
        return None
    wanted = _without_versions(task, names)
    known = (stored.spec.task, stored.previous_spec.task)
    return next((one for one in known if _without_versions(one, names) == wanted), None)


def _without_versions(task: TaskSpec, names: NameIndex) -> TaskSpec:
    """Return a copy without the ids that each pod resolves for itself."""
    copy = TaskSpec()
    copy.CopyFrom(task)
    for _, kind, reference, _ in _references_with_paths(copy):
        file = names.files_by_id.get(_resolve(kind, reference, names))
        if file is None or (not reference.version and is_resolved_per_pod(reference, file)):
            reference.ClearField("id")
    return copy


def is_resolved_per_pod(reference: FileReference, file: File) -> bool:
    """A templated config holds downward API files, which are a part of one pod template."""
    return reference.name == family_of(file) and not file.spec.template


def missing_keys(task: TaskSpec, file: File) -> list[str]:
    """Return the keys that a task requires of a config or secret, and that this version lacks."""
    source = ("config" if isinstance(file, Config) else "secret", family_of(file))
    required = {
        reference.key
        for kind, reference in required_files(task)
        if (kind, reference.name) == source and not reference.version
    }
    return sorted(required - {"", *file.spec.entries})


def required_files(task: TaskSpec) -> list[tuple[str, FileReference]]:
    """Return (kind, reference) of each config and secret that a task cannot start without."""
    return [(kind, one) for _, kind, one, optional in _references_with_paths(task) if not optional]


def _references_with_paths(task: TaskSpec) -> Iterator[tuple[str, str, FileReference, bool]]:
    """Yield (path, kind, reference, whether it is optional) for every reference of a task."""
    named = [
        (f"task.containers[{i}]", container_spec)
        for i, container_spec in enumerate(task.containers)
    ]
    named += [
        (f"task.init_containers[{i}]", container_spec)
        for i, container_spec in enumerate(task.init_containers)
    ]
    for path, container in named:
        for n, reference in enumerate(container.configs):
            yield f"{path}.configs[{n}]", "config", reference, reference.optional
        for n, reference in enumerate(container.secrets):
            yield f"{path}.secrets[{n}]", "secret", reference, reference.optional
        for n, mount in enumerate(container.mounts):
            if mount.project.HasField("secret"):
                yield f"{path}.mounts[{n}].project.secret", "secret", mount.project.secret, False
        for n, source in enumerate(container.environment_from):
            kind = source.WhichOneof("source")
            if kind is not None:
                reference = source.config if kind == "config" else source.secret
                yield f"{path}.environment_from[{n}].{kind}", kind, reference, source.optional


def _resolve(kind: str, reference: FileReference, names: NameIndex) -> str:
    """Set the reference's id. Return the id of the version it currently resolves to, or ""."""
    ids = names.configs if kind == "config" else names.secrets
    if is_live(reference):
        reference.id = ""
        return ids.get(reference.name, "")
    file_type = Config if kind == "config" else Secret
    is_known = (
        isinstance(names.files_by_id.get(reference.id), file_type) or reference.id in ids.values()
    )
    if not is_known:
        reference.id = ids.get(reference.name, "")
    if reference.version:
        reference.id = _pinned(file_type, reference, names)
    return reference.id


def _pinned(file_type: type[File], reference: FileReference, names: NameIndex) -> str:
    for file in names.files_by_id.values():
        is_of_family = isinstance(file, file_type) and family_of(file) == reference.name
        if is_of_family and version_number(file) == reference.version:
            return file.id
    return ""


def _not_found_message(kind: str, reference: FileReference) -> str:
    if reference.version:
        return f"{kind} {reference.name!r} has no version {reference.version}"
    return f"{kind} {reference.name!r} not found"


def _missing_key_errors(
    field_path: str, kind: str, reference: FileReference, file: File
) -> Iterator[str]:
    """Yield an error if the config or secret lacks the key that the reference names."""
    if reference.key and reference.key not in file.spec.entries:
        available = ", ".join(sorted(file.spec.entries)) or "none (it is a single file)"
        problem = f"{kind} {reference.name!r} has no key {reference.key!r}"
        yield f"{field_path}.key: {problem}; available keys: {available}"


def task_spec(owner: Service | CronJob) -> TaskSpec:
    """Return the task template of a service or cron job."""
    return owner.spec.task if isinstance(owner, Service) else owner.spec.job.task


def files_of(specs: Iterable[ServiceSpec]) -> frozenset[str]:
    """Return the ids of the configs and secrets that resolved specs use.

    Live references and pods may use any version, and so have the family's name.
    """
    return frozenset(
        key
        for spec in specs
        for file in file_references(spec.task)
        for key in (file.id or file.name, follows_kubernetes_rules(spec.task) and file.name)
        if key
    )


def networks_of(specs: Iterable[ServiceSpec]) -> frozenset[str]:
    """Return the names or ids of the networks that specs refer to."""
    return frozenset(attachment.network for spec in specs for attachment in spec.task.networks)


def file_references(task: TaskSpec) -> Iterator[FileReference]:
    """Yield every reference of a task to a config or a secret."""
    yield from config_references(task)
    yield from secret_references(task)
