"""Recognizes and escapes templates in a spec, without loading the slow template parser."""

ESCAPED_BRACES = '{{"{{"}}'


def is_template(text: str) -> bool:
    return "{{" in text


def escape_template(text: str) -> str:
    """Escape text so that template expansion leaves it unchanged."""
    return text.replace("{{", ESCAPED_BRACES)


def unescape_template(text: str) -> str:
    """Reverse `escape_template`."""
    return text.replace(ESCAPED_BRACES, "{{")
