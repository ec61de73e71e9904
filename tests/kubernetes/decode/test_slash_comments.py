"""Which `//` is a comment and which is part of a value."""

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.kubernetes.decode.slash_comments import read_tolerantly
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.tree import MappingNode, SequenceNode

INVALID_PREFIX = "other:   // makes the file invalid YAML\n  a: b\n"


def plain(value):
    if isinstance(value, MappingNode):
        return {key: plain(entry.value) for key, entry in value.entries.items()}
    return [plain(item) for item in value] if isinstance(value, SequenceNode) else value.text


def read(text):
    problems = Problems()
    [document] = read_tolerantly(text, "it", problems)
    return plain(document), problems.warnings


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("prefix", ["", INVALID_PREFIX], ids=["alone", "after a comment"])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        # Comments.
        ("replicas: 3 //pods", "3"),
        ("image: a:1   // see: b", "a:1"),
        ("name: a // it's b", "a"),
        ("selector:\n  color: blue   //or green", {"color": "blue"}),
        ("labels:\n  data: a // b", {"data": "a"}),
        ("mountPath: /data // the database", "/data"),
        ('value: "a //b"   // comment', "a //b"),
        ("args: [a //b, //c]   // comment", ["a //b", "//c"]),
        ('args: [\n  "a" // first\n  , //b,\n]', ["a", "//b"]),
        ("args:   //comment\n- a\n// comment\n//comment\n- b", ["a", "b"]),
        ("value: |   // comment\n  a // b\n  // c", "a // b\n// c\n"),
        ("spec:\n  //comment\n  replicas: 3", {"replicas": "3"}),
        ("args: [a]   //comment\n//comment", ["a"]),
        ('args: ["a" //comment\n  ]', ["a"]),
        # Values.
        ("value: mount //nas/media", "mount //nas/media"),
        ("value: 7 // 2", "7 // 2"),
        ("value: a //b # c: d", "a //b"),
        ("path: //nas/media", "//nas/media"),
        ("path:\n  //nas/media", "//nas/media"),
        ("path: /mnt/a //b", "/mnt/a //b"),
        ("labels:\n  share: mount //nas", {"share": "mount //nas"}),
        ("args:\n- //nas/media\n- a // b", ["//nas/media", "a // b"]),
        ("data:\n  name: a // b", {"name": "a // b"}),
        ('name: "a // b"', "a // b"),
        ("name: 'it''s\n  // b'", "it's // b"),
        ('name: "a\n  b // c\n  d"', "a b // c d"),
        ("name: >-\n  a // b\n\n  // c", "a // b\n// c"),
        ("args:\n- !!str &a |2\n    // b\n  c // d", ["  // b\nc // d\n"]),
    ],
)
def test_only_comments_are_removed(text, expected, prefix, newline):
    document, _ = read(f"{prefix}{text}\n".replace("\n", newline))
    assert document[text.partition(":")[0]] == expected


def test_warnings_report_what_was_removed_and_what_was_kept():
    _, warnings = read("replicas: 3 // pods\nvalue: a // b\nname: 'a // b' # c // d\n")
    assert warnings == [
        "it:1:11 comments: // was treated as a comment, but YAML comments start with #",
        "it:2:8 comments: // is part of this value; write # for a comment, or quote the value",
    ]


def test_a_comment_may_follow_a_byte_order_mark():
    assert read("\ufeff// comment\nname: a\n")[0] == {"name": "a"}


def test_a_selector_with_a_comment_inside_the_string_is_rejected():
    text = '{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": '
    text += '{"ports": [{"port": 80}], "selector": {"color": "blue   // or green"}}}'
    with pytest.raises(InvalidManifest, match=r"spec\.selector\.color: invalid label value"):
        load_objects([("it", text)])
