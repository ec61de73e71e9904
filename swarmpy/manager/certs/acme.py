"""Obtains a host certificate through ACME (RFC 8555). The only importer of the `acme` library.

The server validates control of the host with one of three challenges. With TLS-ALPN-01 (RFC 8737),
it connects to port 443 and expects a certificate that only the account's owner can create. With
HTTP-01 (RFC 8555, 8.3), it expects an equivalent token on port 80, and with DNS-01 (8.4) in a TXT
record. The server may suggest when to renew (ARI, RFC 9773). A host can be an IP address
(RFC 8738). Every function here blocks.
"""

import base64
import contextlib
import datetime as dt
import time
from collections.abc import Iterator
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from typing import Any, Final

from acme import errors, messages
from acme.challenges import (
    DNS01,
    HTTP01,
    Challenge,
    KeyAuthorizationChallenge,
    KeyAuthorizationChallengeResponse,
)
from acme.client import ClientNetwork, ClientV2
from acme.crypto_util import make_csr
from cryptography import x509
from josepy.errors import Error as JoseError
from josepy.json_util import field
from josepy.jwa import ES256
from josepy.jwk import JWK, JWKEC
from josepy.util import ComparableECKey

from swarmpy.core.routes.hosts.host_certificates import OrderFailed, address_of, directory_of
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.specs_pb2 import AcmeExternalAccount, AcmeSettings
from swarmpy.security.host_certificate import challenge_certificate
from swarmpy.security.keys import read_key
from swarmpy.security.private_cas import relax_libraries
from swarmpy.system.linux import memory_file

REQUEST_TIMEOUT_S: Final = 20
ORDER_TIMEOUT_S: Final = 90.0
POLL_S: Final = 1.0
THROTTLED: Final = (429, 503)
"""The HTTP statuses with which a server requests a delay."""
ADDRESS_PROFILE: Final = "shortlived"
"""Let's Encrypt certifies an IP address only with this profile, for about six days."""
REMEDY: Final = (
    "point the host at this swarm and open port 443 or 80; the order is retried automatically"
)

type _Kinds = tuple[type[KeyAuthorizationChallenge], ...]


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
    """An order that the server has accepted, and the response to its challenge."""

    host: str
    resource: messages.OrderResource
    proofs: tuple[tuple[messages.ChallengeBody, KeyAuthorizationChallengeResponse], ...]
    challenge: ServerCertificate | None
    """What routers must serve. None for DNS-01, or if the account is already authorized."""
    txt_value: str = ""
    """The record for DNS-01, unless the account is already authorized for the host."""


@dataclass(frozen=True, slots=True)
class RenewalInfo:
    """The result of a request for a certificate's renewal window."""

    window_ms: tuple[int, int] | None = None
    """Start and end. None if the server does not support ARI, or the request failed."""
    retry_after_s: float | None = None
    error: str = ""


class _Replacement(messages.NewOrder):
    """An order that names the certificate it replaces. CAs may exempt it from rate limits."""

    replaces: str = field("replaces")


class _Network(ClientNetwork):
    """Adds what the library lacks: Retry-After of failed requests, and `replaces` in orders."""

    replaces = ""
    retry_after_s: float | None = None
    """The Retry-After of the last response."""
    is_throttled = False

    def _send_request(self, method: str, url: str, *args: Any, **kwargs: Any) -> Any:
        self.retry_after_s, self.is_throttled = None, False
        response = super()._send_request(method, url, *args, **kwargs)
        self.retry_after_s = parse_retry_after(*map(response.headers.get, ("Retry-After", "Date")))
        self.is_throttled = response.status_code in THROTTLED
        return response

    def post(self, *args: Any, **kwargs: Any) -> Any:
        url, body, *others = args
        if self.replaces and isinstance(body, messages.NewOrder):
            replacement = _Replacement(
                identifiers=body.identifiers, profile=body.profile, replaces=self.replaces
            )
            try:
                return super().post(url, replacement, *others, **kwargs)
            except errors.ConflictError, messages.Error:
                # The certificate is unknown or already replaced: an ordinary order still works.
                if self.is_throttled:
                    raise
        return super().post(*args, **kwargs)


