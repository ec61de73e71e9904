"""The metadata of an object: its name, its namespace, and what it is labelled with."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from swarmpy.core.validation.access import NAME as ROLE_NAME
from swarmpy.core.validation.errors import NAME
from swarmpy.kubernetes.decode.context import Context
from swarmpy.manifest.reader import Reader

WRITTEN_BY_MACHINES = (
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "generation",
    "managedFields",
    "resourceVersion",
    "selfLink",
    "uid",
)
"""Besides what people write. A name that is there is not made up."""
IGNORED = {
    "finalizers": "nothing waits for them",
    "ownerReferences": "objects go when they are deleted themselves",
}
REWRITTEN = frozenset(
    {"deployment.kubernetes.io/revision", "kubectl.kubernetes.io/last-applied-configuration"}
)
_NAME = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?")


@dataclass(frozen=True, slots=True)
class Metadata:
    name: str
    namespace: str
    labels: Mapping[str, str]
    annotations: Mapping[str, str]

    @property
    def stored_name(self) -> str:
        """What the object is called in the swarm."""
        return f"{self.namespace}_{self.name}"

    @property
    def notes(self) -> dict[str, str]:
        """The annotations that are kept: all that no program writes anew each time."""
        return {key: self.annotations[key] for key in self.annotations if key not in REWRITTEN}


def read_metadata(
    item: Reader, context: Context, *, is_whole: bool = True, has_colons: bool = False
) -> Metadata:
    """Return what `metadata` says. Of a template, which is no object, it need not say a name."""
    section = item.section("metadata")
    if section is None:
        if is_whole:
            item.fault("metadata", "is missing", "the object's name", "add metadata: {name: NAME}")
        return Metadata("", context.namespace, {}, {})
    for key in WRITTEN_BY_MACHINES:
        section.value(key)
    context.ignore(section, IGNORED)
    beginning = section.text("generateName")
    made_up = beginning + context.new_ending() if beginning and context.new_ending else ""
    metadata = Metadata(
        name=section.text("name") or made_up,
        namespace=context.namespace_of(section),
        labels=_texts(section, "labels"),
        annotations=_texts(section, "annotations"),
    )
    if is_whole:
        _check_name(section, metadata, has_colons=has_colons)
    section.done()
    return metadata


def _texts(section: Reader, key: str) -> dict[str, str]:
    inner = section.section(key)
    return {name: text or "" for name, text in inner.texts_by_key().items()} if inner else {}


def _check_name(section: Reader, metadata: Metadata, *, has_colons: bool) -> None:
    if not metadata.name:
        is_open = section.has("generateName")
        what = "is left to be made up" if is_open else "is missing"
        remedy = "write it, or use create" if is_open else "write it"
        section.fault("name", what, "the object's name", remedy)
    elif has_colons and ROLE_NAME.fullmatch(metadata.name):
        pass
    elif not _NAME.fullmatch(metadata.name):
        expected = "lower-case letters, digits, '-' and '.'"
        section.fault("name", f"found {metadata.name!r}", expected, "rename it")
    elif not NAME.fullmatch(metadata.stored_name):
        what = f"is {len(metadata.stored_name)} characters long with its namespace"
        section.fault("name", what, "at most 63", "shorten it")
