"""Sets of trusted roots: one or, during a CA rotation, two certificates in one PEM string."""

from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import NameOID

from swarmpy.errors import InvalidInput


def split_roots(roots_pem: bytes) -> list[bytes]:
    """Return each root as PEM. Raises InvalidInput."""
    return [root.public_bytes(serialization.Encoding.PEM) for root in _parse(roots_pem)]


def is_issued_by(certificate: x509.Certificate, roots_pem: bytes) -> bool:
    """Return whether one of the roots signed a certificate. Dates are not checked."""
    for root in _parse(roots_pem):
        try:
            certificate.verify_directly_issued_by(root)
        except InvalidSignature, UnsupportedAlgorithm, ValueError, TypeError:
            continue
        return True
    return False


@lru_cache(maxsize=16)
def root_names(roots_pem: bytes) -> tuple[str, ...]:
    """Return the sorted names of the roots. Each CA of a swarm has its own name."""
    return tuple(sorted(issuer_name(root) for root in _parse(roots_pem)))


@lru_cache(maxsize=4096)
def issuer_of(certificate_pem: bytes) -> str:
    """Return the name of the CA that the first certificate names as its issuer."""
    return issuer_name(_parse(certificate_pem)[0])


def issuer_name(certificate: x509.Certificate) -> str:
    names = certificate.issuer.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if names else ""


def _parse(pem: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError as error:
        raise InvalidInput("cannot parse the certificate") from error
