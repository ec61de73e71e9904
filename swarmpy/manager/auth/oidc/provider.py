"""The requests to an OpenID Connect provider, and the validation of its ID tokens.

This is the only module that imports Authlib. Its methods block. Nothing is cached: sign-ins are
rare, and a key that the provider adds or withdraws then counts from the next one on.

Source: https://openid.net/specs/openid-connect-core-1_0.html, section 3.1
"""

import io
import ssl
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cached_property
from typing import Any, Final

import requests
import urllib3
from authlib.common.errors import AuthlibBaseError
from authlib.integrations.requests_client import OAuth2Session
from authlib.oidc.core import CodeIDToken
from joserfc import jwt
from joserfc.errors import JoseError
from joserfc.jwk import KeySet
from joserfc.jws import JWSRegistry
from requests.adapters import HTTPAdapter

from swarmpy.core.auth import sso
from swarmpy.core.auth.audit import printable
from swarmpy.errors import InvalidInput, PermissionDenied, WrongState
from swarmpy.pb.sso_pb2 import SsoSettings
from swarmpy.security.private_cas import default_context, relax_libraries

REQUEST_TIMEOUT_S: Final = 5.0
RESPONSE_MAX_BYTES: Final = 1 << 20
CLOCK_SKEW_S: Final = 60
ALGORITHMS: Final = (
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "Ed25519",
)  # fmt: skip
"""Only public-key signatures, so that neither "none" nor a shared secret is accepted."""
ENDPOINTS: Final = ("authorization_endpoint", "token_endpoint", "jwks_uri")
CHECK_SETTINGS: Final = "an administrator can check the settings with swarmpy sso show"
_MALFORMED: Final = (ValueError, TypeError, KeyError, AttributeError, RecursionError)
"""What the libraries raise for JSON of an unexpected shape."""


@contextmanager
def connected(settings: SsoSettings) -> Iterator[Provider]:
    """Read a provider's metadata, and translate the errors of the block's requests.

    Raises:
        WrongState: the provider is down, or cannot be used with these settings.
        InvalidInput: the CA certificates are malformed.
    """
    relax_libraries()  # for a proxy with TLS
    adapter = _Adapter(settings.ca_certificates_pem)
    session = OAuth2Session(
        settings.client_id,
        settings.client_secret or None,
        code_challenge_method="S256",
        default_timeout=REQUEST_TIMEOUT_S,
    )
    with session:
        session.max_redirects = 0
        session.trust_env = sso.is_secure_url(settings.issuer)  # for HTTPS_PROXY
        for scheme in ("http://", "https://"):
            session.mount(scheme, adapter)
        try:
            yield Provider(settings, session)
        except _MALFORMED as error:
            raise _unusable(settings, "its response is malformed") from error
        except (requests.RequestException, urllib3.exceptions.HTTPError) as error:
            raise WrongState(
                f"the provider {settings.issuer} is not available: {_cause_of(error)}",
                remedy="try again later, and check that the managers can reach it; "
                "a manager's local socket works without it",
            ) from error


