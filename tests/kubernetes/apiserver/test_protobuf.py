"""Decodes protobuf bodies recorded from kubectl 1.37, which are in sent_by_kubectl.txt."""

from __future__ import annotations

import base64
import json
from pathlib import Path

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.request import MAGIC, decode_protobuf
from swarmpy.pb.kubernetes_pb2 import Kubernetes

SENT = Path(__file__).with_name("sent_by_kubectl.txt").read_text().rstrip().split("\n\n")


@pytest.mark.parametrize(
    "recorded", SENT, ids=lambda text: text.splitlines()[0][len("$ kubectl ") :]
)
def test_recorded_kubectl_requests_are_decoded(recorded: str) -> None:
    _, sent, expected = recorded.splitlines()
    assert decode_protobuf(base64.b64decode(sent)) == json.loads(expected)


def _envelope(kind: str, raw: bytes) -> bytes:
    type_meta = Kubernetes.TypeMeta(api_version="v1", kind=kind)
    return MAGIC + Kubernetes.Envelope(type_meta=type_meta, raw=raw).SerializeToString()


@pytest.mark.parametrize(
    ("sent", "message"),
    [
        (_envelope("PriorityClass", b""), "PriorityClass is only supported as JSON"),
        (_envelope("ConfigMap", b"\x20\x01"), "field 4 of ConfigMap is only supported as JSON"),
        (_envelope("ConfigMap", b"\xff"), "invalid protobuf body"),
        (b"nonsense", "invalid protobuf body"),
    ],
)
def test_unsupported_or_invalid_bodies_are_rejected(sent: bytes, message: str) -> None:
    with pytest.raises(InvalidInput, match=message):
        decode_protobuf(sent)


def test_an_unknown_field_with_a_zero_value_is_ignored() -> None:
    assert decode_protobuf(_envelope("ConfigMap", b"\x20\x00")) == {
        "apiVersion": "v1",
        "kind": "ConfigMap",
    }
