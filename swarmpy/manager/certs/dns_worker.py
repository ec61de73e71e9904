"""The child process that writes DNS-01 records with dns-lexicon, and looks them up with dnspython.

Standard input is a socket with one JSON request or response on each line; see dns_provider.py. The
process ends when the socket is closed, also in the middle of a call.
"""

import argparse
import contextlib
import json
import os
import queue
import re
import socket
import sys
import threading
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, Final, NoReturn
from urllib.parse import quote, quote_plus

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.query
import dns.rcode
import dns.resolver
import requests
from lexicon._private.discovery import find_missing_extras, find_providers, load_provider_module
from lexicon._private.providers import ddns
from lexicon.config import ConfigResolver
from lexicon.interfaces import Provider

from swarmpy.core.routes.hosts.dns_challenge import server_address
from swarmpy.core.routes.hosts.dns_providers import DELEGATE, UNSAFE, refusal
from swarmpy.errors import InvalidInput, SwarmPyError, Unavailable
from swarmpy.manager.certs.dns_corrections import change_value
from swarmpy.security.private_cas import relax_libraries

RFC_2136: Final = "rfc2136"
UNUSABLE: Final = frozenset({"auto", "localzone", "ddns"})
"""`auto` runs other programs, `localzone` edits a file on one host, and `ddns` is RFC_2136."""
SHORT_TTL_S: Final = {"cloudflare": 60, RFC_2136: 60}
"""Other providers get the library's default of an hour, because many refuse a short TTL."""
CNAMES_MAX: Final = 8
NAME_SERVERS_MAX: Final = 8
QUERY_TIMEOUT_S: Final = 3.0
CREDENTIALS_REMEDY: Final = (
    "check that the credentials may edit this zone, and replace them with "
    "swarmpy cluster update --acme-dns-credentials-file FILE"
)
RESOLVER_REMEDY: Final = (
    "check the domain's delegation, or name a resolver that knows it with "
    "swarmpy cluster update --acme-dns-resolver ADDRESS"
)


class _Rfc2136(ddns.Provider):
    """Adds what the library lacks: a port, and an error if the server refuses an update."""

    def _run_query(self, message: dns.message.Message) -> dns.message.Message:
        address, port = server_address(str(self.endpoint))
        response = dns.query.tcp(message, address, timeout=10, port=port)
        if response.rcode() != dns.rcode.NOERROR:
            raise ConnectionError(f"the server answered {dns.rcode.to_text(response.rcode())}")
        return response


def provider_class(name: str) -> type[Provider]:
    """Raises InvalidInput if the provider is unknown or unsafe, or needs a missing package."""
    if name == RFC_2136:
        return _Rfc2136
    usable = set(find_providers()) - UNUSABLE
    if name not in usable:
        known = ", ".join(sorted({*usable, RFC_2136} - UNSAFE.keys()))
        raise InvalidInput(f"unknown DNS provider {name!r}", remedy=f"use one of {known}")
    if reason := refusal(name):
        raise InvalidInput(reason, remedy=DELEGATE)
    if find_missing_extras(name):
        raise InvalidInput(
            f"the DNS provider {name} needs a package that is not installed",
            remedy=f"install 'dns-lexicon[{name}]' into {sys.prefix} on every manager",
        )
    found: type[Provider] = load_provider_module(name).Provider
    return found


def provider_options(name: str, given: Mapping[str, str]) -> dict[str, Any]:
    """Return the given options with the provider's types and defaults. Raises InvalidInput."""
    parser = argparse.ArgumentParser(add_help=False)
    provider_class(name).configure_parser(parser)
    parser.add_argument("--ttl", type=int, default=SHORT_TTL_S.get(name))
    actions = {action.dest: action for action in parser._actions}  # noqa: SLF001  no public list
    if given.keys() - actions.keys():  # not named, because a malformed line may be a credential
        raise InvalidInput(
            f"the credentials have an option that the DNS provider {name} does not know",
            remedy=f"its options are {', '.join(actions)}",
        )
    options = {key: action.default for key, action in actions.items()}
    for key, text in given.items():
        convert = actions[key].type
        try:
            if actions[key].nargs == 0:
                options[key] = {"true": True, "false": False}[text.lower()]
            else:
                options[key] = convert(text) if callable(convert) else text
        except KeyError, ValueError:
            raise InvalidInput(
                f"the credentials have an invalid value for {key}", remedy="correct it"
            ) from None
    if name == RFC_2136:
        _check_rfc_2136(given)
    return options


