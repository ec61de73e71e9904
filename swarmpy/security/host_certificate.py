"""Validates user-supplied ingress certificates, and creates ACME challenge certificates."""

import datetime as dt
import hashlib
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.security.keys import pem_of_key

ACME_IDENTIFIER: Final = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")


@dataclass(frozen=True, slots=True)
class HostCertificate:
    names: tuple[str, ...]
    """The hosts that it covers: names, wildcards such as `*.example`, and addresses."""
    expires_at_s: float

    def covers(self, host: str) -> bool:
        """Return whether the certificate is valid for this host name."""
        wildcard = f"*.{host.partition('.')[2]}"
        return any(name.lower() in {host.lower(), wildcard.lower()} for name in self.names)


def read_host_certificate(chain_pem: bytes, key_pem: bytes, now_s: float) -> HostCertificate:
    """Return the names and expiry of the first certificate in a chain.

    Raises:
        InvalidInput: it is malformed or expired, or the key does not match.
    """
    try:
        certificate = x509.load_pem_x509_certificates(chain_pem)[0]
    except ValueError, IndexError:
        raise InvalidInput(
            "tls.crt contains no certificate",
            remedy="provide a PEM chain that starts with the leaf certificate",
        ) from None
    try:
        key = serialization.load_pem_private_key(key_pem, password=None)
    except ValueError, TypeError:
        raise InvalidInput(
            "tls.key contains no readable private key",
            remedy="provide it as PEM, without a passphrase",
        ) from None
    if key.public_key() != certificate.public_key():
        raise InvalidInput(
            "tls.key does not match the certificate in tls.crt",
            remedy="store a matching certificate and key in the secret",
        )
    expires_at_s = certificate.not_valid_after_utc.timestamp()
    if expires_at_s <= now_s:
        raise InvalidInput(
            f"the certificate in tls.crt expired on {certificate.not_valid_after_utc:%Y-%m-%d}",
            remedy="store a new certificate in the secret",
        )
    return HostCertificate(_names(certificate), expires_at_s)


def challenge_certificate(host: str | IPv4Address, key_authorization: str) -> ServerCertificate:
    """Return the certificate for an ACME TLS-ALPN-01 challenge (RFC 8737, section 3).

    Its key is not used for anything else. For an address, the CA asks for its reverse name
    (RFC 8738, section 6).
    """
    identifier: x509.GeneralName
    if isinstance(host, IPv4Address):
        identifier, server_name = x509.IPAddress(host), host.reverse_pointer
    else:
        identifier, server_name = x509.DNSName(host), host
    key = ec.generate_private_key(ec.SECP256R1())
    digest = hashlib.sha256(key_authorization.encode()).digest()
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "ACME challenge")])
    start = dt.datetime(2020, 1, 1, tzinfo=dt.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + dt.timedelta(days=36500))
        .add_extension(x509.SubjectAlternativeName([identifier]), critical=False)
        .add_extension(
            x509.UnrecognizedExtension(ACME_IDENTIFIER, b"\x04\x20" + digest), critical=True
        )
        .sign(key, hashes.SHA256())
    )
    return ServerCertificate(
        id=f"acme:{host}",
        hosts=[server_name],
        chain_pem=certificate.public_bytes(serialization.Encoding.PEM),
        key_pem=pem_of_key(key),
        tls_alpn_token=key_authorization.partition(".")[0],
    )


def _names(certificate: x509.Certificate) -> tuple[str, ...]:
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return ()
    addresses = extension.value.get_values_for_type(x509.IPAddress)
    return (*extension.value.get_values_for_type(x509.DNSName), *map(str, addresses))
