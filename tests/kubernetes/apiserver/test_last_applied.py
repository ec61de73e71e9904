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


def _shown(applied: LastApplied, one: dict[str, Any]) -> Any:
    return applied.shown(one)["metadata"]["annotations"][ANNOTATION]


def test_it_says_what_was_asked_for_and_not_what_came_of_it() -> None:
    said = json.loads(_shown(LastApplied(), WEB))
    assert said["spec"] == {"template": {"spec": {"containers": []}}}
    assert said["metadata"] == {"name": "web"}
    assert "status" not in said


def test_a_text_comes_back_as_long_as_the_object_is_what_it_made() -> None:
    applied, text = LastApplied(), "as somebody wrote it"
    applied.note(WEB, {"metadata": {"annotations": {ANNOTATION: text}}})
    assert _shown(applied, WEB) == text
    assert _shown(applied, {**WEB, "spec": {**WEB["spec"], "replicas": 9}}) == text
    assert _shown(applied, {**WEB, "spec": {"template": {}}}) != text


def test_it_is_taken_off_again() -> None:
    shown = LastApplied().shown(WEB)
    assert without_annotation(shown) == WEB
