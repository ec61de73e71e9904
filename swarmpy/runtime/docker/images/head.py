"""Requests the digest of a tag with HEAD, which Docker Hub does not count as a pull.

The engine's API has no such request, so this one goes straight to the registry.

Source: https://distribution.github.io/distribution/spec/auth/token/
"""

import json
import re
from collections.abc import Mapping

import requests

from swarmpy.core.container.images import DOCKER_HUB, canonical_repository, repository_of
from swarmpy.security.private_cas import relax_libraries

HEAD_TIMEOUT_S = 3.0
TOKEN_MAX_BYTES = 64 << 10
MEDIA_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
_LOOPBACK = re.compile(r"(localhost|127(\.\d+){3}|\[::1\])(:\d+)?")


def origin_of(registry: str) -> str:
    """Return the URL of a registry. Only one on this host is contacted without TLS."""
    host = "registry-1.docker.io" if registry == DOCKER_HUB else registry
    return f"{'http' if _LOOPBACK.fullmatch(host) else 'https'}://{host}"


def head_digest(image: str, login: Mapping[str, str]) -> str:
    """Return the digest of an image's tag, or "" after any failure. No redirect is followed."""
    relax_libraries()
    try:
        with requests.Session() as session:
            session.trust_env = False  # no login from ~/.netrc
            session.max_redirects = 0
            response = _head(session, image, login)
    except OSError, ValueError, LookupError, AttributeError, RecursionError:
        return ""
    return response.headers.get("Docker-Content-Digest", "") if response.status_code == 200 else ""


def _head(session: requests.Session, image: str, login: Mapping[str, str]) -> requests.Response:
    registry, _, path = canonical_repository(image).partition("/")
    origin, tag = origin_of(registry), image.removeprefix(repository_of(image))[1:] or "latest"
    url, headers = f"{origin}/v2/{path}/manifests/{tag}", {"Accept": ", ".join(MEDIA_TYPES)}
    response = session.head(url, headers=headers, timeout=HEAD_TIMEOUT_S)
    if response.status_code != 401:
        return response
    basic = (login["username"], login["password"]) if login.get("password") else None
    scheme, _, parameters = response.headers["WWW-Authenticate"].partition(" ")
    if scheme.lower() == "basic":
        return session.head(url, headers=headers, auth=basic, timeout=HEAD_TIMEOUT_S)
    challenge = requests.utils.parse_dict_header(parameters)
    realm = challenge["realm"] or ""
    if not realm.startswith(("https://", f"{origin}/")):
        return response
    query = {"service": challenge.get("service"), "scope": f"repository:{path}:pull"}
    with session.get(realm, params=query, auth=basic, timeout=HEAD_TIMEOUT_S, stream=True) as sent:
        body = b""
        for chunk in sent.iter_content(TOKEN_MAX_BYTES):
            if len(body := body + chunk) > TOKEN_MAX_BYTES:
                return response
    granted = json.loads(body)
    headers["Authorization"] = f"Bearer {granted.get('token') or granted['access_token']}"
    return session.head(url, headers=headers, timeout=HEAD_TIMEOUT_S)
