"""Decides which hosts are validated by DNS-01 (RFC 8555, 8.4), and checks the settings for it."""

import ipaddress
import re
from collections.abc import Iterable
from typing import Final

from swarmpy.core.validation.errors import ErrorList
from swarmpy.pb.specs_pb2 import AcmeDnsSettings

DOMAINS_MAX: Final = 256
CREDENTIALS_MAX_BYTES: Final = 16384
SET_UP: Final = (
    "swarmpy cluster update --acme-dns-provider NAME --acme-dns-credentials-file FILE "
    "--acme-dns-domain"
)
_DOMAIN = re.compile(r"(?=.{1,230}$)[a-z0-9-]{1,63}(\.[a-z0-9-]{1,63})*")


def is_wildcard(host: str) -> bool:
    return host.startswith("*.")


def base_name(host: str) -> str:
    """Return the name that the CA validates. A wildcard shares it with its apex."""
    return host.lower().removeprefix("*.")


def dns_domain_of(host: str, settings: AcmeDnsSettings) -> str:
    """Return the most specific DNS-01 domain that contains a host, or ""."""
    name = f".{base_name(host)}"
    return max((one for one in settings.domains if name.endswith(f".{one}")), key=len, default="")


def missing_provider(host: str, settings: AcmeDnsSettings) -> str:
    """Return why no ACME challenge can validate a host, with the remedy, or ""."""
    if not is_wildcard(host) or dns_domain_of(host, settings):
        return ""
    if settings.provider:
        return (
            "a wildcard needs DNS-01, which is not enabled for its domain: "
            f"swarmpy cluster update --acme-dns-domain {base_name(host)}"
        )
    return f"a wildcard needs a DNS provider: {SET_UP} {base_name(host)}"


def newly_covered(hosts: Iterable[str], old: AcmeDnsSettings, new: AcmeDnsSettings) -> list[str]:
    """Return the hosts that a change of settings moves to DNS-01.

    Wildcards are left out: their routes need the permission for DNS-01 under any settings.
    """
    return [
        host
        for host in hosts
        if not is_wildcard(host) and dns_domain_of(host, new) and not dns_domain_of(host, old)
    ]


def server_address(text: str) -> tuple[str, int]:
    """Parse `IP`, `IPv4:PORT` or `[IPv6]:PORT`. The default port is 53. Raises ValueError."""
    match = re.fullmatch(r"\[(.+)\]:(\d+)|([^:]+):(\d+)", text)
    address, port = filter(None, match.groups()) if match else (text, "53")
    if not 0 < int(port) < 65536:
        raise ValueError("invalid port")
    return str(ipaddress.ip_address(address)), int(port)


def validate_dns_settings(settings: AcmeDnsSettings) -> None:
    """Raise InvalidInput for invalid settings. No message contains a credential."""
    errors = ErrorList()
    if not re.fullmatch(r"[a-z0-9]{1,64}", settings.provider):
        expected = "the name of a DNS provider, such as cloudflare"
        errors.add("acme_dns.provider", "is invalid", expected, "set --acme-dns-provider")
    if not 0 < len(settings.domains) <= DOMAINS_MAX:
        errors.add(
            "acme_dns.domains",
            f"has {len(settings.domains)} entries",
            f"1 to {DOMAINS_MAX} domains whose hosts use DNS-01",
            "use --acme-dns-domain, or --acme-dns-provider none to turn DNS-01 off",
        )
    for index, domain in enumerate(settings.domains):
        if not _DOMAIN.fullmatch(domain):
            errors.add(
                f"acme_dns.domains[{index}]",
                f"is {domain!r}",
                "a lowercase name like example.com",
                "omit any wildcard: a domain includes all names below it",
            )
    try:
        server_address(settings.resolver or "127.0.0.1")
    except ValueError:
        expected = "an IP address with an optional port"
        errors.add("acme_dns.resolver", f"is {settings.resolver!r}", expected, "correct it")
    size = sum(len(name) + len(value) for name, value in settings.credentials.items())
    if not 0 < size <= CREDENTIALS_MAX_BYTES:
        errors.add(
            "acme_dns.credentials",
            f"has {size} bytes",
            f"the provider's options, in at most {CREDENTIALS_MAX_BYTES} bytes",
            "set --acme-dns-credentials-file",
        )
    errors.raise_any()
