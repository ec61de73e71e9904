import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.errors import InvalidInput
from swarmpy.security.operator_keys import NODE_KEY, RECOVERY_KEY, UNLOCK_KEY, KeyKind

KINDS = (UNLOCK_KEY, NODE_KEY, RECOVERY_KEY)
KEY = bytes(range(32))


@given(st.sampled_from(KINDS), st.binary(min_size=32, max_size=32))
def test_the_text_form_round_trips(kind: KeyKind, key: bytes) -> None:
    shown = kind.format(key)
    assert kind.parse(shown) == key
    assert kind.parse(f"  {shown}\n") == key
    assert shown.replace("-", "").isalnum(), "a double click selects it"


@given(st.integers(min_value=0), st.sampled_from("abcdefghijklmnopqrstuvwxyz234567"))
def test_any_single_typo_is_detected(place: int, letter: str) -> None:
    shown = UNLOCK_KEY.format(KEY)
    at = len("SWMKEY-1-") + place % (len(shown) - len("SWMKEY-1-"))
    typed = shown[:at] + letter + shown[at + 1 :]
    if typed != shown:
        with pytest.raises(InvalidInput, match=r"typo|incomplete"):
            UNLOCK_KEY.parse(typed)


@pytest.mark.parametrize(
    ("typed", "why"),
    [
        ("", "must start with SWMKEY-1"),
        ("hello", "must start with SWMKEY-1"),
        (RECOVERY_KEY.format(KEY), "must start with SWMKEY-1"),
        (UNLOCK_KEY.format(KEY).replace("-1-", "-2-"), "newer format"),
        (UNLOCK_KEY.format(KEY)[:-1], "incomplete"),
        (UNLOCK_KEY.format(KEY) + "a", "incomplete"),
        (UNLOCK_KEY.format(KEY).upper(), "incomplete"),
        ("SWMKEY-1-" + "a" * 100_000, "incomplete"),
        ("SWMKEY-1-" + "é" * 58, "incomplete"),
    ],
    ids=["nothing", "a word", "another kind", "newer", "cut", "longer", "upper", "huge", "é"],
)
def test_malformed_keys_are_rejected_with_the_reason(typed: str, why: str) -> None:
    with pytest.raises(InvalidInput, match=why):
        UNLOCK_KEY.parse(typed)


def test_key_creation_is_determined_by_the_seed() -> None:
    one, same, other = (UNLOCK_KEY.create(random.Random(seed)) for seed in (1, 1, 2))
    assert one == same != other
