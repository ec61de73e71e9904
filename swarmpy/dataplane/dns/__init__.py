"""The node's DNS server: answers cluster names and forwards other queries upstream."""

from swarmpy.dataplane.dns.server import DnsServer

__all__ = ["DnsServer"]
