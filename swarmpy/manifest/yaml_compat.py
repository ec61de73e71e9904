"""Workarounds for valid YAML that libyaml rejects or misreads.

Each one replaces characters one for one, so source positions do not change.
"""

import re
import string

import yaml

_PLACEHOLDERS = {":": "\ufdd0", "?": "\ufdd1"}  # Unicode noncharacters, meant for internal use
_RESTORE = str.maketrans({placeholder: char for char, placeholder in _PLACEHOLDERS.items()})
_LEADING_INDICATOR = re.compile(r"((?:[\[{,]|:\s)\s*+)([:?])(?=[^\s,\[\]{}])")
_POSSIBLE_INDICATOR = re.compile(r"[:?](?<=[\s\[{,].)[^\s,\[\]{}]")  # much faster to search for
_ANCHOR = re.compile(r"(?<![^\s\[{,])[&*]([!-+\--9;-Z\\^-z|~]+)")
_UNSUPPORTED_IN_ANCHOR = re.compile(r"[^0-9A-Za-z_-]")


def hide_indicators(text: str) -> str:
    """Replace a `:` or `?` that may start a plain scalar in a flow collection: `[--bind, :80]`.

    Returns `text` itself if there is none. `restore_indicators` undoes the change in each scalar,
    so a match elsewhere does no harm.
    """
    if not _POSSIBLE_INDICATOR.search(text):
        return text
    if any(placeholder in text for placeholder in _PLACEHOLDERS.values()):
        return text
    return _LEADING_INDICATOR.sub(lambda match: match[1] + _PLACEHOLDERS[match[2]], text)


def restore_indicators(scalar: str) -> str:
    return scalar if scalar.isascii() else scalar.translate(_RESTORE)


def rename_anchors(text: str) -> str:
    """Rename anchors and aliases such as `&php8.3`: libyaml allows only letters, digits, - and _.

    Raises:
        yaml.YAMLError: the text has another syntax error.
    """
    taken = {match[1] for match in _ANCHOR.finditer(text)}
    renamed: dict[str, str] = {}
    for name in sorted(filter(_UNSUPPORTED_IN_ANCHOR.search, taken)):
        candidates = (
            _UNSUPPORTED_IN_ANCHOR.sub(char, name) for char in f"_-{string.ascii_letters}"
        )
        renamed[name] = next((new for new in candidates if new not in taken), name)
        taken.add(renamed[name])

    def rename(match: re.Match[str]) -> str:
        return match[0][0] + renamed.get(match[1], match[1])

    # A trial scan separates real anchors from text such as `rm *.tmp` inside scalars.
    starts = {
        token.start_mark.index
        for token in yaml.scan(_ANCHOR.sub(rename, text), Loader=yaml.CSafeLoader)
        if isinstance(token, yaml.AnchorToken | yaml.AliasToken) and token.start_mark is not None
    }
    return _ANCHOR.sub(lambda match: rename(match) if match.start() in starts else match[0], text)
