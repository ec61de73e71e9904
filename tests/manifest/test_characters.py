"""An error that an invisible or look-alike character causes names that character."""

import re

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.characters import name_characters
from swarmpy.manifest.load import load_stack_text

WEB = "services:\n  web:\n    image: a\n"


@pytest.mark.parametrize(
    ("text", "named"),
    [
        (WEB + "    restart: always\xa0", "U+00A0 (no-break space), replace it with a plain space"),
        (WEB + "    restart:\xa0always\n    user: a", "U+00A0"),
        (WEB + "    ports:\n      -\xa080:80", "U+00A0"),
        (WEB + "\xa0\xa0\xa0\xa0user: a", "U+00A0"),
        ("services:\n  web:\n    image:\xa0a", "U+00A0"),
        ("services:\n  web:\n    image: a\u2009b", "U+2009 (thin space)"),
        (WEB + "    ports: ['80:80\u200b']", "U+200B (zero width space), remove it"),
        (WEB + "    mem_limit: 1g\ufe0f", "U+FE0F"),
        (WEB + "    \ufeffuser: a", "U+FEFF"),
        (WEB + "    restart: on\u2013failure", "U+2013 (en dash), replace it with -"),
        (WEB + "    ports:\n      \u2013 80:80", "U+2013"),
        (WEB + "    restart: \u201cno\u201d", 'quotation mark), replace it with "'),
        (WEB + "    ports: ['80\uff1a80']", "U+FF1A (fullwidth colon), replace it with :"),
        (WEB + "    scale: \u0663", "U+0663 (arabic-indic digit three), replace it with 3"),
        (WEB + "    p\u043erts: []", "U+043E (cyrillic small letter o), use a Latin letter"),
        (WEB + "    depends_on: [web\u00ad]", "U+00AD (soft hyphen)"),
        (WEB + "    user: ${A\u200b}", "U+200B"),
        (WEB + "    restart: ${POLICY}", "U+2060 (word joiner)"),
    ],
    ids=ascii,
)  # fmt: skip
def test_the_character_is_named(text, named):
    with pytest.raises(InvalidManifest) as raised:
        load_stack_text(text, name="shop", deployed={}, variables="POLICY=no\u2060")
    assert named in raised.value.message
    assert name_characters(raised.value.message) == raised.value.message


@pytest.mark.parametrize(
    "value", ["\u043d\u0435\u0442", "café", "再起動", r"a\xa0", "never # \u2014 why"], ids=ascii
)
def test_ordinary_text_and_comments_are_not_blamed(value):
    with pytest.raises(InvalidManifest) as raised:
        load_stack_text(f"{WEB}    restart: {value}", name="shop", deployed={})
    assert "U+" not in raised.value.message


def test_the_name_of_a_variable_with_such_a_character_causes_a_warning():
    loaded = load_stack_text(WEB + "    environment: [A\u200b=1]", name="shop", deployed={})
    (warning,) = loaded.warnings
    assert "U+200B" in warning


@pytest.mark.parametrize(
    ("command", "named"),
    [("nginx\xa0-t", ["U+00A0"]), ("nginx \u2013t", ["U+2013"]), ("echo café \u2013 ok", [])],
    ids=ascii,
)
def test_a_look_alike_space_or_option_in_a_command_causes_a_warning(command, named):
    loaded = load_stack_text(f"{WEB}    command: {command}", name="shop", deployed={})
    assert re.findall(r"U\+\w+", " ".join(loaded.warnings)) == named


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("name:\xa0shop\n\n# comment\n" + WEB, "1:6"),
        (WEB + "    labels:\n      shop.example/team:\xa0a\n      other: b", "5:25"),
        (WEB + "    volumes:\u202f\n      - a:/a\n      - b:/b\n", "4:13"),
        ("services:\n  web:\n    image:\xa0a\n    command: echo \u201chi\u201d", "3:11"),
    ],
    ids=ascii,
)
def test_a_special_space_after_a_key_is_the_error(text, place):
    with pytest.raises(InvalidManifest) as raised:
        load_stack_text(text, name="shop", deployed={})
    [line] = raised.value.message.splitlines()
    assert line.startswith(f"compose.yaml:{place}: the key's colon is followed by U+")
    assert "no-break space" in line
