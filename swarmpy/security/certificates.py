"""The swarm's certificate authority, and the certificates that identify nodes and accounts.

The subject has the node id in CN, the role in OU and the cluster id in O. TLS verifies the name
`<node id>.node.swarmpy`. Only managers also have `manager.swarmpy`, so that a worker cannot
impersonate one. An account's certificate is valid only for client authentication.
"""

import datetime as dt
import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from swarmpy.core.network.kubernetes_service import HOST_NAMES
from swarmpy.errors import InvalidInput
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_ROLE_UNSPECIFIED,
    NODE_ROLE_WORKER,
    NodeRole,
)
from swarmpy.security.keys import pem_of_key, read_key, requested_key
from swarmpy.security.names import ANY_NODE_NAME, MANAGER_NAME, NODES_DOMAIN, node_name

CA_LIFETIME_S: Final = 20 * 365 * 86400
CLOCK_SKEW_S: Final = 3600
"""Certificates are backdated by an hour to allow for clock skew."""

_UNIT_OF_ROLE: Final = {
    NODE_ROLE_MANAGER: "swarmpy-manager",
    NODE_ROLE_WORKER: "swarmpy-worker",
    NODE_ROLE_UNSPECIFIED: "swarmpy-account",
}
_ROLE_OF_UNIT: Final = {unit: role for role, unit in _UNIT_OF_ROLE.items()}


@dataclass(frozen=True, slots=True)
class Subject:
    """The identity in a certificate."""

    node_id: str
    """The id of the node or account."""
    role: NodeRole.ValueType
    """NODE_ROLE_UNSPECIFIED for an account."""
    cluster_id: str


def subject_of(certificate: x509.Certificate) -> Subject:
    """Return the identity in a certificate, without verifying its issuer.

    Raises:
        InvalidInput: it is not a node certificate.
    """

    def attribute(oid: x509.ObjectIdentifier) -> str:
        values = certificate.subject.get_attributes_for_oid(oid)
        if len(values) != 1:
            raise InvalidInput("the certificate is not a swarm node certificate")
        return str(values[0].value)

    unit = attribute(NameOID.ORGANIZATIONAL_UNIT_NAME)
    if unit not in _ROLE_OF_UNIT:
        raise InvalidInput(f"the certificate has an unknown role {unit!r}")
    return Subject(
        attribute(NameOID.COMMON_NAME), _ROLE_OF_UNIT[unit], attribute(NameOID.ORGANIZATION_NAME)
    )


def digest_of(ca_certificate_pem: bytes) -> str:
    """Return the hex SHA-256 of a certificate's DER encoding, which join tokens pin."""
    return read_certificate(ca_certificate_pem).fingerprint(hashes.SHA256()).hex()


def read_certificate(pem: bytes) -> x509.Certificate:
    """Parse one PEM certificate. Raises InvalidInput."""
    try:
        return x509.load_pem_x509_certificate(pem)
    except (ValueError, x509.InvalidVersion) as error:
        raise InvalidInput("cannot parse the certificate") from error


def dns_names(certificate_pem: bytes) -> list[str]:
    """Return the DNS names of a node's certificate."""
    extensions = read_certificate(certificate_pem).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return names.get_values_for_type(x509.DNSName)


