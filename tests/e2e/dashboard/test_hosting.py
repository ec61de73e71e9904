"""The dashboard on the managers and behind the ingress: logins, sessions and what is refused."""

import contextlib
import http.client
import json
import ssl
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from urllib.parse import unquote, urlsplit

import pytest
from playwright.sync_api import expect
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from swarmpy import SyncClient
from swarmpy.errors import PermissionDenied, StateConflict, WrongState
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditQuery
from swarmpy.pb.dashboard_pb2 import DashboardSettings
from swarmpy.pb.specs_pb2 import ClusterSpec
from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.dashboard.accounts import create_accounts
from tests.e2e.dashboard.driver import check_page, chromium, open_tab, swarmpy_ui
from tests.e2e.dashboard.https_client import HttpsClient, code_of
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm
from tests.oidc_provider import ALICE, SECRET, OidcProvider, oidc_provider

pytestmark = pytest.mark.timeout(300)

HOST = "swarm.example"
EDITOR = "system:serviceaccount:team:edit"
PERSON = "oidc:alice@example.com"
CLIENT_FILES = ("XDG_CONFIG_HOME", "KUBECONFIG", "DOCKER_CONFIG")
STACK = """
services:
  web:
    image: process
    entrypoint: [sh, -c, "echo started; exec sleep 3600"]
    deploy: {update_config: {monitor: 1s}}
"""


def close_code(live) -> int:
    with contextlib.suppress(ConnectionClosed):
        for _ in range(60):  # heartbeats
            live.recv(60)
    return live.close_code


@pytest.fixture(scope="module")
def swarm() -> Iterator[LoopbackSwarm]:
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.join(2, "manager")
        swarm.join(3, "worker")
        swarm.until_ready(1, managers=2, nodes=3)
        swarm.swarmpy(1, "stack", "deploy", "-c", "-", "shop", stdin=STACK)
        create_accounts(swarm, "shop")
        yield swarm


@pytest.fixture(scope="module")
def admin(swarm: LoopbackSwarm) -> Iterator[SyncClient]:
    with SyncClient.connect(swarm.host(1)) as client:
        yield client


@pytest.fixture(scope="module")
def tls(admin: SyncClient) -> ssl.SSLContext:
    return ssl.create_default_context(cadata=admin.cluster().ca_certificate_pem.decode())


@pytest.fixture
def browsers(swarm, admin, tls) -> tuple[HttpsClient, HttpsClient]:
    """One for each manager, with the dashboard enabled."""
    admin.update_cluster(ClusterSpec(dashboard=DashboardSettings(enabled=True)))
    both = HttpsClient(tls, swarm.address(1)), HttpsClient(tls, swarm.address(2))
    until(lambda: all(one.status("/") == 200 for one in both), 60, "both managers serve it")
    return both


def token(admin: SyncClient, role: str, **options) -> str:
    return admin.create_account_token("team", role, **options).token


def test_it_is_off_by_default_and_the_cli_enables_and_disables_it(swarm, admin, tls) -> None:
    browser = HttpsClient(tls, swarm.address(2))
    assert not swarm.json(1, "dashboard", "status")["enabled"]
    with pytest.raises(ConnectionRefusedError):
        browser.socket()
    with pytest.raises(WrongState, match="not enabled"):
        admin.create_dashboard_link()
    with pytest.raises(StateConflict, match="port 6443 is used by manager"):
        admin.update_cluster(ClusterSpec(dashboard=DashboardSettings(enabled=True, port=6443)))

    printed = swarm.swarmpy(1, "dashboard", "enable", "--allow-host", HOST).stdout
    assert f"https://{browser.authority}/" in printed.split()
    until(lambda: browser.status("/") == 200, 60, "the follower serves it")
    assert replace(browser, name=HOST).status("/") == 200
    assert swarm.swarmpy(1, "dashboard", "status").stdout.count("serving") == 2
    link = swarm.swarmpy(2, "dashboard", "login", "--account", "team:edit").stdout
    session = browser.log_in(code=code_of(link))
    assert session.user() == EDITOR

    swarm.swarmpy(1, "dashboard", "disable")
    until(lambda: browser.status("/") == 0, 60, "the port is closed")
    admin.update_cluster(ClusterSpec(dashboard=DashboardSettings(enabled=True)))
    until(lambda: browser.status("/") == 200, 60, "it is served again")
    assert session.user() is None


