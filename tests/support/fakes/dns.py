"""Replaces the resolver with which the CLI looks up the names of routes."""

import ipaddress
import socket

import pytest


def use_records(patch: pytest.MonkeyPatch, records: dict[str, set[str]]) -> None:
    """Resolve only these names, and literal addresses."""

    def resolve(host: str) -> set[str]:
        if host in records:
            return records[host]
        try:
            return {str(ipaddress.ip_address(host))}
        except ValueError:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known") from None

    patch.setattr("swarmpy.cli.machine.route_names.resolve", resolve)
