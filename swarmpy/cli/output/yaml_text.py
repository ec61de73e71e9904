"""Writes readable YAML."""

from typing import Any

import yaml

UNICODE_LINE_BREAKS = {"\x85", "\u2028", "\u2029"}
"""Characters other than newline that YAML treats as line breaks."""


class _Dumper(yaml.SafeDumper):
    """Writes multi-line strings, such as certificates, as literal blocks."""

    def ignore_aliases(self, data: Any) -> bool:
        """Repeat shared values instead of writing anchors and aliases."""
        return True


def _represent(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    style = "|" if "\n" in text else None
    if UNICODE_LINE_BREAKS & set(text):
        style = '"'  # the only style in which they survive a round trip
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _represent)


def as_yaml(value: Any) -> str:
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, allow_unicode=True)
