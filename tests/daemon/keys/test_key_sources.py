import os
import random
from pathlib import Path

import pytest

from swarmpy.daemon.keys.key_choice import KeyOptions, key_source_from_name, select_key_source
from swarmpy.daemon.keys.key_source import FileSource, KeyringSource, PassphraseSource
from swarmpy.errors import InvalidInput, PermissionDenied, SwarmPyError, WrongState
from swarmpy.security import kernel_keyring
from swarmpy.store.ids import IdSource

RNG = random.Random(1)


@pytest.fixture(autouse=True)
def quiet_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SWARMPY_KEY_DIR", str(tmp_path / "keys"))
    for name in ("CREDENTIALS_DIRECTORY", "SWARMPY_PASSPHRASE"):
        monkeypatch.delenv(name, raising=False)


def put_credential(directory: Path, data: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    directory.mkdir(exist_ok=True)
    (directory / "swarmpy-key").write_bytes(data)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(directory))


@pytest.mark.parametrize(
    ("option", "name"),
    [
        ("auto", "file:{tmp}/keys/n1"),
        ("file", "file:{tmp}/keys/n1"),
        ("file:{tmp}/stick/key", "file:{tmp}/stick/key"),
        ("keyring", "keyring"),
        ("passphrase", "passphrase"),
        ("systemd", "systemd"),
    ],
    ids=lambda text: text.replace("{tmp}", ""),
)
def test_a_selected_source_can_be_restored_by_name(tmp_path: Path, option: str, name: str) -> None:
    source = select_key_source(KeyOptions(option.format(tmp=tmp_path)), "n1", tmp_path / "state")
    assert source.name == name.format(tmp=tmp_path)
    assert key_source_from_name(source.name, "n1", b"").name == source.name


def test_auto_takes_the_credential_that_systemd_passed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_credential(tmp_path / "credentials", bytes(32), monkeypatch)
    source = select_key_source(KeyOptions(), "n1", tmp_path / "state")
    assert source.name == "systemd"
    assert source.create(RNG).key == source.find()


def test_a_short_credential_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    put_credential(tmp_path / "credentials", b"hunter2", monkeypatch)
    with pytest.raises(InvalidInput, match="7 bytes: expected 32"):
        select_key_source(KeyOptions(), "n1", tmp_path / "state")


def test_a_missing_credential_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(WrongState, match="did not pass the credential"):
        key_source_from_name("systemd", "n1", b"").find()


@pytest.mark.parametrize("option", ["magic", "", "keyring:x", "FILE", "passphrase:hunter2"])
def test_an_invalid_key_source_is_rejected(tmp_path: Path, option: str) -> None:
    with pytest.raises(InvalidInput, match="expected one of auto, systemd"):
        select_key_source(KeyOptions(option), "n1", tmp_path / "state")


def test_an_unknown_stored_source_is_reported_as_unsupported() -> None:
    with pytest.raises(WrongState, match="is not supported"):
        key_source_from_name("tpm", "n1", b"")


@pytest.mark.parametrize("place", ["state/key", "state/deep/er/key", "link/key"])
def test_a_key_inside_the_state_directory_needs_explicit_permission(
    tmp_path: Path, place: str
) -> None:
    (tmp_path / "state").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "state")
    option = f"file:{tmp_path / place}"
    with pytest.raises(InvalidInput, match="same directory as the data"):
        select_key_source(KeyOptions(option), "n1", tmp_path / "state")
    assert (
        select_key_source(KeyOptions(option, beside_data=True), "n1", tmp_path / "state").name
        == option
    )


def test_a_key_file_is_accessible_only_to_its_owner(tmp_path: Path) -> None:
    source = FileSource(tmp_path / "deep" / "key")
    new_key = source.create(RNG)
    assert source.find() == new_key.key
    assert new_key.key not in source.path.read_bytes()
    assert source.path.stat().st_mode & 0o777 == 0o600
    assert source.path.parent.stat().st_mode & 0o777 == 0o700
    with pytest.raises(WrongState, match="exists"):
        source.create(RNG)
    source.delete()
    source.delete()
    with pytest.raises(WrongState, match="cannot read the node key file"):
        source.find()


@pytest.mark.parametrize(
    ("change", "error", "why"),
    [
        (lambda path: path.chmod(0o640), PermissionDenied, "accessible to other users"),
        (lambda path: path.write_text(""), InvalidInput, "invalid node key"),
        (lambda path: path.write_bytes(b"\xff\xfe"), InvalidInput, "invalid node key"),
        (lambda path: path.write_text(path.read_text()[:-3]), InvalidInput, "incomplete"),
    ],
    ids=["mode", "empty", "binary", "cut"],
)
def test_an_unusable_key_file_is_reported(
    tmp_path: Path, change: object, error: type[SwarmPyError], why: str
) -> None:
    source = FileSource(tmp_path / "key")
    source.create(RNG)
    assert callable(change)
    change(source.path)
    with pytest.raises(error, match=why):
        source.find()


@pytest.mark.slow
def test_a_passphrase_gives_the_same_key_each_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    new_key = PassphraseSource(b"", "open sesame").create(RNG)
    again = PassphraseSource(new_key.salt)
    assert again.find() is None, "the operator has to enter it"
    assert again.from_input("open sesame\n") == new_key.key
    assert again.from_input("close sesame") != new_key.key
    file = tmp_path / "passphrase"
    file.write_text("open sesame\n")
    monkeypatch.setenv("SWARMPY_PASSPHRASE", str(file))
    assert again.find() == new_key.key
    file.unlink()
    with pytest.raises(InvalidInput, match="cannot read"):
        again.find()


def test_creating_a_key_requires_a_passphrase() -> None:
    with pytest.raises(InvalidInput, match="no passphrase"):
        PassphraseSource(b"").create(RNG)


def has_keyring() -> bool:
    try:
        return kernel_keyring.find("swarmpy:missing") is None
    except WrongState:
        return False


@pytest.mark.skipif(not has_keyring(), reason="the kernel keyring is not available")
def test_the_keyring_keeps_a_key_until_it_is_deleted() -> None:
    source = KeyringSource(IdSource(random.Random(os.getpid())).new_id())
    new_key = source.create(RNG)
    try:
        assert source.find() == new_key.key
        source.delete()
        assert source.find() is None
        source.store(source.from_input(new_key.to_keep))
        assert source.find() == new_key.key, "the saved text restores the key"
    finally:
        source.delete()
