"""The flags of `swarmpy cluster update` that configure the DNS provider for ACME."""

import re
from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import StringList, empty_list, repeatable
from swarmpy.cli.flags.parse import read_secret_text
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import AcmeDnsSettings
lazy from swarmpy.manifest.text_file import require_unicode

CREDENTIALS = "--acme-dns-credentials-file"


@dataclass(frozen=True)
class AcmeDnsFlags:
    acme_dns_provider: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="DNS provider for wildcard and private certificates, such as cloudflare or "
            "rfc2136; none removes it.",
        ),
    ] = ""
    acme_dns_credentials_file: Annotated[
        str,
        typer.Option(
            metavar="FILE",
            help="File with the DNS provider's options, as lines of NAME=VALUE; - reads stdin.",
        ),
    ] = ""
    acme_dns_domain: Annotated[
        StringList,
        repeatable("DOMAIN", "Validate this domain and all hosts below it through the provider."),
    ] = empty_list()
    acme_dns_domain_rm: Annotated[
        StringList, repeatable("DOMAIN", "Remove an entry of --acme-dns-domain.")
    ] = empty_list()
    acme_dns_resolver: Annotated[
        str,
        typer.Option(
            metavar="IP[:PORT]|system",
            help="Resolver that finds the zones and their name servers. Default: system.",
        ),
    ] = ""
    acme_dns_approve_routes: Annotated[
        bool,
        typer.Option(
            "--acme-dns-approve-routes",
            help="Let existing routes in a new domain get their first certificate.",
        ),
    ] = False

    @property
    def changes_acme_dns(self) -> bool:
        return bool(self.acme_dns_provider) or self._changes_details

    @property
    def _changes_details(self) -> bool:
        return bool(
            self.acme_dns_credentials_file
            or self.acme_dns_domain
            or self.acme_dns_domain_rm
            or self.acme_dns_resolver
        )

    def acme_dns(self, current: AcmeDnsSettings) -> AcmeDnsSettings:
        """Return the settings after the update. Raises InvalidInput."""
        if self.acme_dns_provider == "none":
            if self._changes_details:
                raise InvalidInput(
                    "--acme-dns-provider none cannot be combined with other --acme-dns flags",
                    remedy="remove them",
                )
            return AcmeDnsSettings()
        domains = {*current.domains, *map(_domain, self.acme_dns_domain)}
        for domain in map(_domain, self.acme_dns_domain_rm):
            if domain not in domains:
                raise InvalidInput(
                    f"--acme-dns-domain-rm: the setting has no entry {domain!r}",
                    remedy=f"its entries: {', '.join(sorted(domains)) or 'none'}",
                )
        resolver, file = self.acme_dns_resolver or current.resolver, self.acme_dns_credentials_file
        return AcmeDnsSettings(
            provider=self.acme_dns_provider.lower() or current.provider,
            domains=sorted(domains.difference(map(_domain, self.acme_dns_domain_rm))),
            resolver="" if resolver == "system" else resolver,
            credentials=_read_credentials(file) if file else None,
        )


def _domain(text: str) -> str:
    return text.lower().removesuffix(".")


def _read_credentials(file: str) -> dict[str, str]:
    """Parse lines of `NAME=VALUE` or `NAME: VALUE`. No error contains any part of them."""
    text = read_secret_text(file, CREDENTIALS, strict=False)
    options = {}
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if not line or line.startswith("#"):
            continue
        require_unicode(line, f"{CREDENTIALS}:{number}")
        if match := re.fullmatch(r"""([\w-]+)\s*[=:]\s*(["']?)(.+)\2""", line):
            options[match[1].lower().replace("-", "_")] = match[3]
        else:
            raise InvalidInput(
                f"{CREDENTIALS}: line {number} is not NAME=VALUE",
                remedy="write one option on each line, such as auth_token=TOKEN",
            )
    if not options:
        raise InvalidInput(f"{CREDENTIALS}: the file is empty", remedy="add the provider's options")
    return options
