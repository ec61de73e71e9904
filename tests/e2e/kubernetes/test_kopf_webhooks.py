"""kopf's webhook server runs in a pod, and has the same effect here as on kube-apiserver."""

import base64
import importlib.metadata
import re
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import docker, local_swarm
from tests.e2e.program_image import open_layer
from tests.kubernetes.reference.client import MERGE, Server, Servers, manifest
from tests.kubernetes.reference.servers import reference_server
from tests.kubernetes.reference.webhook_server import issue

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

OPERATOR = Path(__file__).parent / "kopf_operator"
WIDGETS = "/apis/test.example/v1/namespaces/widgets/widgets"
CONFIGURATIONS = [
    f"/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations"
    for kind in ("mutating", "validating")
]
WAIT_S = 120


def files_of(name):
    """Yield the installed files of a distribution and of those that it requires."""
    distribution = importlib.metadata.distribution(name)
    yield from (Path(one.locate()) for one in distribution.files if one.parts[0] != "..")
    for requirement in map(Requirement, distribution.requires or ()):
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            yield from files_of(requirement.name)


def build_kopf_image(directory):
    python, library = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib"))
    unused = {"test", "site-packages"}
    standard = (
        one for one in library.rglob("*") if one.relative_to(library).parts[0] not in unused
    )
    files = {python, *(one for one in (*standard, *files_of("kopf")) if one.is_file())}
    argv = ["ldd", python, *(one for one in files if one.suffix == ".so")]
    linked = subprocess.run(argv, capture_output=True, text=True, check=False).stdout
    with open_layer(directory / "kopf.tar") as tar:
        for path in {*map(str, files), *re.findall(r"(/\S+) \(", linked)}:
            tar.add(path)
    settings = (
        f'ENTRYPOINT ["{python}"]',
        f"ENV USER=kopf PYTHONPATH={sysconfig.get_path('purelib')}",
    )
    docker("import", *(f"--change={one}" for one in settings), tar.name, "test/kopf:1")
    Path(tar.name).unlink()


def define_widgets(servers):
    spec = {"type": "object", "required": ["size"], "properties": {"size": {"type": "integer"}}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    definition = {
        "group": "test.example",
        "scope": "Namespaced",
        "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    servers.must("POST", "/api/v1/namespaces", manifest("v1", "Namespace", "widgets"))
    servers.must(
        "POST",
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        manifest(
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            "widgets.test.example",
            spec=definition,
        ),
    )


def widget(name, labels=None, **spec):
    return manifest("test.example/v1", "Widget", name, {"labels": labels or {}}, spec=spec)


def scenario(server):
    probe = f"{WIDGETS}?dryRun=All"
    until(lambda: server("POST", probe, widget("probe", size=6)).warnings, WAIT_S, "it validates")
    until(lambda: server("POST", probe, widget("probe")).ok, WAIT_S, "it mutates")
    replies = [
        server("POST", probe, widget("a")),
        server("POST", WIDGETS, widget("a", {"keep": "yes"})),
        server("POST", WIDGETS, widget("b", size=11)),
        server("PATCH", f"{WIDGETS}/a", {"spec": {"size": 7}}, MERGE),
        server("DELETE", f"{WIDGETS}/a"),
    ]
    return [
        (
            one.code,
            one.warnings,
            one.body.get("message"),
            one.body.get("spec"),
            one.body["metadata"].get("annotations"),
        )
        for one in replies
    ]


def test_kopf_defaults_and_validates_from_a_pod(tmp_path):
    with (
        local_swarm(workers=1) as swarm,
        reference_server(Path(tool("SWARMPY_TEST_KUBE_APISERVER")).parent) as reference,
    ):
        kubectl = RealClient(tool("SWARMPY_TEST_KUBECTL"), write_kubeconfig(swarm, tmp_path))
        ours = Server("SwarmPy", kubectl.kubeconfig)
        servers = Servers(reference, ours)
        build_kopf_image(tmp_path)
        define_widgets(servers)
        bundle, pem = issue("operator.widgets.svc", swarm.address(2))
        files = {"ca.pem": bundle, "tls.pem": base64.b64encode(pem).decode()}
        ours.must(
            "POST",
            "/api/v1/namespaces/widgets/secrets",
            manifest("v1", "Secret", "tls", data=files),
        )
        kubectl(
            "create", "configmap", "code", "-n", "widgets", f"--from-file={OPERATOR}/handlers.py"
        )
        kubectl("apply", "-f", str(OPERATOR / "operator.yaml"))

        def registered():
            found = [one for path in CONFIGURATIONS for one in ours.must("GET", path)["items"]]
            hooks = [hook for one in found for hook in one.get("webhooks", ()) if hook.get("rules")]
            return found if len(hooks) == 3 else None

        try:
            until(registered, WAIT_S, "kopf has registered its webhooks")
            for path, configuration in zip(CONFIGURATIONS, registered(), strict=True):
                for hook in configuration["webhooks"]:
                    service = hook["clientConfig"].pop("service")
                    hook["clientConfig"]["url"] = (
                        f"https://{swarm.address(2)}:30443{service['path']}"
                    )
                reference.must("POST", path, configuration | {"metadata": {"name": "widgets"}})
            results = servers.agree(scenario)
        finally:
            print(kubectl.run("logs", "-n", "widgets", "deployment/operator").stdout)
        assert [one[0] for one in results] == [201, 201, 422, 200, 403]
        assert results[0][3:] == [{"size": 3}, {"dry-run": "True"}]
        assert results[3][1] == ["that is large"]

        kubectl("scale", "-n", "widgets", "deployment/operator", "--replicas=0")
        until(
            lambda: "no endpoints available" in ours("DELETE", f"{WIDGETS}/a").body["message"],
            WAIT_S,
            "the webhook is down",
        )
        kubectl("delete", "validatingwebhookconfiguration", "widgets.test.example")
        ours.must("DELETE", f"{WIDGETS}/a")
