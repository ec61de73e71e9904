from __future__ import annotations

import json
from typing import Any

from swarmpy.kubernetes.apiserver.last_applied import ANNOTATION, LastApplied, without_annotation

WEB: dict[str, Any] = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web", "uid": "u", "labels": {"a": "b"}},
    "spec": {"replicas": 3, "revisionHistoryLimit": 10, "template": {"spec": {"containers": []}}},
    "status": {"replicas": 3},
}


def _annotation(applied: LastApplied, obj: dict[str, Any]) -> Any:
    return applied.annotate(obj)["metadata"]["annotations"][ANNOTATION]


def test_the_annotation_has_only_the_requested_fields() -> None:
    manifest = json.loads(_annotation(LastApplied(), WEB))
    assert manifest["spec"] == {"template": {"spec": {"containers": []}}}
    assert manifest["metadata"] == {"name": "web"}
    assert "status" not in manifest


def test_the_original_text_is_returned_while_the_object_is_unchanged() -> None:
    applied, text = LastApplied(), "the original text"
    applied.record(WEB, {"metadata": {"annotations": {ANNOTATION: text}}})
    assert _annotation(applied, WEB) == text
    assert _annotation(applied, {**WEB, "spec": {**WEB["spec"], "replicas": 9}}) == text
    assert _annotation(applied, {**WEB, "spec": {"template": {}}}) != text


def test_the_annotation_can_be_removed() -> None:
    annotated = LastApplied().annotate(WEB)
    assert without_annotation(annotated) == WEB
