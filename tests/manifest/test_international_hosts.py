"""Every way to write a route's host in a Compose file accepts non-ASCII letters."""

import pytest

from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.route import check_host
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack_text
from tests.manifest.test_traefik_labels import compose

BOOKS = "xn--bcher-kva.test"


def ingress(value):
    return f"services:\n  web: {{image: i, x-swarmpy: {{ingress: {value}}}}}\n"


def rule(text):
    return compose(f"http.routers.r.rule={text}")


def load(text):
    return load_stack_text(text, name="shop", deployed={})


@pytest.mark.parametrize(
    ("text", "hosts"),
    [
        (ingress("bücher.test"), [BOOKS]),
        (ingress("Bücher.test/cart"), [BOOKS]),
        (ingress("{host: [straße.test, '*.bücher.test']}"), ["xn--strae-oqa.test", f"*.{BOOKS}"]),
        (ingress("{host: a.test, redirect_from: www.bücher.test}"), ["a.test", f"www.{BOOKS}"]),
        (rule("Host(`BÜCHER.test`)"), [BOOKS]),
        (rule(r"HostRegexp(`^[^.]+\.bücher\.test$`)"), [f"*.{BOOKS}"]),
        (compose("frontend.rule=Host:bücher.test"), [BOOKS]),
    ],
)
def test_a_host_is_stored_in_its_ascii_form(text, hosts):
    matches = [match for route in load(text).spec.routes for match in route.matches]
    assert [host for match in matches for host in match.hosts] == hosts


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("'b\ufffdcher.test'", "international host name.*FFFD"),
        ("{host: 'b\ufffdcher.test'}", "ingress.host.*international host name"),
        ("{host: a, redirect_from: 'b\ufffdcher.test'}", "redirect_from.*international host name"),
        (f"{{host: {BOOKS}, redirect_from: bücher.test}}", "also under host"),
        ("'bücher.test:8080'", "omit the port"),
    ],
)
def test_an_invalid_host_is_refused_with_its_cause(value, message):
    with pytest.raises(InvalidManifest, match=message):
        load(ingress(value))


def test_an_invalid_host_in_a_label_only_omits_its_router():
    loaded = load(rule("Host(`b\ufffdcher.test`)"))
    assert not loaded.spec.routes
    assert "international host name" in loaded.warnings[0]


def test_a_spec_with_an_unconverted_host_is_told_which_form_to_use():
    errors = ErrorList()
    check_host("host", "bücher.test", errors)
    assert "xn--" in errors.lines[0]