def test_a_link_works_once_even_on_two_managers_at_the_same_time(swarm, admin, browsers) -> None:
    code = code_of(admin.create_dashboard_link().urls[0])
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda one: one.request("/auth/login", {"code": code}), browsers))
    (accepted, body), (refused, reason) = sorted(results, key=lambda result: result[0].status)
    assert (accepted.status, json.loads(body)["user"]) == (200, "system:admin")
    assert refused.status == 403
    assert "already used" in reason
    attributes = accepted.headers["Set-Cookie"].lower().split("; ")
    assert {"httponly", "secure", "samesite=strict"} <= set(attributes)
    for number in (1, 2):
        logs = [swarm.log_tail(number, 10_000)]
        logs += [path.read_text() for path in (swarm.dir(number) / "audit").iterdir()]
        assert code not in "".join(logs)


def test_links_and_sessions_cannot_stand_in_for_each_other(admin, browsers) -> None:
    browser = browsers[0]
    session = browser.log_in(token=token(admin, "view"))
    name, _, ticket = session.cookie.partition("=")
    assert browser.status("/auth/login", {"code": ticket}) == 403
    code = code_of(admin.create_dashboard_link().urls[0])
    assert replace(session, cookie=f"{name}={code}").user() is None


def test_an_account_gets_a_link_only_with_its_own_rights(swarm, admin, browsers) -> None:
    identity = admin.certify_account("team_edit")
    with SyncClient.connect(f"{swarm.address(2)}:2378", identity=identity) as account:
        link = account.create_dashboard_link()
        with pytest.raises(PermissionDenied):
            account.update_cluster(ClusterSpec(dashboard=DashboardSettings()))
    session = browsers[0].log_in(code=code_of(link.urls[0]))
    assert session.user() == EDITOR
    admin.revoke_credential(certificate_pem=identity.certificate_pem)
    assert session.user() is None


def test_a_session_works_on_every_manager_and_is_audited_under_its_user(admin, browsers) -> None:
    first, second = browsers
    session = replace(first.log_in(token=token(admin, "edit")), address=second.address)
    assert session.status("/api/actions/scale_service", {"id": "shop_web", "replicas": 1}) == 200
    entries = admin.audit_entries(AuditQuery(user=EDITOR)).entries
    recorded = [(entry.verb, entry.api, entry.source) for entry in entries[-2:]]
    assert recorded == [("login", "dashboard", "127.0.0.1"), ("scale", "dashboard", "127.0.0.1")]


@pytest.mark.parametrize("cause", ["logout", "revocation", "expiry"])
def test_an_ended_session_closes_its_sockets_on_every_manager(admin, browsers, cause) -> None:
    first, second = browsers
    session = first.log_in(token=token(admin, "edit", ttl_s=8 if cause == "expiry" else 600))
    elsewhere = replace(session, address=second.address)
    terminal_path = f"/api/terminal?task={admin.tasks(service='shop_web')[0].id}"
    with elsewhere.websocket() as live, session.websocket(terminal_path) as terminal:
        assert json.loads(live.recv(60))["status"]["user"] == EDITOR
        assert isinstance(terminal.recv(60), bytes), "the shell's prompt"
        if cause == "logout":
            assert session.status("/auth/logout", {}) == 200
        elif cause == "revocation":
            admin.revoke_credential(admin.credentials("team_edit")[-1].credential.id)
        assert (close_code(live), close_code(terminal)) == (4401, 4401)
    assert elsewhere.status("/api/actions/scale_service", {"id": "shop_web", "replicas": 2}) == 401


