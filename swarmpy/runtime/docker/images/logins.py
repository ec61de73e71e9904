"""Builds the header that logs in to a registry: with a stored login, or with the host's own.

The host's `docker login` is read for every request, because tokens expire and get renewed.

Source: https://docs.docker.com/reference/cli/docker/login/#credential-helper-protocol
"""

import json
import os
import re
import subprocess
from pathlib import Path

import structlog
from docker import auth
from docker.errors import DockerException

from swarmpy.core.container.images import DOCKER_HUB, registry_of
from swarmpy.errors import ImageMissing
from swarmpy.pb.objects_pb2 import RegistryCredential

log = structlog.get_logger()

HUB_ADDRESS = "https://index.docker.io/v1/"
HELPER_TIMEOUT_S = 20
TOKEN_USERNAME = "<token>"  # noqa: S105  marks a helper's secret as an identity token
_REFUSAL = re.compile(
    r"status: 40[13]\b|\b401 Unauthorized|\b403 Forbidden|\bunauthorized:|(?<!permission )\bdenied:"
    r"|pull access denied|no basic auth credentials|authentication required"
    r"|error from registry: (denied|unauthorized)"
)
"""Engines pass some of a registry's refusals on as an internal error with such a text."""


class LoginRefused(ImageMissing):
    """The registry rejected the credentials, or does not let them read the repository."""


def is_refusal(reason: str) -> bool:
    """Return whether an engine's error message says that the registry denied access."""
    return _REFUSAL.search(reason) is not None


def auth_config(credential: RegistryCredential) -> dict[str, str]:
    return {
        "username": credential.username,
        "password": credential.password.decode(),
        "serveraddress": _server_address(credential.registry.partition("/")[0]),
    }


def login_of(image: str, credential: RegistryCredential | None) -> dict[str, str]:
    """Return `credential`, or else the host's `docker login`, in the engine's format."""
    return _host_login(registry_of(image)) if credential is None else auth_config(credential)


def auth_headers(image: str, credential: RegistryCredential | None) -> dict[str, bytes]:
    """Return the headers with which the engine logs in."""
    login = login_of(image, credential)
    return {"X-Registry-Auth": auth.encode_header(login)} if login else {}


def _server_address(registry: str) -> str:
    return HUB_ADDRESS if registry == DOCKER_HUB else registry


def _host_login(registry: str) -> dict[str, str]:
    """Return {} if there is none. A broken file or helper must not block public images."""
    try:
        config = auth.load_config()
        helper = config.get_credential_store(registry)
        from_helper = _ask_helper(helper, _server_address(registry)) if helper else {}
        from_file = auth.AuthConfig({"auths": config.auths}).resolve_authconfig(registry)
    except (
        DockerException, OSError, subprocess.SubprocessError, ValueError, KeyError, TypeError,
        AttributeError,
    ) as error:  # fmt: skip
        log.warning("docker_login_unreadable", registry=registry, error=str(error))
        return {}
    return from_helper or dict(from_file or {})


def _ask_helper(helper: str, address: str) -> dict[str, str]:
    """Unlike docker-py, this limits the time, and sets HOME, which a systemd unit lacks."""
    program = f"docker-credential-{helper}"
    result = subprocess.run(
        [program, "get"],
        input=address.encode(),
        capture_output=True,
        timeout=HELPER_TIMEOUT_S,
        env={"HOME": str(Path.home()), **os.environ},
        check=False,
    )
    if result.returncode:
        reason = " ".join((result.stdout or result.stderr).decode(errors="replace").split())
        if "credentials not found" in reason:
            return {}
        raise DockerException(f"{program} failed with exit code {result.returncode}: {reason}")
    found = json.loads(result.stdout)
    if found["Username"] == TOKEN_USERNAME:
        return {"identitytoken": found["Secret"], "serveraddress": address}
    login = {"username": found["Username"], "password": found["Secret"], "serveraddress": address}
    return login if found["Secret"] else {}
