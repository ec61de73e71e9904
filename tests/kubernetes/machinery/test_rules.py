"""Tables and seeded properties for validation, quantities, three-way merge and admission."""

import random

import pytest

from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.kubernetes.machinery.admission import apply_limit_ranges, check_quota, quota_usage
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.patch import three_way_merge, three_way_patch
from swarmpy.kubernetes.machinery.protobuf import decode_protobuf
from swarmpy.kubernetes.machinery.quantity import canonical_quantity
from swarmpy.kubernetes.machinery.schema import Resource, from_openapi
from swarmpy.kubernetes.machinery.validation import find_unknown_fields, validate
from tests.kubernetes.machinery.resources import builtin_resources

FIELDS = {
    "size": {"type": "integer", "minimum": 1},
    "mode": {"type": "string", "enum": ["a"], "default": "a"},
    "port": {"x-kubernetes-int-or-string": True},
    "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
}
ROOT = {"properties": {"spec": {"type": "object", "required": ["size"], "properties": FIELDS}}}
WIDGET = Resource("example.com/v1", "Widget", "widgets", True, from_openapi(ROOT, root=True))


def random_pod(generator):
    def names():
        return generator.sample("abcde", generator.randint(1, 4))

    containers = [
        {"name": name, "env": [{"name": k, "value": names()[0]} for k in names()]}
        for name in names()
    ]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "p"},
        "spec": {"containers": containers},
    }


@pytest.mark.parametrize("seed", range(50))
def test_second_three_way_merge_changes_nothing(seed):
    generator = random.Random(seed)
    last, modified = random_pod(generator), random_pod(generator)
    merged = three_way_merge(last, modified, last)
    assert merged == modified
    assert three_way_patch(modified, modified, apply_defaults(merged)) == {}


def test_defaulting_is_idempotent_for_every_kind():
    for one in builtin_resources():
        defaulted = apply_defaults({"apiVersion": one.api_version, "kind": one.kind})
        assert apply_defaults(defaulted) == defaulted


@pytest.mark.parametrize(
    ("value", "expected"),
    [(0.5, "500m"), ("1.5Gi", "1536Mi"), (1000, "1k"), ("1e4", "10e3"), ("0Mi", "0")],
)
def test_canonical_quantity(value, expected):
    assert canonical_quantity(value) == expected


@pytest.mark.parametrize(
    ("spec", "fields"),
    [
        ({"size": 1, "port": "a"}, []),
        ({}, ["size"]),
        ({"size": 0, "mode": "b", "port": True}, ["size", "mode", "port"]),
    ],
)
def test_custom_resource_validation(spec, fields):
    assert [one.field for one in validate({"spec": spec}, WIDGET.schema)] == [
        f"spec.{one}" for one in fields
    ]


def test_custom_resource_is_pruned_and_defaulted():
    widget = {"spec": {"typo": 1, "size": None, "free": {"a": None}}}
    assert find_unknown_fields(widget, WIDGET.schema) == ["spec.typo"]
    assert apply_defaults(widget, WIDGET.schema) == {"spec": {"free": {"a": None}, "mode": "a"}}


@pytest.mark.parametrize("body", [b"{}", b"k8s\0", b"k8s\0\x0a\x05a", b"k8s\0\x08\x01"])
def test_malformed_protobuf_is_rejected(body):
    with pytest.raises(InvalidInput):
        decode_protobuf(body)


def test_limit_range_and_quota():
    ranges = [
        {
            "spec": {
                "limits": [{"type": "Container", "default": {"cpu": "600m"}, "max": {"cpu": "1"}}]
            }
        }
    ]
    with pytest.raises(
        PermissionDenied, match="maximum cpu usage per Container is 1, but limit is 2"
    ):
        apply_limit_ranges({"containers": [{"resources": {"limits": {"cpu": "2"}}}]}, ranges)
    bare = {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "a"}]}}
    pod = bare | {"spec": apply_limit_ranges(bare["spec"], ranges)}
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"limits.cpu": "1", "pods": "5"}}}
    used = quota_usage(quota, [pod])
    assert used == check_quota(quota, {}, pod) == {"limits.cpu": "600m", "pods": "1"}
    with pytest.raises(PermissionDenied, match=r"exceeded quota: q, requested: limits\.cpu=600m"):
        check_quota(quota, used, pod)
    with pytest.raises(PermissionDenied, match=r"must specify limits\.cpu for: a"):
        check_quota(quota, {}, bare)


def test_nested_schemas_in_protobuf_lose_their_zero_values():
    def field(number, data):
        tag = number << 3 | 2
        return (
            bytes([tag] if tag < 128 else [tag & 127 | 128, tag >> 7]) + bytes([len(data)]) + data
        )

    body = field(4, b"") + field(5, b"string")  # description and type
    for number in (1, 24, 1, 4, 7, 2, 2):  # up through items, schema, versions and spec
        body = field(number, body)
    head = field(1, b"apiextensions.k8s.io/v1") + field(2, b"CustomResourceDefinition")
    version = decode_protobuf(b"k8s\0" + field(1, head) + body)["spec"]["versions"][0]
    assert version["schema"] == {"openAPIV3Schema": {"items": {"type": "string"}}}
