"""Recognizes files that are encrypted with sops, and decrypts them with the `sops` program.

The format is taken from the content, because names such as `.env.production` do not show it.
A server must not use its own keys, so a checkout is decrypted only with the key that belongs to it.

Source: https://getsops.io/docs/
"""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import CHECKOUT
from swarmpy.manifest.problems import printable
from swarmpy.manifest.text_file import decode_text, name_of, read_bytes

TIMEOUT_S = 120
"""Long enough to enter a passphrase or touch a hardware key."""
ERROR_MAX_CHARACTERS = 600
SERVER_REMEDY = "the dashboard does not decrypt; use the CLI on a machine that has the key"

_VALUE = re.compile(r"ENC\[AES256_GCM,data:[\w+/=]*,iv:[\w+/=]+,tag:[\w+/=]+,type:\w+\]")
_METADATA = {
    "dotenv": re.compile(r"^sops_mac=", re.MULTILINE),
    "ini": re.compile(r"^\[sops\]", re.MULTILINE),
    "yaml": re.compile(r"^sops:", re.MULTILINE),
    "json": re.compile(r'"sops"\s*:\s*\{'),
}


def is_encrypted(data: bytes) -> bool:
    """Return whether the data has a value that sops encrypted, even if its metadata is missing."""
    try:
        return _VALUE.search(decode_text(data, "", strict=False)) is not None
    except InvalidManifest:  # sops writes only text
        return False


def reject_encrypted(data: bytes, name: str, remedy: str = SERVER_REMEDY) -> None:
    """Raise InvalidManifest if the data is encrypted."""
    if is_encrypted(data):
        raise InvalidManifest(f"{printable(name)}: is encrypted with sops", remedy=remedy)


def plaintext(data: bytes, name: str, *, as_env_file: bool = False) -> bytes:
    """Return the decrypted content of the file `name`, or `data` if it is not encrypted.

    With `as_env_file`, a YAML or JSON file is converted to NAME=value lines.

    Raises:
        InvalidManifest: sops is not installed or fails, or the file's metadata is missing.
    """
    if not is_encrypted(data):
        return data
    name = printable(name)
    # sops cannot parse the line endings that an editor or a checkout on Windows adds.
    text = decode_text(data, name, strict=False).replace("\r\n", "\n").replace("\r", "\n")
    given = _format_of(text, name)
    wanted = "dotenv" if as_env_file and given != "binary" else given
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "encrypted")
        path.write_bytes(text.encode(errors="surrogateescape"))
        return _run(["--decrypt", "--input-type", given, "--output-type", wanted, str(path)], name)


def read_env_text(path: Path, name: str = "") -> str:
    """Return the text of an env file, decrypted if needed. Raises as `plaintext`, `read_text`."""
    name = name or name_of(path)
    data = plaintext(read_bytes(path, name=name), name, as_env_file=True)
    return decode_text(data, name, strict=False)


def hides_names(text: str) -> bool:
    """Return whether an env file is encrypted in a format that may not show its variables."""
    return _VALUE.search(text) is not None and not _METADATA["dotenv"].search(text)


def _format_of(text: str, name: str) -> str:
    found = next((key for key, pattern in _METADATA.items() if pattern.search(text)), None)
    if found is None:
        raise InvalidManifest(
            f"{name}: has values that are encrypted with sops, but lacks the sops metadata",
            remedy="use the whole file as sops wrote it, and change it only with sops edit",
        )
    if found != "json" or name.lower().endswith(".json"):
        return found
    try:  # sops stores a file of any other format as one JSON string
        return "binary" if set(json.loads(text)) == {"data", "sops"} else found
    except ValueError, TypeError, RecursionError:
        return found


def _run(arguments: list[str], name: str) -> bytes:
    remedy = "check that sops --decrypt works for it on this machine"
    command, environment = ["sops", *arguments], None
    if checkout := CHECKOUT.get():
        remedy = "install sops on all managers, and add --sops-key FILE to stack follow"
        if not checkout.sops_key:
            raise InvalidManifest(f"{name}: is encrypted with sops", remedy=remedy)
        # A file names the key servers to call, so sops gets no network.
        command[:0] = ["unshare", "--net", *(["--user"] if os.geteuid() else [])]
        environment = dict.fromkeys(("HOME", "GNUPGHOME"), str(Path(arguments[-1]).parent))
        environment |= {
            "PATH": os.environ.get("PATH", os.defpath),
            "SOPS_AGE_KEY": checkout.sops_key,
        }
    try:
        done = subprocess.run(
            command,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
    except OSError as error:
        reason, remedy = f"cannot run sops: {error.strerror}", "install sops on this machine"
    except subprocess.TimeoutExpired:
        reason = f"sops did not finish within {TIMEOUT_S} s"
    else:
        if done.returncode == 0:
            return done.stdout
        words = done.stderr.decode(errors="replace").replace("| ", "").split()
        reason = printable(" ".join(words)[:ERROR_MAX_CHARACTERS]) or "sops failed"
    what = f"{name}: is encrypted with sops and cannot be decrypted: {reason}"
    raise InvalidManifest(what, remedy=remedy)
