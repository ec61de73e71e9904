"""Reads and writes ECDSA P-256 keys, the only kind SwarmPy uses."""

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.errors import InvalidInput


def requested_key(csr_pem: bytes) -> ec.EllipticCurvePublicKey:
    """Return the public key of a certificate request.

    Raises:
        InvalidInput: the request is malformed or not signed with its own P-256 key.
    """
    try:
        csr = x509.load_pem_x509_csr(csr_pem)
        key, signed = csr.public_key(), csr.is_signature_valid
    except ValueError as error:
        raise InvalidInput("cannot parse the certificate request") from error
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise InvalidInput("the certificate request must use an ECDSA P-256 key")
    if not signed:
        raise InvalidInput("the certificate request is not signed with its own key")
    return key


def read_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    """Parse a PEM private key. Raises InvalidInput unless it is an ECDSA key."""
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError) as error:
        raise InvalidInput("cannot parse the private key") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise InvalidInput("the private key is not an ECDSA key")
    return key


def pem_of_key(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Return a private key as unencrypted PKCS #8 PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