class AcmeAccount:
    """The swarm's account on one ACME server. It is registered with the first order."""

    def __init__(
        self, settings: AcmeSettings, key_pem: bytes, external: AcmeExternalAccount | None = None
    ) -> None:
        self._settings = settings
        self._external = external or AcmeExternalAccount()
        self._key = JWKEC(key=ComparableECKey(read_key(key_pem)))

    def order(self, host: str, key_pem: bytes, *, by_http: bool, replaces: bytes = b"") -> Order:
        """Order a certificate for a host and private key. Raises OrderFailed.

        `by_http` selects HTTP-01 if the server offers both challenges. `replaces` is the chain of
        the host's current certificate, if this server issued it.
        """
        kinds = (HTTP01, _TlsAlpn) if by_http else (_TlsAlpn, HTTP01)
        return self._order(host, key_pem, kinds, replaces)

    def order_by_dns(self, host: str, key_pem: bytes, *, replaces: bytes = b"") -> Order:
        """Like `order`, with the DNS-01 challenge. The host may be a wildcard."""
        return self._order(host, key_pem, (DNS01,), replaces)

    def _order(self, host: str, key_pem: bytes, kinds: _Kinds, replaces: bytes) -> Order:
        with self._connected() as (client, net):
            self._log_in(client)
            if replaces and _renewal_info_url(client):
                net.replaces = certificate_id(replaces)
            resource = _new_order(client, host, key_pem)
            proofs = []
            challenge, txt_value = None, ""
            for authorization in resource.authorizations:
                if authorization.body.status == messages.STATUS_VALID:
                    continue
                body = _select_challenge(authorization, kinds)
                text = body.chall.validation(self._key)
                if isinstance(body.chall, DNS01):
                    txt_value = text
                elif isinstance(body.chall, HTTP01):
                    challenge = ServerCertificate(id=f"acme:{host}", hosts=[host], http_proof=text)
                else:
                    challenge = challenge_certificate(address_of(host) or host, text)
                proofs.append((body, body.chall.response(self._key)))
            return Order(host, resource, tuple(proofs), challenge, txt_value)

    def finish(self, order: Order, now_s: float) -> bytes:
        """Trigger validation and return the certificate chain. Raises OrderFailed."""
        with self._connected() as (client, net):
            self._log_in(client)
            for body, response in order.proofs:
                client.answer_challenge(body, response)
            # The library compares the deadline with naive local times.
            deadline = dt.datetime.fromtimestamp(now_s + ORDER_TIMEOUT_S)  # noqa: DTZ006
            for authorization in order.resource.authorizations:
                _wait_for_validation(client, net, authorization)
            done = client.poll_and_finalize(order.resource, deadline)
            return str(done.fullchain_pem).encode()

    def renewal_info(self, chain_pem: bytes) -> RenewalInfo:
        """Request the window in which the server wants a certificate renewed."""
        try:
            with self._connected() as (client, net):
                url, identifier = _renewal_info_url(client), certificate_id(chain_pem)
                if not url or not identifier:
                    return RenewalInfo()
                window = _window_ms(net.get(f"{url.rstrip('/')}/{identifier}").json())
                return RenewalInfo(window, net.retry_after_s)
        except OrderFailed as error:
            return RenewalInfo(None, error.retry_after_s, error.message)

    @contextlib.contextmanager
    def _connected(self) -> Iterator[tuple[ClientV2, _Network]]:
        """Yield a client, and convert errors in the block to OrderFailed."""
        relax_libraries()
        settings = self._settings
        net = _Network(self._key, alg=ES256, user_agent="swarmpy", timeout=REQUEST_TIMEOUT_S)
        try:
            with memory_file(settings.ca_certificates_pem) as path:
                if settings.ca_certificates_pem:
                    net.verify_ssl = path  # type: ignore[assignment]  # requests takes a path
                yield ClientV2(ClientV2.get_directory(directory_of(settings), net), net), net
        except (errors.Error, messages.Error, JoseError, OSError, ValueError) as error:
            failure = OrderFailed(_format_error(error), remedy=REMEDY)
            failure.retry_after_s = net.retry_after_s
            raise failure from error

    def _log_in(self, client: ClientV2) -> None:
        """Register the account, or look it up if its key is already registered."""
        binding, external = None, self._external
        if external.key_id:
            binding = messages.ExternalAccountBinding.from_data(
                self._key.public_key(), external.key_id, external.hmac_key, client.directory
            )
        registration = messages.NewRegistration.from_data(
            email=self._settings.email or None,
            terms_of_service_agreed=True,
            external_account_binding=binding,
        )
        try:
            client.new_account(registration)
        except errors.ConflictError as conflict:
            client.net.account = messages.RegistrationResource(
                uri=conflict.location, body=registration
            )
        except messages.Error as error:
            if binding is None and client.external_account_required():
                raise errors.ClientError(
                    "the CA requires external account binding: run swarmpy ingress acme "
                    "with --eab-key-id and --eab-hmac-key-file"
                ) from error
            raise