def test_a_process_task_gets_a_terminal_that_can_be_resized(admin, browsers) -> None:
    session = browsers[1].log_in(token=token(admin, "edit"))
    path = f"/api/terminal?task={admin.tasks(service='shop_web')[0].id}&command=sh"
    with session.websocket(path) as terminal:
        terminal.send(json.dumps({"columns": 101, "rows": 33}))
        terminal.send("not JSON")
        terminal.send(b"stty size; exit 3\r")
        *output, last = terminal
    assert b"33 101" in b"".join(output)
    assert json.loads(last) == {"exit_code": 3}


def test_requests_from_other_sites_are_refused(admin, browsers) -> None:
    session = browsers[0].log_in(token=token(admin, "edit"))
    action = "/api/actions/scale_service", {"id": "shop_web", "replicas": 5}
    other_port = f"https://{session.address}:8443"
    for origin in ("https://other.example", other_port, "null", ""):
        assert session.status(*action, Origin=origin) == 403
    assert session.status(*action, Content_Type="text/plain") == 403
    assert session.status("/", Host="other.example") == 403
    for incomplete in (replace(session, csrf="x"), replace(session, cookie="")):
        assert incomplete.status(*action) == 401
        assert incomplete.user() is None
    with pytest.raises(InvalidStatus, match="403"):
        session.websocket(origin=other_port)
    assert admin.service("shop_web").spec.replicated.replicas == 1
    policy = session.request("/")[0].headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy
    assert "unsafe" not in policy


def test_failed_logins_are_limited_for_each_address_and_audited(admin, browsers) -> None:
    guesser, good = replace(browsers[0], source="127.0.0.9"), token(admin, "view")
    statuses = [guesser.status("/auth/login", {"token": f"guess-{n}"}) for n in range(11)]
    assert statuses == [403] * 10 + [429]
    assert guesser.status("/auth/login", {"token": good}, X_Forwarded_For="10.0.0.1") == 429
    assert browsers[0].log_in(token=good).user() is not None
    query = AuditQuery(source="127.0.0.9", outcome=AUDIT_OUTCOME_DENIED)
    assert len(admin.audit_entries(query).entries) == 10


def test_without_a_quorum_tokens_log_in_and_a_log_resumes_afterwards(
    swarm, admin, browsers
) -> None:
    bearer = token(admin, "view")
    swarm.kill(2)
    try:
        with browsers[0].log_in(token=bearer).websocket() as live:
            live.send(json.dumps({"id": 1, "view": "logs", "params": {"target": "shop_web"}}))
            messages = (json.loads(live.recv(60)) for _ in range(100))
            assert any(message.get("id") and "error" in message for message in messages)
            swarm.start(2)
            assert any(message.get("restart") for message in messages)
            lines = next(message["data"]["lines"] for message in messages if "data" in message)
            *_, text, _task_name = lines[0]
            assert text == "started"
    finally:
        swarm.until_ready(1, managers=2, nodes=3)


def test_behind_the_ingress_a_worker_relays_to_a_port_that_accepts_only_nodes(
    swarm, admin, tls
) -> None:
    assert swarm.swarmpy(1, "dashboard", "enable", "--host", HOST).stdout == f"https://{HOST}/\n"
    browser = HttpsClient(tls, swarm.address(3), 443, HOST, source="127.0.0.7")
    until(lambda: browser.status("/") == 200, 90, "the worker's router serves it")
    link = admin.create_dashboard_link(token=token(admin, "edit")).urls[0]
    assert link.startswith(f"https://{HOST}/#/login?code=")
    assert browser.log_in(code=code_of(link)).user() == EDITOR
    assert browser.status("/auth/login", {"token": "x"}, X_Forwarded_For="10.0.0.1") == 403
    logins = admin.audit_entries(AuditQuery(verb="login")).entries[-2:]
    assert [entry.source for entry in logins] == ["127.0.0.7"] * 2

    with contextlib.closing(http.client.HTTPConnection(swarm.address(3), 80)) as plain:
        plain.request("GET", "/", headers={"Host": HOST})
        assert plain.getresponse().headers["Location"] == f"https://{HOST}/"
    direct = HttpsClient(tls, swarm.address(1))
    assert direct.status("/", Host=HOST) == 0
    identity = swarm.root / "account.pem"
    identity.write_bytes(admin.certify_account("team_edit").pem)
    direct.tls = ssl.create_default_context(cafile=identity)
    direct.tls.load_cert_chain(identity)
    assert direct.status("/", Host=HOST) == 403
    assert not admin.routes(), "the route is not stored"


