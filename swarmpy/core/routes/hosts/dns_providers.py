"""The DNS providers that cannot add and remove one TXT value without changing anything else.

tests/manager/certs/test_dns_provider.py classifies every provider of dns-lexicon.
"""

from typing import Final

SINGLE_VALUE: Final = frozenset({"duckdns"})
"""A new value replaces the previous one, so challenges must go one at a time."""
UNSAFE: Final = {
    **dict.fromkeys(("joker", "online", "sakuracloud", "valuedomain"), "rewrites the whole zone"),
    "flexibleengine": "deletes the other values of a name",
    "zonomi": "replaces the other values of a name",
}
DELEGATE: Final = (
    "point _acme-challenge.HOST with a CNAME record into a zone at another DNS provider, and set "
    "that one with swarmpy cluster update --acme-dns-provider NAME --acme-dns-credentials-file FILE"
)


def refusal(provider: str) -> str:
    """Return why a provider must not write challenges, or "". The remedy is DELEGATE."""
    reason = UNSAFE.get(provider, "")
    return reason and f"the DNS provider {provider} is refused, because it {reason}"
