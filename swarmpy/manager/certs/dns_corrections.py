"""Corrects the providers of dns-lexicon that would change more than a challenge's TXT value."""

from typing import Any, Final

from swarmpy.core.routes.hosts.dns_providers import DELEGATE
from swarmpy.errors import Unavailable

DELETES_ALL_IF_MISSING: Final = frozenset({"constellix", "gehirn", "yandexcloud"})
"""If the value to delete does not exist, these providers delete the name's other values."""
NAMECHEAP_FIELDS: Final = {
    "Name": "HostName", "Type": "RecordType", "Address": "Address", "MXPref": "MXPref", "TTL": "TTL"
}  # fmt: skip
"""The name of each field of a record in getHosts, and in setHosts."""


def change_value(kind: str, provider: Any, name: str, value: str, *, is_added: bool) -> None:
    """Add or remove one TXT value. Raises Unavailable if that is unsafe, or a library's error."""
    if kind == "duckdns":
        _change_duckdns(provider, name, value, is_added=is_added)
    elif kind == "namecheap":
        _change_namecheap(provider, name, value, is_added=is_added)
    elif is_added:
        if kind == "infoblox" and provider.list_records("CNAME", name):
            remedy = "name a resolver that sees it with swarmpy cluster update --acme-dns-resolver"
            raise Unavailable("it would replace the CNAME record of that name", remedy=remedy)
        if provider.create_record("TXT", name, value) is False:
            raise ConnectionError("the request was refused")
    elif kind == "godaddy":
        _delete_at_godaddy(provider, name, value)
    elif kind not in DELETES_ALL_IF_MISSING or provider.list_records("TXT", name, value):
        provider.delete_record(None, "TXT", name, value)


def _change_duckdns(provider: Any, name: str, value: str, *, is_added: bool) -> None:
    """Every name below DOMAIN.duckdns.org has the same value (www.duckdns.org/spec.jsp)."""
    if not name.endswith(".duckdns.org"):
        remedy = f"point {name} with a CNAME record to your domain at duckdns.org"
        raise Unavailable("the name is not below duckdns.org", remedy=remedy)
    query = {"domains": name.split(".")[-3], "txt": value} | ({} if is_added else {"clear": "true"})
    # The library looks for "KO" in the whole response, which repeats the value.
    if not provider._request(query_params=query).text.startswith("OK"):  # noqa: SLF001
        raise ConnectionError("the request was refused")


def _change_namecheap(provider: Any, name: str, value: str, *, is_added: bool) -> None:
    """The API only replaces a whole zone. Without EmailType, that turns off the domain's mail."""
    domain = dict(zip(("SLD", "TLD"), provider.domain.split(".", 1), strict=True))
    response = provider.client.call("namecheap.domains.dns.getHosts", domain)
    zone = response.find(".//{*}DomainDNSGetHostsResult")
    if zone is None or not zone.get("EmailType"):
        raise Unavailable("the zone's mail setting is unknown and would be lost", remedy=DELEGATE)
    old = [host.attrib for host in zone]
    label = name.removesuffix(provider.domain)[:-1] or "@"
    record = {"Name": label, "Type": "TXT", "Address": value}
    hosts = [host for host in old if not record.items() <= host.items()]
    if (len(hosts) < len(old)) == is_added:
        return
    if any(host.get("IsDDNSEnabled") == "true" or host.get("IsActive") == "false" for host in old):
        message = "the zone has dynamic or inactive records, which the API cannot write back"
        raise Unavailable(message, remedy=DELEGATE)
    if is_added:
        hosts.append({**record, "TTL": provider.option_ttl()})
    fields = {
        f"{field}{number}": host[key]
        for number, host in enumerate(hosts, 1)
        for key, field in NAMECHEAP_FIELDS.items()
        if host.get(key)
    }
    request = {**domain, "EmailType": zone.get("EmailType"), **fields}
    provider.client.call("namecheap.domains.dns.setHosts", request)


def _delete_at_godaddy(provider: Any, name: str, value: str) -> None:
    """The library would replace all TXT records of the zone."""
    path = f"/domains/{provider.domain}/records/TXT/{provider._relative_name(name) or '@'}"  # noqa: SLF001
    old = provider._get(path)  # noqa: SLF001
    if (kept := [record for record in old if record["data"] != value]) != old:
        provider._request("PUT" if kept else "DELETE", path, kept)  # noqa: SLF001
