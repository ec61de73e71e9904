"""Selects the key source for a new node, and restores that of an existing node."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from swarmpy.daemon.keys.key_source import (
    AnySource,
    CredentialSource,
    FileSource,
    KeyringSource,
    PassphraseSource,
)
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.security import systemd_credential
from swarmpy.security.passphrase import LOG_N

KINDS: Final = ("auto", "systemd", "keyring", "file", "passphrase")
KEY_DIRECTORY: Final = "SWARMPY_KEY_DIR"


@dataclass(frozen=True, slots=True)
class KeyOptions:
    """The key options of `swarmpy init` and `swarmpy join`."""

    source: str = "auto"
    beside_data: bool = False
    """Allow the key file to be inside the state directory."""
    passphrase: str = field(default="", repr=False)


DEFAULT_KEY_OPTIONS: Final = KeyOptions()


def select_key_source(options: KeyOptions, node_id: str, state_dir: Path) -> AnySource:
    """Return the key source that the options select. Raises InvalidInput."""
    kind, _, path = options.source.partition(":")
    if kind not in KINDS or (path and kind != "file"):
        raise InvalidInput(
            f"invalid key source {options.source!r}: expected one of {', '.join(KINDS)}",
            remedy="file accepts a path, for example --key-source file:/media/stick/node-key",
        )
    if kind == "auto":
        kind = "systemd" if systemd_credential.passed_key() is not None else "file"
    match kind:
        case "systemd":
            return CredentialSource()
        case "keyring":
            return KeyringSource(node_id)
        case "passphrase":
            return PassphraseSource(b"", options.passphrase)
        case _:
            pass
    key_path = Path(path).absolute() if path else default_directory() / node_id
    _refuse_beside_data(key_path, state_dir, allowed=options.beside_data)
    return FileSource(key_path)


def key_source_from_name(
    name: str, node_id: str, salt: bytes, scrypt_log_n: int = LOG_N
) -> AnySource:
    """Return the key source with the name stored in a key file."""
    kind, _, path = name.partition(":")
    match kind:
        case "systemd":
            return CredentialSource()
        case "keyring":
            return KeyringSource(node_id)
        case "passphrase":
            return PassphraseSource(salt, scrypt_log_n=scrypt_log_n)
        case "file":
            return FileSource(Path(path))
        case _:
            raise WrongState(
                f"this node's key source {name!r} is not supported by this version of swarmpy",
                remedy="run the version of swarmpy that created this node, or a newer one",
            )


def default_directory() -> Path:
    """Return the directory for key files: /etc/swarmpy/keys for root, else a per-user one."""
    if given := os.environ.get(KEY_DIRECTORY, ""):
        return Path(given).absolute()
    if os.geteuid() == 0:
        return Path("/etc/swarmpy/keys")
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "swarmpy/keys"


def _refuse_beside_data(key_path: Path, state_dir: Path, *, allowed: bool) -> None:
    if allowed or not key_path.resolve().is_relative_to(state_dir.resolve()):
        return
    raise InvalidInput(
        f"the key file {key_path} would be in the same directory as the data that it protects "
        f"({state_dir}), so a copy of that directory could be decrypted",
        remedy="choose another path, or allow this with --key-beside-data",
    )
