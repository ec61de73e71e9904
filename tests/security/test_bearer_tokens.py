"""Service account tokens of every release are accepted, and malformed ones are refused."""

import base64
import json
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.errors import PermissionDenied
from swarmpy.security.bearer_tokens import API_AUDIENCES, Claims, sign_token, verify_token
from tests.manager.one_manager import AUTHORITY

GOLDEN = Path(__file__).parent / "golden" / "bearer-token-0.7.txt"
"""A token on the first line, and then the root that signed it."""
TOKEN, _, ROOT = GOLDEN.read_text().partition("\n")
NOW_S = 1_800_000_000
CLAIMS = Claims(
    id="1f2e3d",
    namespace="shop",
    account_name="web",
    account_id="a1",
    audiences=API_AUDIENCES[:1],
    issued_at_s=NOW_S,
    expires_at_s=NOW_S + 3600,
    task_name="web-0",
    task_id="t1",
)
JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.sampled_from(["ES256", "alg", "b64", "x"]),
    lambda inner: (
        st.lists(inner, max_size=2)
        | st.dictionaries(st.sampled_from(["alg", "kid", "crit", "b64", "jwk"]), inner)
    ),
    max_leaves=5,
)


def with_header(header):
    encoded = base64.urlsafe_b64encode(header.encode()).decode().rstrip("=")
    return f"{encoded}.{TOKEN.partition('.')[2]}"


def test_a_token_of_0_7_is_valid_until_it_expires():
    assert verify_token(TOKEN, ROOT.encode(), NOW_S)[0] == CLAIMS
    with pytest.raises(PermissionDenied, match="expired"):
        verify_token(TOKEN, ROOT.encode(), CLAIMS.expires_at_s)


def test_a_token_is_valid_only_while_its_root_is_trusted():
    claims = replace(CLAIMS, audiences=("caf\xe9",))
    token = sign_token(claims, AUTHORITY.ca_certificate_pem, AUTHORITY.ca_key_pem)
    roots = ROOT.encode() + AUTHORITY.ca_certificate_pem
    assert verify_token(token, roots, NOW_S, claims.audiences)[0] == claims
    with pytest.raises(PermissionDenied, match="another audience"):
        verify_token(token, roots, NOW_S)
    with pytest.raises(PermissionDenied, match="not issued"):
        verify_token(token, ROOT.encode(), NOW_S, claims.audiences)


@pytest.mark.parametrize(
    "token",
    [
        "",
        "..",
        "\udcff.\xe9.a",
        TOKEN[:-4],
        TOKEN.rpartition(".")[0] + ".",
        with_header('{"alg": "none"}'),
        with_header('{"alg": "HS256"}'),
        with_header('{"alg": ["ES256"]}'),
        with_header('{"alg": "ES256", "crit": 1}'),
        with_header('{"alg": "ES256", "crit": [[]]}'),
        with_header('["alg"]'),
        with_header('"alg"'),
        with_header("1"),
        with_header("[" * 380),
    ],
    ids=lambda token: ascii(token[:24]),
)
def test_a_malformed_token_is_refused(token):
    with pytest.raises(PermissionDenied):
        verify_token(token, ROOT.encode(), NOW_S)


@given(JSON_VALUES)
def test_a_token_with_any_other_header_is_refused(header):
    with pytest.raises(PermissionDenied):
        verify_token(with_header(json.dumps(header)), ROOT.encode(), NOW_S)
