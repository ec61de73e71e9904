"""Replays scenarios.yaml and compares each result with the real kube-apiserver's."""

import copy
import json
from dataclasses import asdict
from datetime import UTC, datetime, timedelta

import pytest

from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import ApplyConflict
from swarmpy.kubernetes.machinery.immutable import check_update
from swarmpy.kubernetes.machinery.managed_fields import server_side_apply, track_update
from swarmpy.kubernetes.machinery.patch import strategic_merge_patch
from tests.kubernetes.machinery.record import HERE, SCENARIOS, steps

RECORDED = json.loads((HERE / "recorded.json").read_text())
NOW = datetime(2025, 1, 1, tzinfo=UTC)


def comparable(obj):
    """Drop what the caller of the machinery sets."""
    metadata = obj["metadata"]
    annotations = {
        k: v for k, v in metadata.get("annotations", {}).items() if "deprecated" not in k
    }
    owners = {
        (one["manager"], one["operation"]): one["fieldsV1"] for one in metadata["managedFields"]
    }
    if obj["kind"] == "DaemonSet":  # the API server adds a deprecated generation annotation
        owners = {owner: fields["f:spec"] for owner, fields in owners.items()}
    rest = {k: v for k, v in obj.items() if k not in {"status", "metadata"}}
    return rest, owners, annotations, metadata.get("labels"), metadata.get("finalizers")


def write(current, verb, manager, force, body, now):
    if verb == "apply":
        return server_side_apply(current, body, manager=manager, force=force, now=now)
    new = apply_defaults(strategic_merge_patch(current, body) if current else body)
    return track_update(current, new, manager=manager, now=now)


@pytest.mark.parametrize("name", SCENARIOS)
def test_writes_match_the_api_server(name):
    current = None
    for step, expected in zip(steps(name), RECORDED[name], strict=True):
        if expected.get("code") == 409:
            with pytest.raises(ApplyConflict) as raised:
                write(current, *step, NOW)
            assert raised.value.message == expected["message"]
            assert [asdict(one) for one in raised.value.causes] == expected["details"]["causes"]
            continue
        arguments = copy.deepcopy((current, step))
        new = write(current, *step, NOW)
        assert (current, step) == arguments
        rejected = [one["field"] for one in expected.get("details", {}).get("causes", ())]
        assert [one.field for one in check_update(current or new, new)] == rejected
        if not rejected:
            assert comparable(new) == comparable(expected)
            assert apply_defaults(new) == new
            assert write(new, *step, NOW + timedelta(hours=1)) == new
            current = new


def test_subresources_own_only_their_fields():
    created = write(None, *next(steps("ownership")), NOW)
    head = {"apiVersion": "apps/v1", "kind": "Deployment"}
    body = head | {"spec": {"replicas": 9}, "status": {"replicas": 1}}
    result = server_side_apply(created, body, manager="c", now=NOW, subresource="status")
    assert (result["spec"], result["status"]) == (created["spec"], {"replicas": 1})
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 5}}
    result = server_side_apply(result, scale, manager="s", force=True, now=NOW, subresource="scale")
    assert result["spec"] == created["spec"] | {"replicas": 5}
    with pytest.raises(ApplyConflict, match=r'"s" with subresource "scale": \.spec\.replicas'):
        write(result, *next(steps("ownership")), NOW)