def _check_rfc_2136(given: Mapping[str, str]) -> None:
    with contextlib.suppress(ValueError):
        server_address(given.get("ddns_server", ""))
        if given.get("auth_token", "").count(":") == 2:
            return
    raise InvalidInput(
        f"the credentials for {RFC_2136} are incomplete or malformed",
        remedy="set ddns_server to IP[:PORT], and auth_token to ALGORITHM:KEY_NAME:SECRET",
    )


def change_record(request: Mapping[str, Any], zone: str, name: str, value: str) -> None:
    """Create or delete a TXT record. Raises SwarmPyError."""
    relax_libraries()
    provider_name, operation = request["provider"], request["operation"]
    options = provider_options(provider_name, request["options"])
    config = {
        "provider_name": provider_name,
        "domain": zone,
        "ttl": options.pop("ttl"),
        provider_name: {**options, "domain": zone},  # some providers look for it here
    }
    resolver = ConfigResolver().with_dict(config)  # type: ignore[no-untyped-call]
    try:
        # Not lexicon's Client, which downloads the public suffix list to guess the zone.
        provider = provider_class(provider_name)(resolver)
        if provider_name == "godaddy":  # it would download that list too
            vars(provider)["get_root_domain_name"] = lambda: zone
        provider.authenticate()
        try:
            change_value(provider_name, provider, name, value, is_added=operation == "create")
        finally:
            provider.cleanup()
    except Exception as error:  # noqa: BLE001  providers raise every kind
        own = error if isinstance(error, Unavailable) else None
        raise Unavailable(
            f"DNS provider {provider_name} could not {operation} the TXT record {name} in zone "
            f"{zone}: {own.message if own else describe(error, request['options'])}",
            remedy=own.remedy if own else CREDENTIALS_REMEDY,
        ) from None


def describe(error: Exception, options: Mapping[str, str]) -> str:
    """Format an error as one line without credentials. The owners of routes can read it."""
    if isinstance(error, requests.RequestException):  # its text has the URL, with any key in it
        response = error.response
        return type(error).__name__ if response is None else f"HTTP status {response.status_code}"
    text = re.sub(r"https?://\S+", "[URL]", str(error))
    parts = {part for value in options.values() for part in (value, value.rpartition(":")[2])}
    secrets = {form for part in parts for form in (part, quote(part), quote_plus(part))}
    for secret in sorted(secrets, key=len, reverse=True):
        if len(secret) > 3:
            text = text.replace(secret, "[hidden]")
    return " ".join(text.split())[:300] or type(error).__name__


