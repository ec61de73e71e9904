"""Swarm's Go templates: fields, syntax, functions, validation and limits."""

import contextlib
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.container.templates.evaluator import check, evaluate
from swarmpy.core.container.templates.functions import BUILTINS, Struct
from swarmpy.core.container.templates.parser import parse_template
from swarmpy.core.container.templates.template import (
    FIELDS,
    FUNCTIONS,
    check_template,
    render,
    values_of,
)
from swarmpy.core.model.template_text import is_template
from swarmpy.errors import InvalidInput
from swarmpy.manager.auth.scope import VARIABLE
from swarmpy.pb.objects_pb2 import NodeDescription, Task
from swarmpy.pb.types_pb2 import Platform

TASK = Task(id="t9", service_id="s1", service_name="shop_web", slot=3, node_id="n1")
NODE = NodeDescription(hostname="alpha", platform=Platform(os="linux", architecture="arm64"))
VALUES = values_of(TASK, NODE, "10.0.0.7")
CALLS = {name: lambda arg, name=name: f"<{name} {arg}>" for name in FUNCTIONS}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("plain } text {", "plain } text {"),
        ("{{.Service.Name}}-{{.Task.Slot}}", "shop_web-3"),
        ("{{ .Node.Hostname }}", "alpha"),
        ("{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/arm64"),
        ("{{.Task.Name}} {{.Task.Hostname}}", "shop_web.3.t9 shop_web.3"),
        ("{{.Node.Address}} {{.Task.Address}}", "10.0.0.7 "),
        ("{{.Service.ID}} {{.Node.ID}} {{.Task.ID}}", "s1 n1 t9"),
        ('{{env "X"}} {{secret "key"}} {{config "a.b"}}', "<env X> <secret key> <config a.b>"),
        ('{{"{{"}}.Names}}', "{{.Names}}"),
        ("a \n {{- .Task.Slot -}} \n b", "a3b"),
        ("{{.Task.Slot}}\n", "3\n"),
    ],
)
def test_templates(text: str, expected: str) -> None:
    assert render(text, VALUES, CALLS) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{{printf "%s-%02s" .Service.Name .Task.Slot}}', "shop_web-03"),
        ('{{printf "%-3s|%.2s|%q|%03d|%x|%t|%%" "a" "xyz" "b\\n" -7 255 true}}',
         'a  |xy|"b\\n"|-07|ff|true|%'),
        ('{{.Task.Slot | printf "db-%s" | printf "%s."}}', "db-3."),
        ('{{if eq .Task.Slot "1"}}primary{{else}}replica{{end}}', "replica"),
        ('{{if eq .Task.Slot "1"}}a{{else if eq .Task.Slot "2" "3"}}b{{else}}c{{end}}', "b"),
        ('{{if and (ne .Task.Slot "1") (not .Task.Address)}}yes{{end}}', "yes"),
        ('{{lt (len .Task.ID) 3}} {{ge "a" "b"}}', "true false"),
        ('{{or .Task.Address "none"}}', "none"),
        ('{{or "x" (slice "" 1)}}', "x"),
        ('{{join "." .Service.Name .Task.Slot}}', "shop_web.3"),
        ('{{.Task.Slot | join "-" "a"}}', "a-3"),
        ("{{slice .Node.Hostname 1 3}} {{slice .Node.Hostname 4}}", "lp a"),
        ('{{print "a" 1 2 "b"}}{{println "c" 3}}', "a1 2bc 3\n"),
        ('{{urlquery "a b&"}} {{html "<a>"}}', "a+b%26 &lt;a&gt;"),
        ("{{with .Node.Platform}}{{.OS}} {{$.Task.Slot}}{{end}}", "linux 3"),
        ("{{with .Task.Address}}{{.}}{{else}}none{{end}}", "none"),
        ('{{$a := "x"}}{{if true}}{{$a = "y"}}{{$a := "z"}}{{end}}{{$a}}', "y"),
        ("{{(.Node).Platform.OS}}", "linux"),
        ("a {{- /* }} */ -}} b{{/* c */}}", "ab"),
        ('{{"}}"}}{{`"\\`}}{{"\\t\\u00e9\\x41\\101"}}', '}}"\\\t\u00e9AA'),
        ("{{-3}} {{\n.Task.Slot\n}}", "-3 3"),
        ('{{env (printf "DB_%s" .Task.Slot)}}', "<env DB_3>"),
    ],
)  # fmt: skip
def test_go_syntax_and_functions(text, expected):
    check_template(text, FUNCTIONS)
    assert render(text, VALUES, CALLS) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{{index .M "a.b"}}|{{index .M "none"}}|{{.M.c}}', "1||2"),
        ('{{or (index .M "none") "default"}}', "default"),
        ("{{.M}} {{len .M}}", "map[a.b:1 c:2] 2"),
        ("{{range $key, $value := .M}}{{$key}}={{$value}},{{end}}", "a.b=1,c=2,"),
        ("{{range $value := .M}}{{$value}}{{.}}{{end}}", "1122"),
        ("{{range .Empty}}x{{else}}empty{{end}}", "empty"),
    ],
)
def test_maps(text, expected):
    context = Struct("", {"M": {"c": "2", "a.b": "1"}, "Empty": {}})
    assert evaluate(parse_template(text), context, {}) == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{{.Task.Nope}}", "has {{.Task.Nope}}, which is invalid: unknown field .Task.Nope"),
        ("{{if false}}{{.Nope}}{{end}}", "unknown field .Nope"),
        ("{{if true}}{{else}}{{.Nope}}{{end}}", "unknown field .Nope"),
        ('{{or "x" .Nope}}', "unknown field .Nope"),
        ("{{.Task}}", "cannot print .Task"),
        ("{{exec `id`}}", "function exec is not available here"),
        ("{{eq .Task.Slot 1}}", "cannot compare a string with an integer"),
        ('{{printf "%d" .Task.Slot}}', "unsupported printf verb for a string, expected %s"),
        ('{{printf "%s"}}', "too few arguments"),
        ("{{not}}", "wrong number of arguments for not, expected 1"),
        ('{{.Task.Slot "x"}}', "only a function takes arguments"),
        ("{{range .Task.ID}}{{end}}", "found a string, expected a map"),
        ("{{if true}}{{$a := 1}}{{end}}{{$a}}", "undefined variable $a"),
        ('{{define "x"}}{{end}}', "define is not supported"),
        ("{{1.5}}", "cannot parse '1.5'"),
        ('{{"\\x00"}}', "invalid escape sequence"),
        ("{{if true}}", "the block is not closed"),
        ("{{if true}}{{else}}{{else}}{{end}}", "already has an else"),
        ("{{end}}", "no block is open"),
        ("{{(1}}", "a parenthesis is not closed"),
        ("{{}}", "a value is missing"),
        ("a {{ b", "{{ without }}"),
        pytest.param("{{" + "(" * 5000 + "}}", "nested too deeply", id="parentheses"),
        pytest.param("{{if 1}}" * 5000, "nested too deeply", id="blocks"),
        pytest.param('{{$a := "x"}}' + "{{$a = print $a $a}}" * 99, "too much", id="doubling"),
    ],
)
def test_an_invalid_template_fails_validation(text, message):
    with pytest.raises(InvalidInput, match=re.escape(message)):
        check_template(text, FUNCTIONS)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{{.M.none}}", "the map has no key none"),
        ("{{slice .M.k1 0 9}}", "out of range"),
        ("{{range $.M}}" * 4 + "{{end}}" * 4, "takes too long"),
    ],
)
def test_errors_that_depend_on_values_appear_only_on_evaluation(text, message):
    context = Struct("", {"M": {f"k{number}": "v" for number in range(100)}})
    check(parse_template(text), context, {})
    with pytest.raises(InvalidInput, match=message):
        evaluate(parse_template(text), context, {})


