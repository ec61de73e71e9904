"""Decodes object metadata and label selectors (matchLabels and matchExpressions)."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from swarmpy.core.model.labels import OPERATORS
from swarmpy.core.validation.access import NAME as ROLE_NAME
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.slash_comments import OBVIOUS_COMMENT
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import (
    LABEL_OPERATOR_IN,
    LabelSelector,
)


def read_selector(item: Reader, key: str) -> LabelSelector:
    """Return the selector under `key`. An absent selector has no requirements."""
    selector = LabelSelector()
    section = item.section(key)
    if section is None:
        return selector
    labels = section.section("matchLabels")
    if labels is not None:
        selector.labels.update(read_selected_labels(labels))
    for expression in section.readers("matchExpressions"):
        selector.requirements.add(
            key=expression.text("key"),
            operator=expression.choice("operator", OPERATORS, LABEL_OPERATOR_IN),
            values=expression.texts("values"),
        )
    section.done()
    return selector


def read_selected_labels(labels: Reader) -> dict[str, str]:
    """Return the labels that a selector requires.

    kubectl sends a `//` comment as part of the string. Such a selector would match nothing, so it
    is rejected, as in Kubernetes.
    """
    selected = {name: text or "" for name, text in labels.texts_by_key().items()}
    for name, text in selected.items():
        if OBVIOUS_COMMENT.search(text):
            labels.error(name, f"invalid label value {text!r}", remedy="write comments with #")
    return selected


SERVER_SET_FIELDS = (
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "generation",
    "managedFields",
    "resourceVersion",
    "selfLink",
    "uid",
)
"""Metadata fields that a cluster sets. They are accepted and ignored."""
IGNORED = {
    "finalizers": "deletion does not wait for finalizers",
    "ownerReferences": "objects are not deleted with their owners",
}
TRANSIENT_ANNOTATIONS = frozenset(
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
        """The object's name in the swarm."""
        return f"{self.namespace}_{self.name}"

    @property
    def stored_annotations(self) -> dict[str, str]:
        """The annotations to store: all except those that tools rewrite on every change."""
        return {
            key: self.annotations[key]
            for key in self.annotations
            if key not in TRANSIENT_ANNOTATIONS
        }


def read_metadata(
    item: Reader,
    context: DecodeContext,
    *,
    require_name: bool = True,
    allows_colons: bool = False,
    is_prefixed: bool = True,
    own_name_max: int = 0,
) -> Metadata:
    """Read `metadata`. For a template, pass `require_name=False`.

    `is_prefixed` is whether the object's native name includes a namespace. With `own_name_max`,
    that limit applies to the name alone, instead of 63 characters for both.
    """
    section = item.section("metadata")
    if section is None:
        if require_name:
            item.error("metadata", "is missing", "the object's name", "add metadata: {name: NAME}")
        return Metadata("", context.namespace, {}, {})
    for key in SERVER_SET_FIELDS:
        section.value(key)
    context.ignore(section, IGNORED)
    prefix = section.text("generateName")
    generated = prefix + context.generate_suffix() if prefix and context.generate_suffix else ""
    metadata = Metadata(
        name=section.text("name") or generated,
        namespace=context.namespace_of(section),
        labels=_read_string_map(section, "labels"),
        annotations=_read_string_map(section, "annotations"),
    )
    if require_name:
        _check_name(section, metadata, allows_colons=allows_colons)
        if is_prefixed and not allows_colons:
            _check_length(section, metadata, own_name_max)
    section.done()
    return metadata


def _read_string_map(section: Reader, key: str) -> dict[str, str]:
    inner = section.section(key)
    return {name: text or "" for name, text in inner.texts_by_key().items()} if inner else {}


def _check_name(section: Reader, metadata: Metadata, *, allows_colons: bool) -> None:
    if not metadata.name:
        has_generate_name = section.has("generateName")
        message = (
            "is missing, and generateName cannot be used here"
            if has_generate_name
            else "is missing"
        )
        remedy = "add it or use create" if has_generate_name else "add it"
        section.error("name", message, "the object's name", remedy)
    elif allows_colons and ROLE_NAME.fullmatch(metadata.name):
        pass
    elif not _NAME.fullmatch(metadata.name):
        expected = "lower-case letters, digits, '-' and '.'"
        section.error("name", f"found {metadata.name!r}", expected, "rename it")


def _check_length(section: Reader, metadata: Metadata, own_name_max: int) -> None:
    if own_name_max and len(metadata.name) > own_name_max:
        message = f"is {len(metadata.name)} characters long"
        section.error("name", message, f"at most {own_name_max}", "shorten it")
    elif not own_name_max and len(metadata.stored_name) > 63:
        message = f"is {len(metadata.stored_name)} characters long including its namespace"
        section.error("name", message, "at most 63", "shorten it")