def new_key_and_csr() -> tuple[bytes, bytes]:
    """Return a new private key and a certificate signing request (CSR) for it, both as PEM.

    The request has an empty subject, because the CA sets it.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    csr = request.sign(key, hashes.SHA256())
    return pem_of_key(key), csr.public_bytes(serialization.Encoding.PEM)


class Authority:
    """Signs the certificates of one swarm. Every manager holds its key."""

    def __init__(self, ca_certificate_pem: bytes, ca_key_pem: bytes) -> None:
        self.ca_certificate_pem: Final = ca_certificate_pem
        self.ca_key_pem: Final = ca_key_pem
        self._certificate = read_certificate(ca_certificate_pem)
        self._key = read_key(ca_key_pem)
        if self._key.public_key() != self._certificate.public_key():
            raise InvalidInput("the CA key does not match the CA certificate")

    def __repr__(self) -> str:
        return f"Authority(digest={self.digest})"

    @classmethod
    def create(cls, cluster_id: str, now_s: float, ca_name: str = "swarmpy-ca") -> Self:
        """Create a CA that is valid for 20 years. A successor needs a different `ca_name`."""
        key = ec.generate_private_key(ec.SECP256R1())
        name = _name(ca_name, "swarmpy-ca", cluster_id)
        builder = (
            _builder(name, name, key.public_key(), now_s, CA_LIFETIME_S)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_key_usage(signs_certificates=True), critical=True)
        )
        return cls(_pem(builder.sign(key, hashes.SHA256())), pem_of_key(key))

    @property
    def digest(self) -> str:
        """SHA-256 of the certificate's DER, in hex."""
        return self._certificate.fingerprint(hashes.SHA256()).hex()

    def sign(
        self,
        csr_pem: bytes,
        *,
        node_id: str,
        role: NodeRole.ValueType,
        cluster_id: str,
        ttl_s: float,
        now_s: float,
    ) -> bytes:
        """Return a PEM certificate for the request's public key. The rest of the request is
        ignored.

        Raises:
            InvalidInput: the request is malformed or not signed with its own P-256 key.
        """
        assert node_id.isalnum(), f"{node_id!r} cannot be part of a DNS name"
        public_key = requested_key(csr_pem)
        names = [node_name(node_id), *([MANAGER_NAME] if role == NODE_ROLE_MANAGER else [])]
        subject = _name(node_id, _UNIT_OF_ROLE[role], cluster_id)
        ca_key = self._key.public_key()
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if role != NODE_ROLE_UNSPECIFIED:
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
            names.append(ANY_NODE_NAME)
        builder = (
            _builder(subject, self._certificate.subject, public_key, now_s, ttl_s)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(signs_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(
                x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), critical=False
            )
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key), critical=False
            )
        )
        return _pem(builder.sign(self._key, hashes.SHA256()))

    def sign_host(
        self, host: str, *, ttl_s: float, now_s: float, key_pem: bytes = b""
    ) -> tuple[bytes, bytes]:
        """Return a certificate and key for an ingress host name, both as PEM.

        A new key is generated unless one is given. Raises InvalidInput if the name is reserved for
        nodes.
        """
        if f".{host}".endswith(NODES_DOMAIN):
            raise InvalidInput(
                f"{host} is reserved for the swarm's nodes", remedy="use another host in the route"
            )
        matched = host.lower().replace("*", HOST_NAMES[0])
        if matched in HOST_NAMES or matched.startswith(f"{HOST_NAMES[-1]}."):
            raise InvalidInput(
                f"{host} is reserved for the Kubernetes API", remedy="use another host in the route"
            )
        return self._sign_server([x509.DNSName(host)], ttl_s, now_s, key_pem)

    def sign_api_server(
        self, hosts: Iterable[str], *, ttl_s: float, now_s: float
    ) -> tuple[bytes, bytes]:
        """Return a certificate and a new key for the Kubernetes API's DNS names and addresses."""
        return self._sign_server([*map(_general_name, hosts)], ttl_s, now_s, b"")

    def _sign_server(
        self, names: list[x509.GeneralName], ttl_s: float, now_s: float, key_pem: bytes
    ) -> tuple[bytes, bytes]:
        key = read_key(key_pem) if key_pem else ec.generate_private_key(ec.SECP256R1())
        builder = (
            _builder(x509.Name([]), self._certificate.subject, key.public_key(), now_s, ttl_s)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(signs_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=True)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
                critical=False,
            )
        )
        return _pem(builder.sign(self._key, hashes.SHA256())), pem_of_key(key)


def _general_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _name(common: str, unit: str, organization: str) -> x509.Name:
    return x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization),
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit),
            x509.NameAttribute(NameOID.COMMON_NAME, common),
        ]
    )


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    public_key: ec.EllipticCurvePublicKey,
    now_s: float,
    lifetime_s: float,
) -> x509.CertificateBuilder:
    now = dt.datetime.fromtimestamp(now_s, dt.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - dt.timedelta(seconds=CLOCK_SKEW_S))
        .not_valid_after(now + dt.timedelta(seconds=lifetime_s))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
    )


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)
