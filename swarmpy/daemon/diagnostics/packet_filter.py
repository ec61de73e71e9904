"""Predicts whether iptables or nftables rules accept a packet. Pure.

It understands the matches that host firewalls commonly use. A rule with any other match counts only
if it accepts the packet's port by number: the administrator has then opened the port to someone.
"""

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Any, Final

ACCEPT, DROP, RETURN, JUMP, GOTO = "accept", "drop", "return", "jump", "goto"
DEPTH_MAX: Final = 16
"""The kernel's limit for nested jumps."""


@dataclass(frozen=True, slots=True)
class Packet:
    """The properties that rules match on. None means that the value varies."""

    protocol: str
    port: int | None
    interface: str
    source: str | None = None
    destination: str | None = None
    out_interface: str | None = None
    state: str = "new"
    is_dnat: bool = False
    ct_mark: int = 0
    is_ipv6: bool = False


type Match = Callable[[Packet], bool | None]
"""Returns None if the result is unknown."""


@dataclass(frozen=True, slots=True)
class Rule:
    matches: Sequence[Match]
    verdict: str
    target: str = ""
    names_port: bool = False


@dataclass(slots=True)
class Table:
    """The chains of one table by name, and the policies of its base chains."""

    chains: dict[str, list[Rule]] = field(default_factory=dict)
    policies: dict[str, str] = field(default_factory=dict)

    def accepts(self, chain: str, packet: Packet, visited: list[str] | None = None) -> bool:
        """Return whether a base chain accepts a packet. Entered chains are added to `visited`."""
        verdict = self._run(chain, packet, [] if visited is None else visited, 0)
        return (verdict or self.policies.get(chain, ACCEPT)) == ACCEPT

    def _run(self, chain: str, packet: Packet, visited: list[str], depth: int) -> str | None:
        visited.append(chain)
        for rule in self.chains.get(chain, ()) if depth < DEPTH_MAX else ():
            results = {match(packet) for match in rule.matches}
            if False in results or (None in results and not rule.names_port):
                continue
            verdict: str | None = rule.verdict
            if verdict in {JUMP, GOTO}:
                verdict = self._run(rule.target, packet, visited, depth + 1)
            if None in results and verdict != ACCEPT:
                continue
            if verdict in {ACCEPT, DROP}:
                return verdict
            if rule.verdict != JUMP:
                return None
        return None


def _unknown(_packet: Packet) -> None:
    return None


def _negated(match: Match, packet: Packet) -> bool | None:
    result = match(packet)
    return None if result is None else not result


# iptables

_IPTABLES_VERDICTS: Final = {"ACCEPT": ACCEPT, "DROP": DROP, "REJECT": DROP, "RETURN": RETURN}
_IPTABLES_PORTS: Final = ("--dport", "--dports")


def parse_iptables(listing: str) -> Table:
    """Parse the output of `iptables -S`."""
    table = Table()
    for line in listing.splitlines():
        try:
            verb, chain, *words = shlex.split(line)
        except ValueError:
            continue
        if verb == "-P":
            table.policies[chain] = ACCEPT if words == ["ACCEPT"] else DROP
        elif verb == "-A" and (rule := _iptables_rule(words)):
            table.chains.setdefault(chain, []).append(rule)
    return table


def _iptables_rule(words: Sequence[str]) -> Rule | None:
    matches: list[Match] = []
    module, names_port = "", False
    for index, option in enumerate(words):
        previous, value = words[index - 1] if index else "", "".join(words[index + 1 : index + 2])
        if not option.startswith("-") or "--comment" in {previous, option}:
            continue
        if option in {"-j", "-g"}:
            verdict = _IPTABLES_VERDICTS.get(value, JUMP if option == "-j" else GOTO)
            return Rule(matches, verdict, value, names_port)
        if option == "-m":
            module = value
            continue
        match: Match = partial(_iptables_match, module, option, value)
        matches.append(partial(_negated, match) if previous == "!" else match)
        names_port |= option in _IPTABLES_PORTS and previous != "!"
    return None


def _iptables_match(module: str, option: str, value: str, packet: Packet) -> bool | None:
    values = value.split(",")
    if option in _IPTABLES_PORTS:
        ranges = [[int(port) for port in text.split(":")] for text in values]
        return (packet.port and any(ends[0] <= packet.port <= ends[-1] for ends in ranges)) or False
    if option in {"-s", "-d"}:
        return _in_network(packet.source if option == "-s" else packet.destination, value)
    if option in {"-i", "-o"}:
        name = packet.interface if option == "-i" else packet.out_interface or ""
        return fnmatchcase(name, value.replace("+", "*"))
    if (module, option) == ("connmark", "--mark"):
        mark, _, mask = value.partition("/")
        return packet.ct_mark & int(mask or "0xffffffff", 0) == int(mark, 0)
    has_state = packet.state.upper() in values or (packet.is_dnat and "DNAT" in values)
    return {
        "-p": value in {"all", packet.protocol},
        "--ctstate": has_state,
        "--state": has_state,
        "--dst-type": ("UNICAST" if packet.out_interface else "LOCAL") in values,
    }.get(option)


def _in_network(address: str | None, network: str) -> bool | None:
    try:
        return None if address is None else ip_address(address) in ip_network(network, strict=False)
    except ValueError:
        return None


