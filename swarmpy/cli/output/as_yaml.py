"""Writes values as YAML that people read."""

from __future__ import annotations

from typing import Any

import yaml

OTHER_BREAKS = {"\x85", "\u2028", "\u2029"}
"""Of lines, to YAML."""


class _Dumper(yaml.SafeDumper):
    """Writes text of several lines, such as certificates, line by line."""

    def ignore_aliases(self, data: Any) -> bool:
        """Write what is shared by several objects in each of them."""
        return True


def _represent(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    style = "|" if "\n" in text else None
    if OTHER_BREAKS & set(text):
        style = '"'  # which alone writes them as they can be read
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _represent)


def as_yaml(value: Any) -> str:
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, allow_unicode=True)
