"""Variables and labels of a container: written there, and in files that it names."""

from __future__ import annotations

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.dotenv import read_dotenv, read_raw
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.tree import Fields, Items, Value

FORMATS = {"raw": read_raw}


def read_environment(service: Reader, context: Context) -> dict[str, str]:
    """Return env_file's variables, then environment's; a bare NAME is taken from outside."""
    found = _from_files(service, "env_file", context)
    found.update(service.pairs("environment"))
    outside = context.environment
    return {
        key: outside.get(key, "") if value is None else value
        for key, value in found.items()
        if value is not None or key in outside
    }


def read_labels(service: Reader, context: Context) -> dict[str, str]:
    """Return label_file's labels, then those of `labels`."""
    found = _from_files(service, "label_file", context)
    return {key: value or "" for key, value in found.items()} | service.filled("labels")


def _from_files(service: Reader, key: str, context: Context) -> dict[str, str | None]:
    value = service.value(key)
    if value is None:
        return {}
    found: dict[str, str | None] = {}
    items = service.items(key) if isinstance(value, Items) else [(service.path_of(key), value)]
    for path, item in items:
        found.update(_from_file(item, path, service, context))
    return found


def _from_file(item: Value, path: str, service: Reader, context: Context) -> dict[str, str | None]:
    is_required, read = True, read_dotenv
    if isinstance(item, Fields):
        section = Reader(item, path, service.problems)
        name, is_required = section.text("path"), section.boolean("required", default=True)
        read = section.choice("format", FORMATS, read_dotenv)
        section.done()
    else:
        name = as_text(item, path, service.problems) or ""
    if not name:
        return {}
    try:
        return read(context.path(name, item.place).read_text(), name)
    except (OSError, UnicodeDecodeError) as error:
        if is_required or not isinstance(error, FileNotFoundError):
            why = getattr(error, "strerror", "it is not UTF-8")
            service.problems.add(item.place, path, f"{name}: {why}")
    except InvalidManifest as error:
        service.problems.add(item.place, path, error.message)
    return {}
