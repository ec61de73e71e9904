"""Reads configs and secrets: the top-level declarations, and a service's references to them."""

import posixpath
import re
import stat
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.findings.catalogue.manifest import CONTENT_KEPT, POSSIBLE_TYPO, SOURCE_NOT_STORED
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import CHECKOUT
from swarmpy.manifest.compose.context import Context, read_external
from swarmpy.manifest.limits import CONTENT_MAX_BYTES
from swarmpy.manifest.reader import EXTENSION, Reader, as_text
from swarmpy.manifest.scalars import as_integer
from swarmpy.manifest.sops import plaintext, reject_encrypted
from swarmpy.manifest.text_file import read_bytes
from swarmpy.manifest.tree import MappingNode, Scalar, Value, canonical_text, scalars_in
from swarmpy.pb.specs_pb2 import EnvironmentSource
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FILE_CHANGE_ROLL, FileReference

SOURCES = ("file", "content", "environment")
ID_MAX = (1 << 32) - 2
MODE_MAX = 0o7777
CHANGES = {"roll": FILE_CHANGE_ROLL, "live": FILE_CHANGE_LIVE}
DECRYPT_REMEDY = (
    "make it a secret, or set x-swarmpy.decrypt: to true to store it decrypted, "
    "or to false if the application decrypts it"
)


@dataclass(frozen=True, slots=True)
class DeclaredFile:
    """A top-level config or secret."""

    name: str
    """The swarm-wide name."""
    labels: Mapping[str, str]
    data: bytes | None
    """None if it is external or could not be read."""
    entries: Mapping[str, bytes] = field(default_factory=dict)
    template: bool = False
    source_mode: int = 0
    """The permissions of the file that it was read from, if any."""
    source_path: Path | None = None
    """A file that holds exactly `data`, if any."""
    is_inline: bool = False
    """It has `content` or `environment`, which Compose copies into the container."""


def mentioned_names(services: Iterable[Reader]) -> set[str]:
    """Return every string in the keys through which services can use a config or secret."""
    return {
        scalar.text
        for service in services
        for key in ("configs", "secrets", "build", "pre_start", EXTENSION)
        if (entry := service.entries().get(key))
        for scalar in scalars_in(entry.value)
    }


def read_declared(
    file: Reader, kind: str, mentioned: Collection[str], context: Context
) -> dict[str, DeclaredFile]:
    """Return the top-level "configs" or "secrets" by their names in the file.

    One that is not in `mentioned` and whose file or variable is missing is skipped with a warning.
    """
    found: dict[str, DeclaredFile] = {}
    for name, section in file.sections(kind):
        external, explicit_name = read_external(section)
        extension = section.section(EXTENSION)
        decrypt = _read_decrypt(extension, kind)
        entries = _entries(extension, context, decrypt=decrypt) if extension else {}
        stored = explicit_name or (name if external else context.stored_name(name))
        data = raw = None
        if external:
            _refuse_content(section)
        elif not entries and _keeps_content(section, kind, stored, context):
            data = b""
        else:
            raw = b"" if entries else _data(section, context, is_used=name in mentioned)
            with section.problems.tolerate("" if name in mentioned else "no service uses it"):
                data = _decrypted(raw, section, context, decrypt=decrypt)
        if kind == "secrets":
            _warn_if_inline(name, section, context)
        template = section.choice("template_driver", {"golang": True}, default=False)
        labels = section.string_map("labels")
        section.done(dict.fromkeys(("driver", "driver_opts"), "use file, content or environment"))
        path = _source_path(section, context) if data else None
        plain_path = path if data == raw else None
        is_inline = section.has("content") or section.has("environment")
        found[name] = DeclaredFile(
            stored, labels, data, entries, template, _mode(path), plain_path, is_inline
        )
    return found


def _read_decrypt(extension: Reader | None, kind: str) -> bool | None:
    """A config has no default: its application may decrypt it, and the API returns its content."""
    if extension and extension.has("decrypt"):
        return extension.boolean("decrypt")
    return True if kind == "secrets" else None


def _decrypted(
    data: bytes | None, section: Reader, context: Context, *, decrypt: bool | None
) -> bytes | None:
    """Return the content to deploy if sops encrypted it, or None after recording why not."""
    if not data or decrypt is False:
        return data
    key = next(key for key in SOURCES if section.has(key))
    name = "the content" if key == "content" else section.text(key)
    try:
        if decrypt is None:
            reject_encrypted(data, name, DECRYPT_REMEDY)
        elif context.is_text_only:
            reject_encrypted(data, name)
        else:
            return plaintext(data, name)
    except InvalidManifest as error:
        section.error(key, error.message, remedy=error.remedy or "")
        return None
    return data


