"""Stores the node key as a systemd credential, which systemd decrypts only for the service."""

import hashlib
import os
import random
import shutil
import subprocess
from pathlib import Path
from typing import Final

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.security.operator_keys import NODE_KEY

NAME: Final = "swarmpy-key"
STORE: Final = Path("/etc/credstore.encrypted") / NAME
"""The credential that SwarmPy creates, encrypted with the host's TPM or a root-only host key."""
BYTES_MIN: Final = 32
TIMEOUT_S: Final = 30.0


def passed_key() -> bytes | None:
    """Return the key in the credential that systemd passed to this process, if any.

    Raises:
        InvalidInput: it is too short to be a key.
    """
    directory = os.environ.get("CREDENTIALS_DIRECTORY", "")
    if not directory:
        return None
    try:
        data = (Path(directory) / NAME).read_bytes()
    except OSError:
        return None
    if len(data) < BYTES_MIN:
        raise InvalidInput(
            f"the credential {NAME} has {len(data)} bytes: expected {BYTES_MIN} or more",
            remedy="create it from random bytes: systemd-creds encrypt --name=swarmpy-key",
        )
    return _key(data)


def decrypt_key() -> bytes | None:
    """Return the key in the credential that `create` stored, if this process may decrypt it.

    This is for commands that root runs outside the unit.
    """
    program = shutil.which("systemd-creds")
    if program is None or not os.access(STORE, os.R_OK):
        return None
    try:
        result = subprocess.run(
            [program, "decrypt", f"--name={NAME}", str(STORE), "-"],
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return None
    return None if result.returncode else _key(result.stdout)


def create(rng: random.Random) -> bytes:
    """Create a credential for the unit that only this host can decrypt.

    Raises:
        WrongState: systemd-creds is missing or fails.
    """
    program = shutil.which("systemd-creds")
    if program is None or not Path("/run/systemd/system").is_dir() or os.geteuid() != 0:
        raise WrongState(
            "cannot create a systemd credential: this requires systemd 250 or later and root",
            remedy="choose another source: --key-source file, keyring or passphrase",
        )
    if exists():
        raise WrongState(
            f"{STORE} already exists and may be the key of another node",
            remedy="choose another source; or run swarmpy leave, which deletes that node's key "
            "and swarm state",
        )
    data = NODE_KEY.format(NODE_KEY.create(rng)).encode()
    STORE.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    result = subprocess.run(
        [program, "encrypt", f"--name={NAME}", "-", str(STORE)],
        input=data,
        capture_output=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    if result.returncode:
        raise WrongState(
            f"systemd-creds encrypt: {result.stderr.decode(errors='replace').strip()}",
            remedy="choose another source: --key-source file, keyring or passphrase",
        )
    return _key(data)


def exists() -> bool:
    """Return whether SwarmPy has created a credential for the unit to load."""
    return STORE.exists()


def delete() -> None:
    STORE.unlink(missing_ok=True)


def _key(data: bytes) -> bytes:
    return hashlib.sha256(b"swarmpy credential\0" + data.strip()).digest()
