import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.errors import StorageCorrupt
from swarmpy.pb.keys_pb2 import SealedFile
from swarmpy.security.data_keys import DataKeys
from swarmpy.security.sealed import FileCipher


def seal(node_id: str = "n1", keys: DataKeys | None = None) -> FileCipher:
    return FileCipher(keys or DataKeys.create(random.Random(1)), node_id, random.Random(2))


@given(st.binary(max_size=200))
def test_encryption_round_trips_and_hides_the_plaintext(plain: bytes) -> None:
    encrypted = seal().encrypt(plain, "a")
    assert seal().decrypt(encrypted, "a") == plain
    assert len(plain) < 4 or plain not in encrypted


def test_equal_plaintexts_give_different_ciphertexts() -> None:
    one = seal()
    assert one.encrypt(b"same", "a") != one.encrypt(b"same", "a")


@given(st.data())
def test_any_flipped_bit_is_detected(data: st.DataObject) -> None:
    encrypted = bytearray(seal().encrypt(b"what it was", "a"))
    bit = data.draw(st.integers(0, len(encrypted) * 8 - 1))
    encrypted[bit // 8] ^= 1 << bit % 8
    with pytest.raises(StorageCorrupt):
        seal().decrypt(bytes(encrypted), "a")


@given(st.integers(min_value=0))
def test_any_truncation_is_detected(size: int) -> None:
    encrypted = seal().encrypt(b"what it was", "a")
    with pytest.raises(StorageCorrupt):
        seal().decrypt(encrypted[: size % len(encrypted)], "a")


@pytest.mark.parametrize(
    ("other", "name"),
    [
        (seal("n2"), "a"),
        (seal(), "b"),
        (seal(keys=DataKeys({1: bytes(32)})), "a"),
        (seal(keys=DataKeys({2: bytes(32)})), "a"),
    ],
    ids=["another node", "another name", "another key", "no such key"],
)
def test_decryption_needs_the_same_node_name_and_key(other: FileCipher, name: str) -> None:
    with pytest.raises(StorageCorrupt):
        other.decrypt(seal().encrypt(b"what it was", "a"), name)


def test_a_newer_format_is_reported() -> None:
    file = SealedFile.FromString(seal().encrypt(b"x", "a"))
    file.format = 2
    with pytest.raises(StorageCorrupt, match="newer swarmpy"):
        seal().decrypt(file.SerializeToString(), "a")


def test_old_keys_decrypt_and_the_newest_encrypts() -> None:
    old = DataKeys.create(random.Random(1))
    encrypted, new = (
        seal(keys=old).encrypt(b"x", "a"),
        seal(keys=old.with_new_key(random.Random(3))),
    )
    assert new.decrypt(encrypted, "a") == b"x"
    assert SealedFile.FromString(new.encrypt(b"x", "a")).key_id == 2
    assert "keys=" not in repr(new), "no key is ever printed"
