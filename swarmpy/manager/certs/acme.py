"""Obtains a host certificate through ACME (RFC 8555). The only importer of the `acme` library.

The server validates control of the host with one of two challenges. With TLS-ALPN-01 (RFC 8737), it
connects to port 443 and expects a certificate that only the account's owner can create. With
HTTP-01 (RFC 8555, 8.3), it expects an equivalent token on port 80. Every function here blocks.
"""

from __future__ import annotations

import contextlib
import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from acme import errors, messages
from acme.challenges import (
    HTTP01,
    Challenge,
    KeyAuthorizationChallenge,
    KeyAuthorizationChallengeResponse,
)
from acme.client import ClientNetwork, ClientV2
from acme.crypto_util import make_csr
from josepy.errors import Error as JoseError
from josepy.jwa import ES256
from josepy.jwk import JWK, JWKEC
from josepy.util import ComparableECKey

from swarmpy.errors import Unavailable
from swarmpy.linux import memory_file
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.specs_pb2 import AcmeSettings
from swarmpy.security.host_certificate import challenge_certificate
from swarmpy.security.keys import read_key

LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"
REQUEST_TIMEOUT_S: Final = 20
ORDER_TIMEOUT_S: Final = 90.0
REMEDY: Final = (
    "point the host at this swarm and open port 443 or 80; the order is retried automatically"
)


class _Response(KeyAuthorizationChallengeResponse):
    typ = "tls-alpn-01"


@Challenge.register
class _TlsAlpn(KeyAuthorizationChallenge):
    response_cls = _Response
    typ = _Response.typ

    def validation(self, account_key: JWK, **_: Any) -> str:
        return self.key_authorization(account_key)


@dataclass(frozen=True, slots=True)
class Order:
    """An order that the server has accepted, and the challenge response that routers must serve."""

    host: str
    resource: messages.OrderResource
    proofs: tuple[tuple[messages.ChallengeBody, KeyAuthorizationChallengeResponse], ...]
    challenge: ServerCertificate | None
    """None if the account is already authorized for the host."""


class AcmeAccount:
    """The swarm's account on one ACME server. It is registered with the first order."""

    def __init__(self, settings: AcmeSettings, key_pem: bytes) -> None:
        self._settings = settings
        self._key = JWKEC(key=ComparableECKey(read_key(key_pem)))

    def order(self, host: str, key_pem: bytes, *, by_http: bool) -> Order:
        """Order a certificate for a host and private key. Raises Unavailable.

        `by_http` selects HTTP-01 if the server offers both challenges.
        """
        with self._connected() as client:
            resource = client.new_order(make_csr(key_pem, [host]))
            proofs = []
            challenge = None
            for authorization in resource.authorizations:
                if authorization.body.status == messages.STATUS_VALID:
                    continue
                body = _select_challenge(authorization, HTTP01 if by_http else _TlsAlpn)
                text = body.chall.validation(self._key)
                if isinstance(body.chall, HTTP01):
                    challenge = ServerCertificate(id=f"acme:{host}", hosts=[host], http_proof=text)
                else:
                    challenge = challenge_certificate(host, text)
                proofs.append((body, body.chall.response(self._key)))
            return Order(host, resource, tuple(proofs), challenge)

    def finish(self, order: Order, now_s: float) -> bytes:
        """Trigger validation and return the certificate chain. Raises Unavailable."""
        with self._connected() as client:
            for body, response in order.proofs:
                client.answer_challenge(body, response)
            # The library compares the deadline with naive local times.
            deadline = dt.datetime.fromtimestamp(now_s + ORDER_TIMEOUT_S)  # noqa: DTZ006
            done = client.poll_and_finalize(order.resource, deadline)
            return str(done.fullchain_pem).encode()

    @contextlib.contextmanager
    def _connected(self) -> Iterator[ClientV2]:
        """Yield a logged-in client, and convert errors in the block to Unavailable."""
        settings = self._settings
        net = ClientNetwork(self._key, alg=ES256, user_agent="swarmpy", timeout=REQUEST_TIMEOUT_S)
        try:
            with memory_file(settings.ca_certificates_pem) as path:
                if settings.ca_certificates_pem:
                    net.verify_ssl = path  # type: ignore[assignment]  # requests takes a path
                url = settings.directory or LETS_ENCRYPT
                client = ClientV2(ClientV2.get_directory(url, net), net)
                self._log_in(client)
                yield client
        except (errors.Error, messages.Error, JoseError, OSError, ValueError) as error:
            raise Unavailable(_format_error(error), remedy=REMEDY) from error

    def _log_in(self, client: ClientV2) -> None:
        """Register the account, or look it up if its key is already registered."""
        registration = messages.NewRegistration.from_data(
            email=self._settings.email or None, terms_of_service_agreed=True
        )
        try:
            client.new_account(registration)
        except errors.ConflictError as conflict:
            client.net.account = messages.RegistrationResource(
                uri=conflict.location, body=registration
            )


def _select_challenge(
    authorization: messages.AuthorizationResource, preferred: type[KeyAuthorizationChallenge]
) -> messages.ChallengeBody:
    """Return the challenge of the preferred type, or else the other type that routers support."""
    for kind in (preferred, HTTP01, _TlsAlpn):
        for body in authorization.body.challenges:
            if isinstance(body.chall, kind):
                return body
    raise errors.ClientError("the server offers neither TLS-ALPN-01 nor HTTP-01")


def _format_error(error: Exception) -> str:
    """Format an error as one line. The library's own messages omit the validation details."""
    if isinstance(error, errors.ValidationError):
        problems = [
            f"{body.error.detail}"
            for failed in error.failed_authzrs
            for body in failed.body.challenges
            if body.error is not None
        ]
        return "; ".join(dict.fromkeys(problems)) or "the ACME server could not validate the host"
    if isinstance(error, errors.TimeoutError):
        return "timed out waiting for the ACME server"
    return " ".join(str(error).split())[:500] or type(error).__name__
