"""`redirect_from` and `maintenance_page` in a Compose file, and in what is derived from it."""

from contextvars import copy_context
from pathlib import Path

import pytest

from swarmpy.core.release.rollback.target import rollback_spec
from swarmpy.core.routes.hosts.host_certificates import hosts_to_certify
from swarmpy.core.stack.selection import selected
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import CHECKOUT, Checkout
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import load_stack, load_stack_text
from swarmpy.pb.objects_pb2 import Route, StackRevision

FILE = """
services:
  web: {{image: i, x-swarmpy: {{ingress: {ingress}}}}}
  api: {{image: i, x-swarmpy: {{ingress: api.example}}}}
"""
PAGE = "<p>Später: $5, ${NAME}</p>\r\n"


def load(ingress):
    return load_stack_text(FILE.format(ingress=ingress), name="shop", deployed={}).spec


def load_with_page(directory, data):
    (directory / "down.html").write_bytes(data)
    path = directory / "compose.yaml"
    route = "{host: a.example, tls: acme, redirect_from: b.example, maintenance_page: ./down.html}"
    path.write_text(FILE.format(ingress=route))
    return load_stack([path], name="shop", environment={}).spec


def test_redirected_hosts_get_certificates():
    spec = load("{host: a.example, tls: acme, redirect_from: [WWW.a.example]}")
    hosts = hosts_to_certify(Route(spec=route) for route in spec.routes)
    assert hosts == {"a.example": True, "www.a.example": True}


def test_routes_of_one_host_may_repeat_a_redirect():
    spec = load("[{host: a, redirect_from: b}, {host: a, path: /x, redirect_from: b}]")
    assert [route.name for route in spec.routes if not route.backends] == ["shop_web-redirect"]


@pytest.mark.parametrize(
    ("ingress", "message"),
    [
        ("{redirect_from: b}", "no host to redirect to"),
        ("{host: '*.a', redirect_from: b}", "no host to redirect to"),
        ("{host: a, redirect_from: 'https://b/'}", "omit the scheme"),
        ("{host: [a, b], redirect_from: B}", "also under host"),
        ("{host: a, redirect_from: api.example}", "served by route shop_api"),
        ("[{host: a, redirect_from: c}, {host: b, redirect_from: c}]", "already redirects to a"),
        (
            "[{host: a, path: /x, redirect_from: b}, {host: b, path: /x, redirect_from: a}]",
            "target of another redirect",
        ),
        ("{maintenance_page: ./down.html}", "files cannot be used here"),
        ("{maintenance_page: []}", "names no file"),
        ("[{maintenance_page: {content: a}}, {maintenance_page: {content: b}}]", "another maint"),
    ],
)
def test_an_invalid_option_is_refused(ingress, message):
    with pytest.raises(InvalidManifest) as error:
        load(ingress)
    assert message in f"{error.value.message} {error.value.remedy}"


def test_a_redirect_is_deployed_and_rolled_back_with_its_service():
    before = StackRevision(number=1, spec=load("{host: old.example}"))
    moved = StackRevision(number=2, spec=load("{host: new.example, redirect_from: old.example}"))
    assert [len(selected(moved.spec, [name]).routes) for name in ("web", "api")] == [2, 1]
    moved.rollback.restored["shop_web"] = 1
    restored = rollback_spec(moved, [before, moved]).routes
    assert {one.name: one for one in restored} == {one.name: one for one in before.spec.routes}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_page_is_stored_as_utf_8_and_both_options_survive_an_export(tmp_path, encoding):
    spec = load_with_page(tmp_path, PAGE.encode(encoding))
    assert PAGE.encode() in [route.maintenance_page for route in spec.routes]
    text, missing = export_stack_file(spec)
    assert not missing
    assert load_stack_text(text, name="shop", deployed={}).spec.routes == spec.routes


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"\n", "is empty"),
        (PAGE.encode("cp1252"), "is not UTF-8"),
        (b"<p>\0</p>", "is not text"),
        pytest.param(b"x" * 65537, "at most 64 KiB", id="large"),
    ],
)
def test_an_unusable_page_is_refused(tmp_path, data, message):
    with pytest.raises(InvalidManifest, match=f"maintenance_page.*{message}"):
        load_with_page(tmp_path, data)


def test_the_page_of_a_git_commit_must_be_in_its_repository(tmp_path):
    root = tmp_path / "repository"
    root.mkdir()
    context = copy_context()
    context.run(CHECKOUT.set, Checkout(root, Path("/none")))
    spec = context.run(load_with_page, root, b"page")
    assert b"page" in [route.maintenance_page for route in spec.routes]
    (root / "down.html").unlink()
    (root / "down.html").symlink_to(tmp_path / "outside.html")
    with pytest.raises(InvalidManifest, match=r"maintenance_page.*repository"):
        context.run(load_with_page, root, b"page")
