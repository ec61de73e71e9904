"""Decodes volumes that project files: configMap, secret, downwardAPI and projected.

The files are updated in place, as in Kubernetes.
"""

import re
from collections.abc import Callable, Mapping, MutableSequence, Sequence
from functools import partial
from typing import Literal

from swarmpy.core.auth.service_accounts import CA_CERTIFICATE, LIFETIME_MAX_S, token_key
from swarmpy.core.container.downward_api import METADATA_FIELDS
from swarmpy.kubernetes.decode.pod.downward_api import COMPLETION_INDEX_IN_FILES, read_field
from swarmpy.kubernetes.decode.pod.resources import AmountResolver, read_amount
from swarmpy.kubernetes.decode.pod.scope import PodScope, read_reference
from swarmpy.kubernetes.decode.pod.volume_mount import VolumeMount
from swarmpy.kubernetes.pod_fields import COMPLETION_INDEX
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference

type Field = Literal["configs", "secrets", "service_account_files"]
type Mounter = Callable[[ContainerSpec, VolumeMount], None]

ROOT_CA = "kube-root-ca.crt"
"""In Kubernetes, a ConfigMap in every namespace. Here the node gets its file with the token."""
MODE_HINT = "permissions such as 0440, or 288"
IGNORED_SOURCES = {
    "clusterTrustBundle": "trust bundles are not supported",
    "podCertificate": "pod certificates are not supported",
}
_FIXED_OWNER = "the owner of these files cannot be chosen"
_NOT_IN_KEY = re.compile(r"[^A-Za-z0-9._-]")


def file_volume(field: Field, key: str) -> Callable[[str, Reader, PodScope], Mounter]:
    """Return the decoder for a configMap or secret volume, whose object is named under `key`."""

    def read(_name: str, section: Reader, scope: PodScope) -> Mounter:
        source, files = _source(field, _files(section, scope, key), scope)

        def add_mount(container: ContainerSpec, mount: VolumeMount) -> None:
            _mount_files(getattr(container, source), files, mount)

        return add_mount

    return read


def downward_volume(name: str, section: Reader, scope: PodScope) -> Mounter:
    """Read a downwardAPI volume. The pod's node expands the templates in its files."""
    mode = _read_mode(section, "defaultMode", 0)
    scope.context.ignore(section, {"defaultUser": _FIXED_OWNER})
    files = _downward_api_files(scope.part_name(name), section, scope, mode)

    def add_mount(container: ContainerSpec, mount: VolumeMount) -> None:
        _mount_files(container.configs, files, mount)

    return add_mount


def _downward_api_files(
    name: str, section: Reader, scope: PodScope, mode: int
) -> list[FileReference]:
    """Return the downward API files, and add the config called `name` that holds them."""
    spec = ConfigSpec(name=name, template=True)
    files = []
    for item in section.readers("items"):
        path = item.text("path")
        key = _NOT_IN_KEY.sub(lambda found: f"_{ord(found[0]):x}", path.replace("/", "."))
        file_mode = _read_mode(item, "mode", mode)
        scope.context.ignore(item, {"user": _FIXED_OWNER})
        file = FileReference(name=name, key=key, target=path, mode=file_mode, follows_pod=True)
        field, amount = item.section("fieldRef"), item.section("resourceFieldRef")
        if field is not None:
            text = read_field(field, scope).replace(COMPLETION_INDEX, COMPLETION_INDEX_IN_FILES)
            spec.entries[key] = text.encode()
            if field.text("fieldPath").startswith(METADATA_FIELDS):
                file.pod_field = field.text("fieldPath")
        elif amount is not None:
            scope.deferred.append(partial(_fill, spec, key, read_amount(amount, scope.context)))
        else:
            item.error("fieldRef", "is missing", "fieldRef or resourceFieldRef")
        files.append(file)
    scope.configs.append(spec)
    return _last_per_path(files)


def _last_per_path(files: Sequence[FileReference]) -> list[FileReference]:
    return list({file.target: file for file in files}.values())


def _fill(
    spec: ConfigSpec, key: str, resolve: AmountResolver, containers: Mapping[str, ContainerSpec]
) -> None:
    text, field = resolve(containers)
    spec.entries[key] = text.encode()
    for container in containers.values():
        for reference in container.configs:
            if (reference.name, reference.key) == (spec.name, key):
                reference.pod_field = field