def _new_order(client: ClientV2, host: str, key_pem: bytes) -> messages.OrderResource:
    if (address := address_of(host)) is None:
        return client.new_order(make_csr(key_pem, [host]))
    is_offered = ADDRESS_PROFILE in (client.directory.meta.profiles or ())
    request = make_csr(key_pem, ipaddrs=[address])
    return client.new_order(request, ADDRESS_PROFILE if is_offered else None)


def _wait_for_validation(
    client: ClientV2, net: _Network, authorization: messages.AuthorizationResource
) -> None:
    """Poll at the interval that the server requests; the library's own loop ignores it."""
    left_s = ORDER_TIMEOUT_S
    while client.poll(authorization)[0].body.status == messages.STATUS_PENDING:
        delay_s = max(POLL_S, net.retry_after_s or 0)
        left_s -= delay_s
        if left_s < 0:
            raise errors.TimeoutError
        time.sleep(delay_s)  # noqa: TID251  # runs in a thread


def parse_retry_after(value: str | None, date: str | None) -> float | None:
    """Return the delay of a Retry-After header in seconds, or None if it is absent or invalid.

    A time is taken relative to the response's Date header, so clock skew has no effect.
    Source: RFC 9110, 10.2.3.
    """
    if value is None:
        return None
    try:
        if value.strip().isdecimal():
            return float(value)
        now = parsedate_to_datetime(date) if date else dt.datetime.now(dt.UTC)  # noqa: TID251
        until, now = (
            one.replace(tzinfo=one.tzinfo or dt.UTC) for one in (parsedate_to_datetime(value), now)
        )
    except ValueError, OverflowError:
        return None
    return max(0.0, (until - now).total_seconds())


def certificate_id(chain_pem: bytes) -> str:
    """Return a certificate's ARI identifier, or "" if it has none. Source: RFC 9773, 4.1."""
    certificate = x509.load_pem_x509_certificate(chain_pem)
    try:
        authority = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    except x509.ExtensionNotFound:
        return ""
    serial = certificate.serial_number
    parts = (authority.value.key_identifier or b"", serial.to_bytes(serial.bit_length() // 8 + 1))
    return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


def _renewal_info_url(client: ClientV2) -> str:
    try:
        return str(client.directory["renewalInfo"])
    except KeyError:
        return ""


def _window_ms(document: Any) -> tuple[int, int]:
    """Return the start and end of a renewal window. Raises ValueError."""
    try:
        start, end = (
            int(dt.datetime.fromisoformat(document["suggestedWindow"][key]).timestamp() * 1000)
            for key in ("start", "end")
        )
    except (KeyError, TypeError) as error:
        raise ValueError("the response contains no renewal window") from error
    if end <= start:
        raise ValueError("the renewal window ends before it starts")
    return start, end


def _select_challenge(
    authorization: messages.AuthorizationResource, kinds: _Kinds
) -> messages.ChallengeBody:
    """Return the challenge of the first of these types that the server offers."""
    for kind in kinds:
        for body in authorization.body.challenges:
            if isinstance(body.chall, kind):
                return body
    raise errors.ClientError(
        f"the server does not offer {' or '.join(kind.typ.upper() for kind in kinds)}"
    )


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
