"""Converts POSIX ACLs between the kernel's attribute value and the text form in tar archives."""

import struct

PAX_KEYS = {
    b"system.posix_acl_access": b"SCHILY.acl.access",
    b"system.posix_acl_default": b"SCHILY.acl.default",
}
_HEADER = struct.pack("<I", 2)
_RULE = struct.Struct("<HHI")
_NO_ID = 0xFFFFFFFF
_TAGS = {
    (b"user", False): 1,
    (b"user", True): 2,
    (b"group", False): 4,
    (b"group", True): 8,
    (b"mask", False): 16,
    (b"other", False): 32,
}
"""By class, and whether the rule names a user or group."""
_CLASSES = {tag: key for key, tag in _TAGS.items()}
_PERMISSIONS = ((4, b"r"), (2, b"w"), (1, b"x"))


def to_text(value: bytes) -> bytes:
    lines = []
    for tag, bits, number in _RULE.iter_unpack(value[len(_HEADER) :]):
        name, has_id = _CLASSES[tag]
        letters = b"".join(letter if bits & bit else b"-" for bit, letter in _PERMISSIONS)
        lines.append(b"%s:%s:%s\n" % (name, b"%d" % number if has_id else b"", letters))
    return b"".join(lines)


def from_text(text: bytes) -> bytes | None:
    """Return the attribute value, or None if a rule is invalid or has a name but no numeric id."""
    rules = []
    try:
        for line in text.replace(b",", b"\n").splitlines():
            name, who, letters, *number = line.partition(b"#")[0].strip().split(b":")
            bits = sum(bit for bit, letter in _PERMISSIONS if letter in letters)
            identifier = int(number[0] if number else who) if who else _NO_ID
            rules.append((_TAGS[name, bool(who)], identifier, bits))
        return _HEADER + b"".join(_RULE.pack(tag, bits, who) for tag, who, bits in sorted(rules))
    except ValueError, KeyError, struct.error:
        return None