def projected_volume(name: str, section: Reader, scope: PodScope) -> Mounter:
    """Read a volume that holds the files of several ConfigMaps and Secrets."""
    mode = _read_mode(section, "defaultMode", 0)
    scope.context.ignore(section, {"defaultUser": _FIXED_OWNER})
    sources: list[tuple[Field, list[FileReference]]] = []
    for number, source in enumerate(section.readers("sources")):
        fields: tuple[tuple[Field, str], ...] = (("configs", "configMap"), ("secrets", "secret"))
        for field, key in fields:
            inner = source.section(key)
            if inner is not None:
                sources.append(_source(field, _files(inner, scope, "name", mode), scope))
                inner.done()
        downward_api = source.section("downwardAPI")
        if downward_api is not None:
            config_name = scope.part_name(f"{name}-{number}")
            sources.append(("configs", _downward_api_files(config_name, downward_api, scope, mode)))
            downward_api.done()
        if (token := source.section("serviceAccountToken")) is not None:
            sources.append(("service_account_files", [_token_file(token, scope)]))
        scope.context.ignore(source, IGNORED_SOURCES)

    def add_mount(container: ContainerSpec, mount: VolumeMount) -> None:
        if mount.sub_path and sum(not files[0].target for _, files in sources if files) > 1:
            problem = "subPath is not supported with several sources that have no items"
            section.error("sources", problem, remedy="list the keys of each source under items")
        for field, files in sources:
            _mount_files(getattr(container, field), files, mount)

    return add_mount


def _source(
    field: Field, files: list[FileReference], scope: PodScope
) -> tuple[Field, list[FileReference]]:
    """Return the container field for the files of a ConfigMap or Secret, and its references."""
    if field != "configs" or files[0].name != f"{scope.namespace}_{ROOT_CA}":
        return field, files
    return "service_account_files", [
        FileReference(
            key=file.key or CA_CERTIFICATE,
            target=file.target or CA_CERTIFICATE,
            on_change=FILE_CHANGE_LIVE,
        )
        for file in files
    ]


def _token_file(section: Reader, scope: PodScope) -> FileReference:
    """Read a projected token, and add it to the pod's."""
    key = token_key(len(scope.account.tokens))
    lifetime_s = min(section.integer("expirationSeconds", 0), LIFETIME_MAX_S)
    scope.account.tokens.add(audience=section.text("audience"), lifetime_s=lifetime_s)
    path = section.text("path")
    if not path:
        section.error("path", "is missing", "the name of the token's file")
    scope.context.ignore(section, {"user": _FIXED_OWNER})
    section.done()
    return FileReference(key=key, target=path, on_change=FILE_CHANGE_LIVE)


def permissions(text: str) -> int | None:
    """Parse permission bits: octal with a leading 0, as in YAML 1.1, otherwise decimal."""
    digits = text.removeprefix("0o")
    base = 8 if text.startswith("0") else 10
    try:
        bits = int(digits, base)
    except ValueError:
        return None
    return bits if 0 <= bits <= 0o777 else None


def _read_mode(section: Reader, key: str, default: int) -> int:
    mode = section.scalar(key, MODE_HINT, permissions, default)
    if not mode and section.has(key):
        message = "0 is not supported; 0644 is used"
        section.problems.warn(section.position_of(key), section.path_of(key), message)
    return mode


def _files(section: Reader, scope: PodScope, key: str, mode: int = 0) -> list[FileReference]:
    """Return the projected files. Their targets are relative to the mount path."""
    base = read_reference(section, scope.namespace, key)
    base.mode = _read_mode(section, "defaultMode", mode)
    scope.context.ignore(section, {"defaultUser": _FIXED_OWNER})
    base.on_change = FILE_CHANGE_LIVE
    base.optional = section.boolean("optional")
    files = []
    for item in section.readers("items"):
        reference = FileReference()
        reference.CopyFrom(base)
        reference.key, reference.target = item.text("key"), item.text("path")
        reference.mode = _read_mode(item, "mode", base.mode)
        scope.context.ignore(item, {"user": _FIXED_OWNER})
        files.append(reference)
    return _last_per_path(files) or [base]


def _mount_files(
    references: MutableSequence[FileReference], files: Sequence[FileReference], mount: VolumeMount
) -> None:
    """Add the files under the mount path. With a subPath, add only that file or directory."""
    for file in files:
        reference = FileReference()
        reference.CopyFrom(file)
        reference.follows_pod &= not mount.sub_path
        if not mount.sub_path:
            reference.target = f"{mount.path}/{file.target}" if file.target else mount.path
        elif file.target in {"", mount.sub_path}:
            reference.key = file.key or mount.sub_path
            reference.target = mount.path
            reference.ClearField("on_change")  # subPath mounts are not updated, as in Kubernetes
        elif file.target.startswith(f"{mount.sub_path}/"):
            reference.target = mount.path + file.target.removeprefix(mount.sub_path)
        else:
            continue
        references.append(reference)