def test_the_kubernetes_api_port_still_serves_the_ui_to_its_clients(swarm, admin, tls) -> None:
    browser = HttpsClient(tls, swarm.address(1), 6443)
    bearer = f"Bearer {token(admin, 'view')}"
    assert browser.status("/ui/") == 401
    assert "app.js" in browser.request("/ui/", Authorization=bearer)[1]
    assert json.loads(browser.request("/ui/kinds", Authorization=bearer)[1])[0]["plural"] == "pods"


def local_status(url: str, body: str | None = None, **headers: str) -> int:
    parts = urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=60)) as connection:
        connection.request("POST" if body else "GET", parts.path, body, headers)
        return connection.getresponse().status


def test_swarmpy_ui_checks_host_and_origin_and_still_serves_the_kubernetes_api(swarm) -> None:
    with swarmpy_ui(swarm.host(1)) as url:
        api, origin = url.removesuffix("ui/"), f"http://{urlsplit(url).netloc}"
        assert local_status(url) == 200
        assert local_status(f"{origin}/ui/") == 404
        assert local_status(url, Host="other.example") == 403
        action = f"{url}api/actions/scale_service", '{"id": "shop_web", "replicas": 1}'
        as_json = {"Content-Type": "application/json"}
        assert local_status(*action, Origin=origin, **as_json) == 200
        assert local_status(*action, Origin="http://other.example", **as_json) == 403
        with pytest.raises(InvalidStatus, match="403"):
            connect(f"ws{url[4:]}api/live", origin="http://other.example")
        assert local_status(f"{api}api/v1/pods") == 200
        assert local_status(f"{api}api/v1/namespaces/shop/secrets") == 200