def _source_path(section: Reader, context: Context) -> Path | None:
    if context.is_text_only or not section.has("file"):
        return None
    return context.resolve(section.text("file"), section.position_of("file"))


def _mode(path: Path | None) -> int:
    try:
        return stat.S_IMODE(path.stat().st_mode) if path else 0
    except OSError, ValueError:
        return 0


def _keeps_content(section: Reader, kind: str, stored: str, context: Context) -> bool:
    """In a single text, a deployed object with `file` or an unset variable keeps its content."""
    sources = [key for key in SOURCES if section.has(key)]
    if sources not in (["file"], ["environment"]) or stored not in (context.deployed or {}).get(
        kind, ()
    ):
        return False
    text = section.text(sources[0])
    if sources == ["environment"] and text in context.variables(section.position_of(sources[0])):
        return False
    context.kept.append((kind.removesuffix("s"), stored))
    what = "is not read here; the deployed content is kept"
    section.problems.warn(
        section.position_of(sources[0]), section.path_of(sources[0]), what, CONTENT_KEPT
    )
    return True


def _warn_if_inline(name: str, section: Reader, context: Context) -> None:
    """Warn about an inline secret. The stack's source text is then not stored."""
    extension = section.section(EXTENSION)
    keys = extension.section("keys") if extension else None
    inline = [key for key in keys.names() if _is_inline(keys, key)] if keys else []
    if section.has("content") or inline:
        context.inline_secrets.append(name)
        what = "has inline content, so the Compose file's text is not stored with the stack"
        section.problems.warn(section.place, section.path, what, SOURCE_NOT_STORED)


def _is_inline(keys: Reader, key: str) -> bool:
    value = keys.value(key)
    return not isinstance(value, MappingNode) or "content" in value.entries


def _refuse_content(section: Reader) -> None:
    for key in SOURCES:
        if section.has(key):
            section.error(key, "cannot be combined with external", remedy="remove one of them")


def _data(section: Reader, context: Context, *, is_used: bool = True) -> bytes | None:
    """Return the content of a config or secret, or None after recording why there is none."""
    sources = [key for key in SOURCES if section.has(key)]
    if len(sources) != 1:
        what = f"has both {' and '.join(sources)}" if sources else "has no source"
        section.problems.add(section.place, section.path, what, "file, content or environment")
        return None
    key = sources[0]
    text, place = section.text(key), section.position_of(key)
    if key == "content":
        data = text.encode()
    elif key == "environment" and (value := context.variable(text, place)) is not None:
        data = value.encode(errors="surrogateescape")
    elif context.is_text_only:
        what = "files and variables of the server cannot be used here"
        remedy = (
            f"set {text} under Variables"
            if key == "environment"
            else "use environment with a variable"
        )
        section.error(key, what, remedy=f"{remedy}, or use external or swarmpy stack deploy")
        return None
    else:
        try:
            if key == "environment":
                remedy = "export it, or set it in .env"
                remedy = (
                    "store it: add --env-file FILE to stack follow" if CHECKOUT.get() else remedy
                )
                raise InvalidManifest(f"variable {text} is not set", remedy=remedy)  # noqa: TRY301
            data = read_bytes(context.path(text, place), CONTENT_MAX_BYTES, text)
        except InvalidManifest as error:
            with section.problems.tolerate("" if is_used else "no service uses it"):
                section.error(key, error.message, remedy=error.remedy or "")
            return None
    if len(data) > CONTENT_MAX_BYTES:
        section.error(key, f"is larger than {CONTENT_MAX_BYTES >> 20} MiB", remedy="split it")
        return None
    if key != "content":
        context.budget.charge(place, characters=len(data))
    return data


def _entries(extension: Reader, context: Context, *, decrypt: bool | None) -> dict[str, bytes]:
    """Return key -> data for `x-swarmpy.keys`. A value is a string, or a mapping with a source."""
    entries: dict[str, bytes] = {}
    keys = extension.section("keys")
    for key in keys.names() if keys else ():
        value = keys.value(key) if keys else None
        if keys and isinstance(value, MappingNode):
            section = Reader(value, keys.path_of(key), keys.problems)
            data = _data(section, context)
            entries[key] = _decrypted(data, section, context, decrypt=decrypt) or b""
            section.done()
        elif keys:
            entries[key] = keys.text(key).encode()
    extension.done()
    return entries