# nftables, in the format of the libnftables-json manual page

_NFT_VERDICTS: Final = {ACCEPT: ACCEPT, DROP: DROP, "reject": DROP, RETURN: RETURN}
_PROTOCOL_NAMES: Final = {1: "icmp", 6: "tcp", 17: "udp", 132: "sctp"}
_OTHER_PROTOCOL: Final = object()
"""The value of a header field that the packet does not have."""


def parse_nftables(objects: Iterable[Mapping[str, Any]]) -> Table:
    """Parse the objects of `nft --json list table`."""
    objects, table = list(objects), Table()
    sets = {
        f"@{found['name']}": found.get("elem", [])
        for item in objects
        if (found := item.get("set") or item.get("map"))
    }
    for item in objects:
        if "policy" in item.get("chain", ()):
            table.policies[item["chain"]["name"]] = item["chain"]["policy"]
        elif "rule" in item:
            rules = _nft_rules(item["rule"]["expr"], sets)
            table.chains.setdefault(item["rule"]["chain"], []).extend(rules)
    return table


def _nft_rules(statements: Iterable[Mapping[str, Any]], sets: Mapping[str, Any]) -> Iterator[Rule]:
    """Yield a rule's verdicts: one, none, or one for each entry of a verdict map."""
    matches: list[Match] = []
    names_port = False
    for statement in statements:
        ((kind, body), *_) = statement.items()
        if kind == "match":
            right = (
                sets.get(body["right"], body["right"])
                if isinstance(body["right"], str)
                else body["right"]
            )
            matches.append(partial(_nft_match, body["op"], body["left"], right))
            names_port |= body["op"] != "!=" and "'dport'" in repr(body["left"])
        elif kind == "vmap":
            data = body["data"]
            for key, verdict in sets.get(data, []) if isinstance(data, str) else data["set"]:
                match = {"match": {"op": "==", "left": body["key"], "right": key}}
                for rule in _nft_rules([match, verdict], sets):
                    all_matches = [*matches, *rule.matches]
                    yield Rule(
                        all_matches, rule.verdict, rule.target, names_port or rule.names_port
                    )
        elif kind in {JUMP, GOTO}:
            yield Rule(matches, kind, body["target"], names_port)
        elif kind in _NFT_VERDICTS:
            yield Rule(matches, _NFT_VERDICTS[kind], "", names_port)
        elif kind in {"limit", "quota", "meter", "ct count", "xt"}:
            matches.append(_unknown)


def _nft_match(operator: str, left: Any, right: Any, packet: Packet) -> bool | None:
    value = _nft_value(left, packet)
    if value is _OTHER_PROTOCOL:
        return False
    if operator not in {"==", "!=", "in"} or (result := _contains(right, value)) is None:
        return None
    return result != (operator == "!=")


def _nft_value(expression: Any, packet: Packet) -> Any:
    match expression:
        case {"payload": {"protocol": protocol, "field": name}}:
            if protocol not in {packet.protocol, "th", "ether", "ip6" if packet.is_ipv6 else "ip"}:
                return _OTHER_PROTOCOL
        case {"meta": {"key": name}}:
            pass
        case {"ct": {"key": key}}:
            status = "dnat" if packet.is_dnat else ""
            return {"state": packet.state, "status": status, "mark": packet.ct_mark}.get(key)
        case {"&": [operand, int(mask)]}:
            value = _nft_value(operand, packet)
            return value & mask if isinstance(value, int) else None
        case {"concat": parts}:
            values = tuple(_nft_value(part, packet) for part in parts)
            return _OTHER_PROTOCOL if _OTHER_PROTOCOL in values else values
        case _:
            return None
    return {
        "dport": packet.port or 0,
        "saddr": packet.source,
        "daddr": packet.destination,
        "nfproto": "ipv6" if packet.is_ipv6 else "ipv4",
        **dict.fromkeys(("l4proto", "protocol", "nexthdr"), packet.protocol),
        **dict.fromkeys(("iif", "iifname"), packet.interface),
        **dict.fromkeys(("oif", "oifname"), packet.out_interface or ""),
    }.get(name)


def _contains(pattern: Any, value: Any) -> bool | None:
    """Return whether a value matches a constant, a range, a prefix or a set of those."""
    if value is None:
        return None
    result: bool | None
    match pattern:
        case {"set": items} | list(items):
            results = {_contains(item, value) for item in items}
            result = True if True in results else None if None in results else False
        case {"elem": {"val": inner}}:
            result = _contains(inner, value)
        case {"concat": parts} if isinstance(value, tuple):
            results = set(map(_contains, parts, value, strict=False))
            result = False if False in results else None if None in results else True
        case {"prefix": {"addr": address, "len": bits}}:
            result = _in_network(value, f"{address}/{bits}")
        case {"range": [low, high]}:
            result = _in_range(low, high, value)
        case str():
            result = fnmatchcase(str(value), pattern)
        case int():
            result = value in {pattern, _PROTOCOL_NAMES.get(pattern)}
        case _:
            result = None
    return result


def _in_range(low: Any, high: Any, value: Any) -> bool | None:
    try:
        low, high, value = (int(ip_address(item)) for item in (low, high, value))
    except ValueError:
        return None
    return bool(low <= value <= high)
