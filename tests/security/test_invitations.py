"""Invitations of every format can be read, and damaged ones are refused."""

import base64
import textwrap
import zlib
from pathlib import Path

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.security.invitations import CONTENT_MAX_BYTES, Invitation

GOLDEN = (Path(__file__).parent / "golden" / "invitation-1.txt").read_text().strip()


def encoded(content):
    return "SWMINV-1-" + base64.urlsafe_b64encode(zlib.compress(content)).decode()


def test_format_1_is_read_and_written():
    invitation = Invitation.parse(GOLDEN)
    assert (invitation.name, invitation.namespace) == ("alice", "shop")
    assert (invitation.addresses, invitation.identity.cluster_id) == (("127.0.0.1:2378",), "c1")
    assert invitation.text.startswith("SWMINV-1-")
    assert Invitation.parse(invitation.text) == invitation


def test_line_breaks_are_ignored():
    assert Invitation.parse(textwrap.fill(GOLDEN, 72)) == Invitation.parse(GOLDEN)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "must start with"),
        ("SWMPY-1-worker-abc", "must start with"),
        (GOLDEN.replace("-1-", "-2-", 1), "newer format"),
        (GOLDEN[:-4], "incomplete"),
        (GOLDEN[:200] + GOLDEN[204:], "incomplete"),
        ("SWMINV-1-é", "incomplete"),
        (encoded(b""), "incomplete"),
        (encoded(b"\xff"), "incomplete"),
        (encoded(bytes(CONTENT_MAX_BYTES + 1)), "incomplete"),
    ],
    ids=range(9),
)
def test_a_damaged_invitation_is_refused(text, message):
    with pytest.raises(InvalidInput, match=message):
        Invitation.parse(text)
