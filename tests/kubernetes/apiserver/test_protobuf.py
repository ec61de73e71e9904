"""Decodes protobuf bodies recorded from kubectl 1.37, which are in sent_by_kubectl.txt."""

import base64
import json
from pathlib import Path

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.machinery.normalize import normalize
from swarmpy.kubernetes.machinery.protobuf import decode_protobuf
from swarmpy.kubernetes.machinery.schema import schema_of
from tests.kubernetes.apiserver.simulated import protobuf

SENT = Path(__file__).with_name("sent_by_kubectl.txt").read_text().rstrip().split("\n\n")


@pytest.mark.parametrize(
    "recorded", SENT, ids=lambda text: text.splitlines()[0][len("$ kubectl ") :]
)
def test_recorded_kubectl_requests_are_decoded(recorded: str) -> None:
    _, sent, expected = recorded.splitlines()
    obj = json.loads(expected)
    assert decode_protobuf(base64.b64decode(sent)) == normalize(obj, schema_of(obj))


@pytest.mark.parametrize(
    ("sent", "message"),
    [
        (protobuf("Widget", b""), "cannot decode v1 Widget"),
        (protobuf("ConfigMap", b"\xff"), "invalid protobuf body"),
        (b"nonsense", "invalid protobuf body"),
    ],
)
def test_unsupported_or_invalid_bodies_are_rejected(sent: bytes, message: str) -> None:
    with pytest.raises(InvalidInput, match=message):
        decode_protobuf(sent)
