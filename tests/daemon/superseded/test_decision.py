"""Which answers stop a node. The signatures are real."""

from contextlib import suppress

import pytest

from swarmpy.core.cluster.recoveries import Action, decide, is_accepted, recoveries_of
from swarmpy.errors import PermissionDenied
from swarmpy.security.recovery_proof import attest, sign_query, verify_attestation, verify_query
from tests.daemon.superseded.swarm import CA, OTHER_CA, PEERS, identity, proof

RUN, RECONNECT, STOP = Action
A, B, C, NEW = map(identity, ("a", "b", "c", "new"))
ON_A = proof("on-a", "a")
ON_B = proof("on-b", "b")
ON_C = proof("on-c", "c")
ON_NEW = proof("on-new", "new", kept_node_ids=["c"])
AFTER_LEAVE = proof("after-leave", "new", former_node_id="b")
AFTER_B = proof("after-b", "c", previous_id="on-b")
RESTORED = attest(B, ON_B)
OVERRIDE = attest(A, ON_B, is_override=True)


def altered(signed, **fields):
    copy = type(signed)()
    copy.CopyFrom(signed)
    copy.MergeFrom(type(signed)(**fields))
    return copy


# The node, its own recoveries, the answers, and what it does.
CASES = {
    "a drill or silent peers": ("a", [], [], RUN),
    "a restore on a worker": ("a", [], [RESTORED], STOP),
    "a restore after leave": ("a", [], [attest(NEW, AFTER_LEAVE)], STOP),
    "a copy on a spare host": ("a", [], [attest(NEW, ON_NEW)], RUN),
    "a new host that a worker has joined": ("a", [], [attest(C, ON_NEW)], STOP),
    "a removed node": ("a", [], [attest(identity("d"), proof("r", "d", former_node_id="d"))], RUN),
    "a removed node for a listed one": ("a", [], [attest(identity("d"), AFTER_LEAVE)], RUN),
    "forged by a worker": ("a", [], [attest(B, proof("r", "b", key_pem=B.key_pem))], RUN),
    "altered by a worker": ("a", [], [attest(B, altered(ON_C, recovery=ON_B.recovery))], RUN),
    "in another node's name": (
        "a", [], [altered(attest(NEW, ON_NEW), certificate_pem=C.certificate_pem)], RUN,
    ),
    "a replaced CA": ("a", [], [attest(B, proof("r", "b", key_pem=OTHER_CA.ca_key_pem))], RUN),
    "a node of another CA": ("a", [], [attest(identity("b", ca=OTHER_CA), ON_B)], RUN),
    "its own recovery": ("a", [ON_A], [attest(B, ON_A)], RUN),
    "its own, before its first session": ("a", [], [attest(B, ON_A)], RUN),
    "competing recoveries": ("a", [ON_A], [RESTORED], RUN),
    "superseded by both of two": ("a", [], [RESTORED, attest(C, ON_C)], STOP),
    "a second recovery": ("a", [ON_B], [attest(C, AFTER_B)], STOP),
    "an old proof after a later recovery": ("a", [ON_B, AFTER_B], [RESTORED], RUN),
    "an old proof after an override": ("a", [], [OVERRIDE, RESTORED], RUN),
    "the successor of an overridden one": ("a", [], [OVERRIDE, attest(C, AFTER_B)], RUN),
    "a new recovery after an override": ("a", [], [OVERRIDE, attest(C, ON_C)], STOP),
    "an override by a worker": ("a", [], [RESTORED, attest(C, ON_B, is_override=True)], STOP),
    "a forged override": ("c", [], [RESTORED, altered(attest(A, ON_B), is_override=True)], STOP),
    "a worker that was removed": ("c", [], [RESTORED], STOP),
    "a worker that was kept": ("c", [], [attest(B, ON_NEW)], RECONNECT),
    "a worker after an override": ("c", [], [RESTORED, OVERRIDE], RUN),
    "promoted after the backup": ("a", [], [attest(B, proof("r", "b", kept_node_ids=["a"]))], STOP),
}  # fmt: skip


@pytest.mark.parametrize(("node_id", "own", "answers", "expected"), CASES.values(), ids=CASES)
def test_what_a_node_does(node_id, own, answers, expected):
    history = recoveries_of(own)
    verified = []
    for signed in answers:
        with suppress(PermissionDenied):
            verified.append(verify_attestation(signed, CA.ca_certificate_pem))
    stored = [one for one in verified if is_accepted(one, history, PEERS)]
    action, _ = decide(node_id, history, stored, is_manager=node_id == "a")
    assert action is expected


def test_a_query_is_valid_for_one_server():
    query = sign_query(A, B.certificate_pem, "")
    assert verify_query(query, B.certificate_pem, CA.ca_certificate_pem) == "a"
    with pytest.raises(PermissionDenied):
        verify_query(query, C.certificate_pem, CA.ca_certificate_pem)