class Lookups:
    """DNS queries through a resolver, which is the host's if `address` is empty."""

    def __init__(self, address: str) -> None:
        self._resolver = dns.resolver.Resolver(configure=not address)
        self._ports: dict[str, int] = {}
        """The resolver may also be one of the zone's name servers."""
        if address:
            host, self._resolver.port = server_address(address)
            self._resolver.nameservers = [host]
            self._ports[host] = self._resolver.port

    def locate(self, name: str) -> tuple[str, str]:
        """Return the zone and the name at the end of a name's CNAMEs. Raises DNSException."""
        target = self._cname(name)
        # A wildcard CNAME answers for every missing name, and stops applying once the name exists.
        if target and target == self._cname(f"_swarmpy-probe.{name.partition('.')[2]}"):
            target = ""
        for _ in range(CNAMES_MAX):
            if not target:
                zone = dns.resolver.zone_for_name(f"{name}.", resolver=self._resolver, lifetime=20)
                if zone == dns.name.root:
                    raise dns.exception.DNSException("it is not in any zone")  # type: ignore[no-untyped-call]
                return zone.to_text(omit_final_dot=True).lower(), name
            name, target = target, self._cname(target)
        raise dns.exception.DNSException("its CNAME records form a loop")  # type: ignore[no-untyped-call]

    def lagging_servers(self, zone: str, name: str, value: str) -> list[str] | None:
        """Ask the zone's name servers directly, because a resolver may cache an old answer."""
        has_record: dict[str, bool] = {}
        for server, address in self._name_servers(zone):
            query = dns.message.make_query(name, "TXT")
            port = self._ports.get(address, 53)
            with contextlib.suppress(dns.exception.DNSException, OSError, EOFError):
                response, _ = dns.query.udp_with_fallback(query, address, QUERY_TIMEOUT_S, port)
                if response.flags & dns.flags.AA:
                    values = {one.to_text() for rrset in response.answer for one in rrset}
                    has_record[server] = f'"{value}"' in values
        return [server for server, has in has_record.items() if not has] if has_record else None

    def _name_servers(self, zone: str) -> Iterator[tuple[str, str]]:
        """Yield the name and one address of each server that can be looked up."""
        with contextlib.suppress(dns.exception.DNSException):
            for server in sorted(self._values(zone, "NS"))[:NAME_SERVERS_MAX]:
                with contextlib.suppress(dns.exception.DNSException):
                    if addresses := self._values(server, "A") or self._values(server, "AAAA"):
                        yield server, addresses[0]

    def _cname(self, name: str) -> str:
        return next(iter(self._values(name, "CNAME")), "")

    def _values(self, name: str, record_type: str) -> list[str]:
        try:
            answer = self._resolver.resolve(f"{name}.", record_type)
        except dns.resolver.NXDOMAIN, dns.resolver.NoAnswer:
            return []
        return [one.to_text().lower().removesuffix(".") for one in answer]


def _run(request: Mapping[str, Any]) -> Any:
    """Return the result of a request. Raises SwarmPyError."""
    arguments = request["arguments"]
    try:
        match request["operation"]:
            case "check":
                return _fault(request["provider"], request["options"])
            case "locate":
                provider_class(request["provider"])  # fail before a record is stored
                return _lookups(request["resolver"]).locate(*arguments)
            case "lag":
                return _lookups(request["resolver"]).lagging_servers(*arguments)
            case _:
                return change_record(request, *arguments)
    except dns.exception.DNSException as error:
        message = f"could not find the DNS zone of {arguments[0]}: {describe(error, {})}"
        raise Unavailable(message, remedy=RESOLVER_REMEDY) from None


_lookups = cache(Lookups)


def _fault(provider: str, options: Mapping[str, str]) -> tuple[str, str] | None:
    try:
        provider_options(provider, options)
    except InvalidInput as error:
        return error.message, error.remedy
    return None


def _respond(connection: socket.socket, lines: queue.SimpleQueue[bytes]) -> NoReturn:
    try:
        while True:
            request = json.loads(lines.get())
            try:
                response = {"result": _run(request)}
            except SwarmPyError as error:
                response = {"error": error.message, "remedy": error.remedy}
            connection.sendall(json.dumps(response).encode() + b"\n")
    finally:
        os._exit(1)


def main() -> NoReturn:
    # Standard error is the daemon's log, and some providers log their requests.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())
    connection = socket.socket(fileno=int(sys.argv[1]))
    lines: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    threading.Thread(target=_respond, args=(connection, lines), daemon=True).start()
    with contextlib.suppress(OSError):
        for line in connection.makefile("rb"):
            lines.put(line)
    os._exit(0)  # without waiting for a call in progress


if __name__ == "__main__":
    main()
