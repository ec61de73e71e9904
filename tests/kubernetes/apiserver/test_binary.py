"""What kubectl 1.37 sent for its own commands, and what it means: sent_by_kubectl.txt."""

from __future__ import annotations

import base64
import json
from pathlib import Path

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.request import MAGIC, read_binary
from swarmpy.pb.kubernetes_pb2 import Kubernetes

SENT = Path(__file__).with_name("sent_by_kubectl.txt").read_text().rstrip().split("\n\n")


@pytest.mark.parametrize(
    "recorded", SENT, ids=lambda text: text.splitlines()[0][len("$ kubectl ") :]
)
def test_what_kubectl_sends_is_understood(recorded: str) -> None:
    _, sent, meant = recorded.splitlines()
    assert read_binary(base64.b64decode(sent)) == json.loads(meant)


def _sent(kind: str, raw: bytes) -> bytes:
    about = Kubernetes.TypeMeta(api_version="v1", kind=kind)
    return MAGIC + Kubernetes.Envelope(type_meta=about, raw=raw).SerializeToString()


@pytest.mark.parametrize(
    ("sent", "says"),
    [
        (_sent("PriorityClass", b""), "a PriorityClass is only read as JSON"),
        (_sent("ConfigMap", b"\x20\x01"), "field 4 of ConfigMap is only read as JSON"),
        (_sent("ConfigMap", b"\xff"), "cannot be read"),
        (b"nonsense", "cannot be read"),
    ],
)
def test_what_would_be_lost_is_refused(sent: bytes, says: str) -> None:
    with pytest.raises(InvalidInput, match=says):
        read_binary(sent)


def test_what_says_nothing_is_passed_over() -> None:
    assert read_binary(_sent("ConfigMap", b"\x20\x00")) == {"apiVersion": "v1", "kind": "ConfigMap"}
