"""Reads registry credentials from the Secrets that a pod lists in `imagePullSecrets`.

Source: https://kubernetes.io/docs/concepts/containers/images/#config-json
"""

import base64
import json
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from typing import Any

from swarmpy.core.container.images import registry_of
from swarmpy.core.container.logins import covers, login_prefix
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec

CONFIG_KEY = ".dockerconfigjson"
LEGACY_KEY = ".dockercfg"


def pull_credentials(
    image: str, secrets: Iterable[ConfigSpec | SecretSpec], namespace: str
) -> list[RegistryCredential]:
    """Return the credentials to try for an image, in order. Malformed entries are skipped."""
    credentials = []
    for secret in secrets:
        for server, entry in sorted(_entries(secret), key=lambda one: -len(login_prefix(one[0]))):
            username, password = _login(entry)
            if username and _matches(server, image):
                login = RegistryCredential(registry=registry_of(image), namespace=namespace)
                login.username, login.password = username, password.encode()
                credentials.append(login)
    return credentials


def _entries(secret: ConfigSpec | SecretSpec) -> Iterator[tuple[str, dict[str, Any]]]:
    key = CONFIG_KEY if CONFIG_KEY in secret.entries else LEGACY_KEY
    try:
        servers = json.loads(secret.entries.get(key, b""))
    except ValueError, RecursionError:
        return
    if key == CONFIG_KEY and isinstance(servers, dict):
        servers = servers.get("auths")
    if isinstance(servers, dict):
        yield from ((name, entry) for name, entry in servers.items() if isinstance(entry, dict))


def _login(entry: dict[str, Any]) -> tuple[str, str]:
    """Return the username and password, or two empty strings."""
    try:
        if entry.get("auth"):
            username, _, password = base64.b64decode(entry["auth"]).decode().partition(":")
            return username, password
        # Encoding rejects values that are not text, and unpaired surrogates.
        return entry["username"].encode().decode(), entry["password"].encode().decode()
    except ValueError, TypeError, KeyError, AttributeError:
        return "", ""


def _matches(server: str, image: str) -> bool:
    """A server can have wildcards in the labels of its host, and a path that images start with."""
    host, slash, path = login_prefix(server).partition("/")
    patterns, labels = host.split("."), registry_of(image).split(".")
    if len(patterns) != len(labels) or not all(map(fnmatchcase, labels, patterns, strict=True)):
        return False
    return covers(registry_of(image) + slash + path, image)