@pytest.mark.parametrize(
    ("text", "pattern"),
    [
        ('{{.Service.Name}}-{{ .Task.Slot }}{{"x"}}', "a_web-*x"),
        ("a_{{if .Task.Slot}}data{{end}}-x", "a_*.*"),
        ('{{slice (print .Task.Slot "b_data") 1}}', "*.*"),
        ('{{$x := "a_"}}b_data', "*.*"),
    ],
)
def test_the_pattern_for_authorization_covers_any_computed_text(text, pattern):
    values = dict.fromkeys(FIELDS, VARIABLE) | {".Service.Name": "a_web"}
    assert render(text, values, {}).replace(VARIABLE, "*") == pattern


def test_file_functions_are_not_available_elsewhere() -> None:
    with pytest.raises(InvalidInput, match="function secret is not available here"):
        check_template('{{secret "key"}}')
    check_template('{{secret "key"}}', FUNCTIONS)


def test_a_global_task_has_its_node_id_as_slot() -> None:
    assert values_of(Task(node_id="n1"), NODE)[".Task.Slot"] == "n1"


FRAGMENTS = [
    *("{{", "}}", "{{- ", " -}}", "}}{{", " ", "(", ")", "|", ",", ":=", "=", "$", "$a", ".", '"'),
    *("if ", "else ", "end", "with ", "range ", ".Task", ".Slot", "1", '"%s"', "true", "/*", "*/"),
    *(f"{name} " for name in BUILTINS),
]


@given(st.lists(st.sampled_from(FRAGMENTS), max_size=12).map("".join))
def test_any_input_is_rendered_or_rejected(text: str) -> None:
    for template in (text, "{{" + text + "}}"):
        with contextlib.suppress(InvalidInput):
            check_template(template, FUNCTIONS)
        with contextlib.suppress(InvalidInput):
            assert render(template, VALUES, CALLS) == template or is_template(template)