def read_sources(
    service: Reader, configs: Mapping[str, DeclaredFile], secrets: Mapping[str, DeclaredFile]
) -> list[EnvironmentSource]:
    """Return the variables that `x-swarmpy.environment_from` takes from configs and secrets."""
    extension = service.section(EXTENSION)
    sources = []
    for section in extension.readers("environment_from") if extension else ():
        kinds = [kind for kind in ("config", "secret") if section.has(kind)]
        if len(kinds) != 1:
            section.error("config", "invalid source", "exactly one of config and secret")
        source = EnvironmentSource(
            variable=section.text("variable"),
            prefix=section.text("prefix"),
            optional=section.boolean("optional"),
        )
        for kind, declared in (("config", configs), ("secret", secrets)):
            if kind in kinds:
                reference = source.config if kind == "config" else source.secret
                name = section.text(kind)
                if name not in declared:
                    section.error(kind, f"{name!r} is not declared")
                    continue
                reference.name, reference.key = declared[name].name, section.text("key")
        sources.append(source)
    return sources


def read_references(
    service: Reader, kind: str, declared: Mapping[str, DeclaredFile]
) -> list[FileReference]:
    """Return a service's "configs" or "secrets", keeping the last one for each target.

    The default targets are /NAME and /run/secrets/NAME.
    """
    root = "/run/secrets/" if kind == "secrets" else "/"
    by_target: dict[str, tuple[str, Value, FileReference]] = {}
    for path, item in service.items(kind):
        if isinstance(item, MappingNode):
            reference = _long_reference(Reader(item, path, service.problems))
        else:
            reference = FileReference(name=as_text(item, path, service.problems) or "")
        target = reference.target or reference.name
        reference.target = target if target.startswith("/") else root + target
        if ".." in target.split("/"):
            reference.target = posixpath.normpath(reference.target)
        by_target[posixpath.normpath(reference.target)] = path, item, reference
    references = []
    for path, item, reference in by_target.values():
        if reference.name in declared:
            reference.name = declared[reference.name].name
            references.append(reference)
        else:
            what, remedy = f"{reference.name!r} is not declared", f"add it to the top-level {kind}"
            service.problems.add(item.place, path, what, remedy=remedy)
    return references


def _long_reference(section: Reader) -> FileReference:
    mode = read_mode(section)
    reference = FileReference(
        name=section.text("source"),
        target=section.text("target"),
        uid=_owner(section, "uid"),
        gid=_owner(section, "gid"),
        mode=mode or 0,
        no_permissions=mode == 0,
    )
    if (extension := section.section(EXTENSION)) is not None:
        reference.key = extension.text("key")
        reference.version = extension.integer("version")
        reference.on_change = extension.choice("update", CHANGES, FILE_CHANGE_ROLL)
        extension.done()
    section.done()
    return reference


def _owner(section: Reader, key: str) -> int:
    """Return a `uid` or `gid`. Like Compose, this does not look up a name in the image."""
    name = section.text(key)
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_.-]*", name):
        return section.integer(key, most=ID_MAX) if name else 0
    if name != "root":
        section.warn_ignored({key: f"the file belongs to root; write the numeric ID of {name}"})
    return 0


def read_mode(section: Reader) -> int | None:
    """Return the permission bits under `mode`, or None if there are none.

    A string is octal. A YAML number is octal only with a leading 0 or 0o: 256 means 0400.
    """
    value, text = section.value("mode"), section.text("mode")
    if not isinstance(value, Scalar) or not text:
        return None
    if value.plain:
        mode = as_integer(canonical_text(value))
    else:
        octal = re.fullmatch(r"\+?(?:0o)?([0-7]{1,20})", text)
        mode = int(octal[1], 8) if octal else None
    if mode is None or not 0 <= mode <= MODE_MAX:
        section.error("mode", f"found {text!r}", "octal permissions such as 0440")
        return None
    may_be_octal = value.plain and re.fullmatch("[1-7][0-7]{2,3}", text)
    if may_be_octal and (_is_usual_mode(int(text, 8)) or not _is_usual_mode(mode)):
        what = f"{text} is decimal and means {mode:04o}, write 0{text} if you meant octal"
        section.problems.warn(value.place, section.path_of("mode"), what, POSSIBLE_TYPO)
    return mode


def _is_usual_mode(mode: int) -> bool:
    """Return whether the owner can read, writers can read, and rights narrow towards others."""
    owner, group, others = mode >> 6 & 7, mode >> 3 & 7, mode & 7
    narrows = owner & group == group and group & others == others
    writers_can_read = all(bits & 6 != 2 for bits in (group, others))
    return mode == 0o1777 or (mode <= 0o777 and owner >= 4 and narrows and writers_can_read)