def test_swarmpy_dev_prints_a_working_address() -> None:
    argv = [SWARMPY, "dev", "--managers=1", "--workers=0", "--runtime=process"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as dev:
        try:
            url = next(line for line in dev.stdout if line.startswith("dashboard")).split()[1]
            origin = f"http://{urlsplit(url).netloc}"
            assert local_status(url) == 200
            with connect(f"ws{url[4:]}api/live", origin=origin) as live:
                live.send(json.dumps({"id": 1, "view": "nodes"}))
                assert any("dev1" in live.recv(60) for _ in range(30))
                dev.terminate()
                errors = dev.communicate(timeout=60)[1]
        finally:
            dev.terminate()
    assert (dev.returncode, errors) == (0, "")


@pytest.fixture
def provider(swarm, admin, browsers) -> Iterator[OidcProvider]:
    """Single sign-on is set up as its page describes. The group shop-team may edit shop."""
    with oidc_provider() as started:
        flags = ("--issuer", started.issuer, "--client-id", "swarm", "--client-secret-stdin")
        swarm.swarmpy(1, "sso", "set", *flags, stdin=f"{SECRET}\n")
        binding = ("rolebinding", "shop-team", "-n", "shop")
        group = ("--clusterrole=edit", "--group=oidc:shop-team")
        assert not swarm.swarmpy(1, "kubectl", "create", *binding, *group).stderr
        started.redirect_uris = swarm.json(1, "sso", "show")["redirect_uris"]
        started.behave()
        yield started
        admin.remove_sso()
        swarm.swarmpy(1, "kubectl", "delete", *binding)


def log_in_with(provider: OidcProvider, environment: dict[str, str], *args: str) -> str:
    """Run swarmpy login, act as its browser, and return what it prints."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([SWARMPY, "login", *args], env=environment, text=True, **pipes) as login:
        try:
            first, url = login.stderr.readline(), login.stderr.readline().strip()
            assert url.startswith(provider.issuer), first + url
            redirect = provider.visit(url)
            if "--no-browser" not in args:
                with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8250)) as page:
                    page.request("GET", f"/callback?{urlsplit(redirect).query}")
                    assert page.getresponse().status == 200
            printed, errors = login.communicate(f"{redirect}\n", timeout=60)
        finally:
            login.kill()
    assert login.returncode == 0, errors
    return printed


def test_a_person_signs_in_to_the_cli_and_the_dashboard(swarm, admin, browsers, provider, tmp_path):
    environment = {name: str(tmp_path / name) for name in CLIENT_FILES}
    *_, digest = swarm.json(1, "sso", "show")["login_command"].split()
    follower = swarm.address(2)
    managers = f"{follower},{swarm.address(1)}"
    assert PERSON in log_in_with(provider, environment, managers, "--ca-digest", digest)
    assert PERSON in log_in_with(provider, environment, "--no-browser")
    assert all((tmp_path / name).exists() for name in CLIENT_FILES)
    [identity] = (tmp_path / "XDG_CONFIG_HOME").rglob("*.pem")
    as_person = ("--context", f"sso-{follower}")
    deployment = ("kubectl", "create", "deployment", "by-group", "--image=process", "--replicas=0")
    swarm.swarmpy(1, *as_person, *deployment, "-n", "shop", environment=environment)
    listed = swarm.swarmpy(1, *as_person, "service", "ls", environment=environment)
    assert "shop_by-group" in listed.stdout
    with_a_worker = f"{swarm.address(3)},{follower}"
    refused = swarm.swarmpy(1, "login", with_a_worker, "--ca-digest", "0" * 64, code=1)
    assert "belongs to another swarm" in refused.stderr
    client_tls = ssl.create_default_context(cafile=identity)
    client_tls.load_cert_chain(identity)
    kubernetes = HttpsClient(client_tls, follower, 6443)
    assert kubernetes.status("/api/v1/namespaces/shop/pods") == 200
    assert kubernetes.status("/api/v1/namespaces/team/pods") == 403

    browser = browsers[1]
    assert json.loads(browser.request("/auth/methods", {})[1]) == {"provider": "127.0.0.1"}
    assert browser.status("/auth/sso/begin", {}, Origin="https://other.example") == 403
    begun = json.loads(browser.request("/auth/sso/begin", {})[1])
    callback = provider.visit(begun["url"]).removeprefix(f"https://{browser.authority}")
    location = browser.request(callback)[0].headers["Location"]
    response = unquote(location.removeprefix("/#/login?response="))
    session = browser.log_in("/auth/sso/finish", attempt=begun["attempt"], response=response)
    assert session.user() == PERSON
    logins = admin.audit_entries(AuditQuery(user=PERSON, verb="login")).entries
    assert [entry.api for entry in logins[-3:]] == ["login", "login", "dashboard"]

    provider.behave(outage="error")
    assert "503" in swarm.swarmpy(1, "sso", "show", code=4).stderr
    assert "is not available" in browser.request("/auth/sso/begin", {})[1]
    assert browser.log_in(code=code_of(admin.create_dashboard_link().urls[0])).user()
    with SyncClient.connect(f"{follower}:2378", identity=identity) as person:
        assert person.service("shop_web").spec.name == "shop_web"
        with pytest.raises(PermissionDenied, match=PERSON):
            person.remove_sso()
        with session.websocket() as live:
            live.recv(60)
            swarm.swarmpy(1, "sso", "rm")
            assert close_code(live) == 4401
        with pytest.raises(PermissionDenied):
            person.service("shop_web")


def test_chromium_signs_in_through_the_provider(browsers, provider) -> None:
    url = f"https://{browsers[1].authority}/"
    with chromium() as browser, open_tab(browser, url, ignore_https_errors=True) as page:
        button = page.get_by_role("button", name="Continue with 127.0.0.1")
        provider.behave(person=ALICE | {"email_verified": False})
        button.click()
        expect(page.get_by_role("alert")).to_contain_text("has not verified the email address")
        expect(button).to_be_visible()
        check_page(page, "login-sso")
        provider.behave()
        button.click()
        expect(page.get_by_role("button", name="Log out")).to_be_visible()
        expect(page.locator("body")).to_contain_text("alice@example.com")
        assert page.url == f"{url}#/"
