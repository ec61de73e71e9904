"""The rules of single sign-on: valid settings, and the names that a provider's claims turn into.

Every name from a provider gets `PREFIX`. No setting removes it, so a provider cannot name a
service account, an administrator or a built-in group.
"""

import ipaddress
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlsplit

from swarmpy.core.validation.errors import ErrorList
from swarmpy.errors import PermissionDenied, WrongState
from swarmpy.pb.sso_pb2 import SsoSettings

PREFIX: Final = "oidc:"
EMAIL: Final = "email"
GROUPS: Final = "groups"
TTL_S: Final = 3600.0
TTL_MIN_S: Final = 60.0
TTL_MAX_S: Final = 12 * 3600.0
NAME_MAX: Final = 256
GROUPS_MAX: Final = 100
TEXT_MAX: Final = 2048
ROOTS_MAX_BYTES: Final = 256 << 10
FRAME_MAX_BYTES: Final = 256 << 10
"""For a SignInResponse with the most and the longest groups."""
ATTEMPT_TTL_S: Final = 600

SIGN_IN_PROTOCOL: Final = "swarmpy-sign-in/1"
"""Its ALPN name on the cluster port."""
DASHBOARD_CALLBACK: Final = "/auth/callback"
LOGIN_CALLBACK: Final = "/callback"
LOGIN_PORT: Final = 8250

_USE_SUBJECT: Final = "an administrator must repeat swarmpy sso set with --username-claim sub"
_SCOPE: Final = re.compile(r"[!#-\[\]-~]{1,256}")
"""RFC 6749, section 3.3."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """The values that tie the provider's response to one sign-in."""

    redirect_uri: str
    state: str
    nonce: str
    code_verifier: str = field(repr=False)


def require_enabled(settings: SsoSettings) -> None:
    if not settings.issuer:
        raise WrongState(
            "single sign-on is not set up on this swarm",
            remedy="an administrator sets it up with swarmpy sso set",
        )


def login_redirect_uri(port: int = LOGIN_PORT) -> str:
    """Return the address at which `swarmpy login` receives the provider's response."""
    return f"http://localhost:{port}{LOGIN_CALLBACK}"


def with_defaults(settings: SsoSettings) -> SsoSettings:
    result = SsoSettings(username_claim=EMAIL, groups_claim=GROUPS, credential_ttl_s=TTL_S)
    result.MergeFrom(settings)
    return result


def validate_settings(settings: SsoSettings) -> None:
    """Raise InvalidInput for malformed settings. The defaults must be filled in."""
    errors = ErrorList()
    issuer = settings.issuer
    if not (is_secure_url(issuer) or is_loopback_url(issuer)) or "?" in issuer:
        expected = "an https URL without a query"
        errors.add("issuer", f"is {issuer[:200]!r}", expected, "copy it from the provider")
    if not settings.client_id:
        errors.add("client_id", "is empty", "the client's ID", "copy it from the provider")
    for name in ("client_id", "client_secret", "username_claim", "groups_claim"):
        value = getattr(settings, name)
        if len(value) > TEXT_MAX or not (value.isascii() and value.isprintable()):
            expected = f"up to {TEXT_MAX} printable ASCII characters"
            errors.add(name, "is not valid", expected, "correct it")
    errors.check_number("scopes", len(settings.scopes), 0, 32)
    for scope in settings.scopes:
        if not _SCOPE.fullmatch(scope):
            errors.add("scopes", f"has {scope[:200]!r}", "one word", "give each scope separately")
    if not TTL_MIN_S <= settings.credential_ttl_s <= TTL_MAX_S:
        problem = f"is {settings.credential_ttl_s:g} s"
        errors.add("credential_ttl_s", problem, "1 minute to 12 hours", "change it")
    errors.check_number(
        "ca_certificates_pem", len(settings.ca_certificates_pem), 0, ROOTS_MAX_BYTES
    )
    errors.raise_any()


def is_secure_url(url: str) -> bool:
    return _host_of(url, "https") != ""


def is_loopback_url(url: str) -> bool:
    """Return whether this is a plain HTTP URL whose requests do not leave the host."""
    host = _host_of(url, "http")
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _host_of(url: str, scheme: str) -> str:
    """Return "" for another scheme, and for a URL that parsers could disagree about."""
    if len(url) > TEXT_MAX or not re.fullmatch(r"[!-~]+", url) or "\\" in url or "#" in url:
        return ""
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme == scheme and "@" not in parts.netloc and parts.port != 0
    except ValueError:
        return ""
    return (parts.hostname or "") if is_valid else ""


def has_same_names(old: SsoSettings, new: SsoSettings) -> bool:
    """Return whether a user or group name means the same under both settings."""
    fields = ("issuer", "client_id", "username_claim", "groups_claim")
    return all(getattr(old, name) == getattr(new, name) for name in fields)


def lacks_claims(settings: SsoSettings, claims: Mapping[str, Any]) -> bool:
    """Return whether an ID token omits something that the UserInfo endpoint may have."""
    verified = ["email_verified"] if settings.username_claim == EMAIL else []
    needed = (settings.username_claim, settings.groups_claim, *verified)
    return any(name not in claims for name in needed)


def merge_claims(id_token: Mapping[str, Any], user_info: Mapping[str, Any]) -> dict[str, Any]:
    """Return the claims of both. Those of the ID token win.

    Raises:
        PermissionDenied: they describe different people (OpenID Connect Core, section 5.3.2).
    """
    if user_info.get("sub") != id_token["sub"]:
        raise PermissionDenied("the provider's user information is not about the token's subject")
    merged = {**user_info, **id_token}
    # A verification counts only for the address that it came with.
    sources = [one for one in (id_token, user_info) if one.get(EMAIL) == merged.get(EMAIL)]
    verified = (one["email_verified"] for one in sources if "email_verified" in one)
    return {**merged, "email_verified": next(verified, False)}


def user_in(settings: SsoSettings, claims: Mapping[str, Any]) -> str:
    """Return a person's user name. Raises PermissionDenied if it is unusable or unverified."""
    claim = settings.username_claim
    name = claims.get(claim)
    if not _is_name(name):
        raise PermissionDenied(
            f"the provider sent no usable claim {claim!r}",
            remedy=f"{_USE_SUBJECT}, or with a --scope that provides the claim",
        )
    verified = claims.get("email_verified")
    if claim == EMAIL and not (verified is True or verified == "true"):  # some send a string
        raise PermissionDenied(
            f"the provider has not verified the email address {name}",
            remedy=f"{_USE_SUBJECT}, unless the provider can verify addresses: Entra ID and, by "
            "default, authentik do not (docs/operations/single-sign-on.md)",
        )
    return f"{PREFIX}{name}"


def groups_in(
    settings: SsoSettings, claims: Mapping[str, Any], bound: Collection[str]
) -> list[str]:
    """Return a person's groups. Past the limit, those that are `bound` to a role are preferred."""
    value = claims.get(settings.groups_claim)
    names = value if isinstance(value, list) else [value]
    groups = {f"{PREFIX}{name}" for name in names if _is_name(name)}
    return sorted(sorted(groups, key=lambda group: (group not in bound, group))[:GROUPS_MAX])


def _is_name(value: object) -> bool:
    return isinstance(value, str) and 0 < len(value) <= NAME_MAX and value.isprintable()
