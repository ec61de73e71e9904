"""Validates configs, secrets, and a container's references to configs and secrets."""

import posixpath
import re
from collections.abc import Iterable

from swarmpy.core.container.templates.template import FUNCTIONS, check_template
from swarmpy.core.model.binds import PROJECT_FILE_LABEL
from swarmpy.core.validation.errors import LONG_NAME, NAME, ErrorList
from swarmpy.pb.specs_pb2 import (
    ConfigSpec,
    ContainerSpec,
    SecretSpec,
)
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FILE_CHANGE_ROLL, FileChange, FileReference

DATA_MAX_BYTES = 1024 * 1024
"""Limit for all keys together. Every manager keeps the data in memory."""
PROJECT_FILE_MAX_BYTES = 16 << 20
KEYS_MAX = 1000
_KEY = re.compile(r"(?!\.\.)[A-Za-z0-9._-]{1,253}")


def data_size(spec: ConfigSpec | SecretSpec) -> int:
    """Return the size in bytes of a config's or secret's contents, over all keys."""
    entries = spec.entries  # iterating an empty map is much slower than testing it
    return len(spec.data) + (sum(map(len, entries.values())) if entries else 0)


def check_data(spec: ConfigSpec | SecretSpec, errors: ErrorList) -> None:
    """Validate a config or secret spec."""
    errors.check_name("name", spec.name, LONG_NAME)
    size = data_size(spec)
    if spec.entries:
        _check_keys(spec, errors)
    limit = PROJECT_FILE_MAX_BYTES if PROJECT_FILE_LABEL in spec.labels else DATA_MAX_BYTES
    if size > limit:
        errors.add("data", f"has {size} bytes", f"at most {limit}", "use a volume")
    if spec.template:
        for key, data in {"data": spec.data, **spec.entries}.items():
            path = "data" if key == "data" else f"entries[{key}]"
            _check_template(path, data, errors)


def _check_keys(spec: ConfigSpec | SecretSpec, errors: ErrorList) -> None:
    if spec.data:
        errors.reject("data", "cannot be combined with entries", "remove one of them")
    for key in sorted(spec.entries):
        if not _KEY.fullmatch(key) or key == ".":
            expected = "letters, digits, '-', '_' and '.', without a leading '..'"
            errors.add("entries", f"has the key {key!r}", expected, "rename it")
    if len(spec.entries) > KEYS_MAX:
        errors.add("entries", f"has {len(spec.entries)} keys", f"at most {KEYS_MAX}", "split it")


def check_files(
    field: str, files: Iterable[FileReference], errors: ErrorList, *, merges: bool = False
) -> None:
    """Validate the file references in `field`, which is "configs" or "secrets".

    With `merges`, several may project all their keys into one directory, as in a Kubernetes pod.
    """
    targets: list[str] = []
    for i, file in enumerate(files):
        at = errors.under(f"{field}[{i}]")
        if not (merges and file.on_change == FILE_CHANGE_LIVE and not file.key):
            targets.append(file.target)
        check_reference(field, file, at)
        at.check_target("target", file.target)
        if file.mode > 0o7777:
            at.add("mode", f"is {file.mode:#o}", "permission bits up to 0o7777", "change it")
        if file.on_change not in FileChange.values():
            at.add("on_change", f"is {file.on_change}", "roll or live", "correct it")
        if file.on_change == FILE_CHANGE_LIVE:
            _check_live(file, at)
    errors.check_unique(field, targets)


def check_reference(field: str, file: FileReference, errors: ErrorList) -> None:
    """Validate the name and key of a config or secret reference."""
    if not NAME.match(file.name):
        errors.add("name", f"is {file.name!r}", f"the name of one of the {field}", "set it")
    if file.key and not _KEY.fullmatch(file.key):
        errors.add("key", f"is {file.key!r}", "one of its keys", "correct it")


def check_environment_from(container: ContainerSpec, errors: ErrorList) -> None:
    """Validate environment variables that are taken from configs and secrets."""
    for i, source in enumerate(container.environment_from):
        at = errors.under(f"environment_from[{i}]")
        kind = source.WhichOneof("source")
        if kind is None:
            at.add("source", "is missing", "a config or a secret", "set one")
            continue
        reference = source.config if kind == "config" else source.secret
        check_reference(f"{kind}s", reference, at.under(kind))
        if reference.on_change != FILE_CHANGE_ROLL:
            problem = "is live, but the environment of a running process cannot change"
            at.reject(f"{kind}.on_change", problem, "use roll or mount it as a file")
        for field in ("variable", "prefix"):
            name = getattr(source, field)
            if "=" in name or "\0" in name:
                at.add(field, f"is {name!r}", "a name without '='", "rename it")
        if source.variable and source.prefix:
            at.reject("prefix", "cannot be combined with variable", "remove it")
        if reference.key and not source.variable:
            at.reject("variable", "is required when a key is selected", "set a variable name")


def _check_live(file: FileReference, errors: ErrorList) -> None:
    if file.version:
        errors.reject("version", "cannot be pinned when on_change is live", "remove one of them")
    if posixpath.dirname(file.target) == "/" and file.key:
        errors.reject(
            "target",
            f"is {file.target!r}, but a live file needs a directory of its own",
            f"use {posixpath.join('/config', file.target.lstrip('/'))}",
        )
    if posixpath.basename(file.target).startswith(".."):
        errors.add(
            "target", f"is {file.target!r}", "a file name without a leading '..'", "rename it"
        )


def _check_template(path: str, data: bytes, errors: ErrorList) -> None:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        errors.reject(path, "is not UTF-8 text, so it cannot be a template", "unset template")
    else:
        errors.check_parses(path, lambda: check_template(text, FUNCTIONS))
