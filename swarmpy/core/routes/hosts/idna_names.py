"""Converts a host name with non-ASCII letters to the form that browsers send.

Source: https://url.spec.whatwg.org/#idna (UTS 46, non-transitional)
"""

import re
from typing import Final

from swarmpy.errors import InvalidInput

LABEL_MAX: Final = 63
_JOINERS: Final = "\u200c\u200d"
_PUNCTUATION: Final = re.compile(r"(?![\w-])[\x00-\x7f]")


def ascii_host(host: str) -> str:
    """Return the IDNA form of a host or wildcard: bücher.example is xn--bcher-kva.example.

    An ASCII host is returned as it is, and the caller still has to validate the result.

    Raises:
        InvalidInput: the host has no such form.
    """
    if host.isascii():
        return host
    import idna  # noqa: PLC0415  its tables are large

    try:
        mapped = idna.uts46_remap(host, std3_rules=False)
        converted = ".".join(map(_ascii_label, mapped.split(".")))
    except ValueError as error:  # includes IDNAError
        raise _invalid(host, str(error)) from None
    if not converted:
        raise _invalid(host, "it has only invisible characters")
    return converted


def _invalid(host: str, cause: str) -> InvalidInput:
    return InvalidInput(
        f"{host!r} is not a valid international host name: {cause}",
        remedy="correct it, and omit any scheme and port",
    )


def _ascii_label(label: str) -> str:
    """Raises ValueError. `idna.alabel` would also refuse symbols that browsers accept."""
    if label.isascii():
        return label
    import idna  # noqa: PLC0415

    if found := _PUNCTUATION.search(label):
        raise ValueError(f"it contains {found[0]!r}")
    idna.check_initial_combiner(label)
    idna.check_bidi(label)
    for position, character in enumerate(label):
        if character in _JOINERS and not idna.valid_contextj(label, position):
            raise ValueError(f"it contains the invisible character U+{ord(character):04X}")
    encoded = "xn--" + label.encode("punycode").decode()
    if len(encoded) > LABEL_MAX:
        raise ValueError(f"the xn-- form of {label!r} is longer than {LABEL_MAX} characters")
    return encoded