class Provider:
    def __init__(self, settings: SsoSettings, session: OAuth2Session) -> None:
        self._settings = settings
        self._session = session
        self._metadata = self._get(
            f"{settings.issuer.removesuffix('/')}/.well-known/openid-configuration"
        )
        if (issuer := self._metadata.get("issuer")) != settings.issuer:
            raise _unusable(settings, f"it names its issuer {printable(repr(issuer))}")
        for name in ENDPOINTS:
            self._endpoint(name)

    def keys(self) -> KeySet:
        document: Any = self._get(self._endpoint("jwks_uri"))
        try:
            return KeySet.import_key_set(document)
        except JoseError as error:
            raise _unusable(self._settings, "it publishes no usable keys") from error

    def authorization_url(self, attempt: sso.Attempt) -> str:
        """Return the page at which a person signs in."""
        offered = [sso.GROUPS] if sso.GROUPS in self._metadata.get("scopes_supported", ()) else []
        scopes = self._settings.scopes or [sso.EMAIL, "profile", *offered]
        url, _ = self._session.create_authorization_url(
            self._endpoint("authorization_endpoint"),
            state=attempt.state,
            code_verifier=attempt.code_verifier,
            nonce=attempt.nonce,
            redirect_uri=attempt.redirect_uri,
            scope=" ".join(dict.fromkeys(["openid", *scopes])),
        )
        return url

    def redeem(self, attempt: sso.Attempt, code: str, now_s: float) -> dict[str, Any]:
        """Exchange an authorization code for the validated claims about a person.

        Raises:
            PermissionDenied: the provider refused the code, or its ID token is not valid.
        """
        methods = self._metadata.get("token_endpoint_auth_methods_supported")
        if self._settings.client_secret and methods and "client_secret_basic" not in methods:
            self._session.token_endpoint_auth_method = "client_secret_post"  # noqa: S105
        try:
            tokens = self._session.fetch_token(
                self._endpoint("token_endpoint"),
                grant_type="authorization_code",
                code=code,
                code_verifier=attempt.code_verifier,
                redirect_uri=attempt.redirect_uri,
            )
        except AuthlibBaseError as error:
            raise PermissionDenied(
                f"the provider refused the sign-in: {printable(str(error))}",
                remedy=f"log in again; if that fails, {CHECK_SETTINGS}",
            ) from error
        claims = self._validate(tokens["id_token"], tokens["access_token"], attempt.nonce, now_s)
        if sso.lacks_claims(self._settings, claims) and "userinfo_endpoint" in self._metadata:
            user_info = self._get(self._endpoint("userinfo_endpoint"), tokens["access_token"])
            return sso.merge_claims(claims, user_info)
        return claims

    def _validate(
        self, id_token: str, access_token: str, nonce: str, now_s: float
    ) -> dict[str, Any]:
        keys, settings = self.keys(), self._settings
        registry = JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
        try:
            token = jwt.decode(id_token, keys, registry=registry)
            CodeIDToken(
                token.claims,
                token.header,
                {
                    "iss": {"essential": True, "values": [settings.issuer]},
                    "aud": {"essential": True, "values": [settings.client_id]},
                    "sub": {"essential": True},
                    "exp": {"essential": True},
                },
                {"nonce": nonce, "client_id": settings.client_id, "access_token": access_token},
            ).validate(int(now_s), CLOCK_SKEW_S)
        except JoseError as error:
            raise PermissionDenied(
                f"the provider's ID token is not valid: {printable(str(error))}",
                remedy=f"log in again; if that fails, {CHECK_SETTINGS}, and the managers' clocks",
            ) from error
        return token.claims

    def _endpoint(self, name: str) -> str:
        url = self._metadata.get(name)
        is_local = sso.is_loopback_url(self._settings.issuer)
        if isinstance(url, str) and (
            sso.is_secure_url(url) or (is_local and sso.is_loopback_url(url))
        ):
            return url
        raise _unusable(self._settings, f"its {name} is not an https URL")

    def _get(self, url: str, access_token: str = "") -> dict[str, Any]:
        headers = {"Authorization": f"Bearer {access_token}"} if access_token else {}
        response = self._session.request("GET", url, withhold_token=True, headers=headers)
        response.raise_for_status()
        return {**response.json()}


class _Adapter(HTTPAdapter):
    """Verifies servers with one TLS context, and limits the size of responses."""

    def __init__(self, roots_pem: bytes) -> None:
        self._roots_pem = roots_pem
        super().__init__()

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        try:
            return default_context(cadata=self._roots_pem.decode() or None)
        except (ssl.SSLError, ValueError, TypeError) as error:
            raise InvalidInput(
                "invalid CA certificates: expected PEM",
                remedy="give the provider's root certificate",
            ) from error

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        host, _ = super().build_connection_pool_key_attributes(*args, **kwargs)
        if host["scheme"] == "http":
            return host, {}
        return host, {"ssl_context": self._tls, "cert_reqs": "CERT_REQUIRED"}

    def cert_verify(self, *_args: Any, **_kwargs: Any) -> None:
        """The base class would add the roots that come with Requests to the context."""

    def send(self, *args: Any, **kwargs: Any) -> requests.Response:
        response = super().send(*args, **kwargs)
        with closing(response.raw) as raw:
            body = raw.read(RESPONSE_MAX_BYTES + 1, decode_content=True)
        if len(body) > RESPONSE_MAX_BYTES:
            raise requests.RequestException(f"a response exceeds {RESPONSE_MAX_BYTES >> 20} MiB")
        response.raw = io.BytesIO(body)
        return response


def _unusable(settings: SsoSettings, reason: str) -> WrongState:
    return WrongState(
        f"the provider {settings.issuer} cannot be used: {reason}",
        remedy="an administrator must give the provider's exact issuer URL to swarmpy sso set",
    )


def _cause_of(error: BaseException) -> str:
    """Return the innermost reason, such as "Connection refused"."""
    if isinstance(error, requests.TooManyRedirects):
        return "it responds with a redirect"
    while (cause := error.__cause__ or error.__context__) is not None:
        error = cause
    return printable(getattr(error, "strerror", None) or str(error))
