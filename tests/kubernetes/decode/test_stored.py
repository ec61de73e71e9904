"""Defaulting changes neither the native specs of an object nor its warnings."""

import json

import pytest
import yaml

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.kinds import KINDS
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from tests.kubernetes.decode.recorded import CASES


def valid_objects():
    for path in CASES:
        try:
            documents = list(yaml.safe_load_all(path.read_text()))
        except yaml.YAMLError:
            continue
        for number, obj in enumerate(documents):
            kind = KINDS.get(obj.get("kind")) if isinstance(obj, dict) else None
            if kind and obj.get("apiVersion") in kind.versions:
                try:
                    plain = json.loads(json.dumps(obj, default=str))
                    decode_object(plain)
                    yield pytest.param(plain, apply_defaults(plain), id=f"{path.stem}-{number}")
                except InvalidInput:
                    continue


def outcome(obj):
    loaded = decode_object(obj)
    request = loaded.builder.unresolved_request()
    request.ClearField("unsized")
    return request, sorted(loaded.warnings)


@pytest.mark.parametrize(("written", "defaulted"), list(valid_objects()))
def test_a_default_value_decodes_like_an_absent_field(written, defaulted):
    written["metadata"] = defaulted["metadata"]  # Some kinds get default labels.
    assert outcome(defaulted) == outcome(written)


def test_an_error_names_the_field_without_a_position():
    obj = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": {"type": "X"}}
    with pytest.raises(InvalidInput, match=r"^spec\.type: found 'X'"):
        decode_object(obj)


def decoded(api_version, kind, spec):
    obj = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "a"}, "spec": spec}
    loaded = decode_object(apply_defaults(obj))
    return loaded.builder.stacks["default"], loaded.warnings


def test_a_rule_with_only_ipv6_peers_allows_nothing():
    rules = [{"from": [{"ipBlock": {"cidr": cidr}}]} for cidr in ("::/0", "10.0.0.0/8")]
    stack, [warning] = decoded("networking.k8s.io/v1", "NetworkPolicy", {"ingress": rules})
    [rule] = stack.network_policies[0].ingress
    assert [peer.subnet for peer in rule.peers] == ["10.0.0.0/8"]
    assert warning.startswith("spec.ingress[0].from: an IPv6 ipBlock has no effect")


def test_an_external_name_ignores_its_selector():
    spec = {"type": "ExternalName", "externalName": "db.example", "selector": {"app": "db"}}
    stack, [warning] = decoded("v1", "Service", spec)
    assert not stack.load_balancers[0].selector
    assert warning.startswith("spec.selector: has no effect")
