"""Label selectors: {matchLabels: {...}, matchExpressions: [...]}."""

from __future__ import annotations

from swarmpy.kubernetes.decode.slash_comments import OBVIOUS_COMMENT
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import (
    LABEL_OPERATOR_DOES_NOT_EXIST,
    LABEL_OPERATOR_EXISTS,
    LABEL_OPERATOR_IN,
    LABEL_OPERATOR_NOT_IN,
    LabelSelector,
)

OPERATORS = {
    "In": LABEL_OPERATOR_IN,
    "NotIn": LABEL_OPERATOR_NOT_IN,
    "Exists": LABEL_OPERATOR_EXISTS,
    "DoesNotExist": LABEL_OPERATOR_DOES_NOT_EXIST,
}


def read_selector(item: Reader, key: str) -> LabelSelector:
    """Return the selector under `key`; an absent one asks for nothing."""
    found = LabelSelector()
    section = item.section(key)
    if section is None:
        return found
    labels = section.section("matchLabels")
    if labels is not None:
        found.labels.update(read_selected_labels(labels))
    for expression in section.readers("matchExpressions"):
        found.requirements.add(
            key=expression.text("key"),
            operator=expression.choice("operator", OPERATORS, LABEL_OPERATOR_IN),
            values=expression.texts("values"),
        )
    section.done()
    return found


def read_selected_labels(labels: Reader) -> dict[str, str]:
    """Return the labels that a selector requires.

    kubectl sends a `//` comment as part of the string. Such a selector would match nothing, so it
    is rejected, as in Kubernetes.
    """
    found = {name: text or "" for name, text in labels.texts_by_key().items()}
    for name, text in found.items():
        if OBVIOUS_COMMENT.search(text):
            labels.fault(name, f"invalid label value {text!r}", remedy="write comments with #")
    return found
