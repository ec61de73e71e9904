"""Sends the same requests to a real Docker Swarm and to SwarmPy, and compares every field."""

import base64
import copy
import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.cluster import until
from tests.e2e.dockerapi.docker_cli import IMAGE
from tests.e2e.dockerapi.real_swarm import DockerHttp, real_swarm
from tests.e2e.local_swarm import local_swarm

pytestmark = pytest.mark.engine

ACCEPTED = {
    r"\.JoinTokens\.": "join tokens are stored hashed",
    r"\.(DataPathPort|DefaultAddrPool|HeartbeatPeriod)\b": "SwarmPy has other defaults",
    r"\.Engine\.Plugins\b": "only log and volume plugins are reported",
    r"\.ContainerStatus\.PID$": "nodes do not report process IDs",
    r"^invalid JSON.*\.message$": "the wording names the field, and not a Go type",
    r"^(unknown role|missing network|no streams|bad state)\.status$": "4xx in place of 500",
    r"^init .*\.message$": "the remedy names swarmpy commands",
}
"""Pattern for "step.path.to.field" -> why it differs. There is also no ingress network."""
ASSIGNED = {
    "CreatedAt", "UpdatedAt", "Created", "Timestamp", "StartedAt", "CompletedAt", "LastExecution",
    "ContainerID", "TrustRoot", "CertIssuerSubject", "CertIssuerPublicKey", "Hostname",
    "com.docker.network.driver.overlay.vxlanid_list", "time", "timeNano",
}  # fmt: skip
"""Fields whose values each swarm chooses. Only their presence and type are compared."""
ADDRESS = re.compile(r"\b(10|127)\.\d+\.\d+\.\d+\b")
SECOND = 10**9
DATA = base64.b64encode(b"content").decode()


class Recorder:
    """Records the responses of one swarm, with names in place of its IDs."""

    def __init__(self, path):
        self.http = DockerHttp(path)
        self.http.version = min(self.http.get("/version")["ApiVersion"], "1.51")
        self.steps = {}
        self.names = {row["ID"]: "<node>" for row in self.http.get("/nodes")}
        self.names[self.http.get("/swarm")["ID"]] = "<swarm>"
        networks = self.http.get("/networks")
        self.ingress = next((row["Id"] for row in networks if row["Ingress"]), "none")

    def __call__(self, step, method, path, body=None, **query):
        status, response = self.http(method, path, body, **query)
        if status == 201:
            self.names[response.get("ID") or response["Id"]] = f"<{step}>"
        self.record(step, {"status": status, "body": response})
        return response

    def record(self, step, value):
        assert step not in self.steps
        self.steps[step] = self._normalize(value)

    def names_of(self, step, path, **filters):
        rows = self.http.get(path, filters=filters)
        self.record(step, sorted(row.get("Spec", row)["Name"] for row in rows))

    def update(self, step, path, change, **query):
        """Update an object. A controller may change its version first, so retry on a conflict."""
        for _ in range(10):
            row = self.http.get(path)
            spec = copy.deepcopy(row["Spec"])
            change(spec)
            self.steps.pop(step, None)
            reply = self(step, "POST", f"{path}/update", spec, version=version_of(row), **query)
            if "out of sequence" not in str(reply):
                return

    def tasks(self, step, service, count, state="running"):
        def current():
            rows = self.http.get("/tasks", filters={"service": [service], "_up-to-date": ["true"]})
            return [row for row in rows if row["Status"]["State"] == state]

        until(lambda: len(current()) == count, 90, f"{service} has {count} {state} tasks")
        rows = sorted(current(), key=lambda row: row.get("Slot", 0))
        self.names.update({row["ID"]: f"<task {row.get('Slot')}>" for row in rows})
        self.record(step, rows)
        return rows

    def until_state(self, service, state):
        def current():
            return self.http.get(f"/services/{service}").get("UpdateStatus", {}).get("State")

        until(lambda: current() == state, 90, f"the update of {service} is {state}")

    def _normalize(self, value, key=""):
        if isinstance(value, dict):
            if key == "Version":
                return {"Index": type(value["Index"]).__name__}
            return {self._normalize(k): self._normalize(item, k) for k, item in value.items()}
        if isinstance(value, list):
            is_addresses = key in {"VirtualIPs", "NetworksAttachments"}
            kept = [item for item in value if not (is_addresses and self.ingress in str(item))]
            return [self._normalize(item) for item in kept]
        if key in ASSIGNED and "{{" not in str(value):
            return type(value).__name__
        if isinstance(value, bytes):
            value = re.sub(r"\d{4}-[-\dT:]+\.\d{9}Z", "<time>", value.decode("latin-1"))
        if isinstance(value, str):
            for row_id, name in self.names.items():
                value = value.replace(row_id, name)
            return ADDRESS.sub("<address>", value)
        return value


def version_of(row):
    return row["Version"]["Index"]


def differences(real, ours, path):
    if isinstance(real, dict) and isinstance(ours, dict):
        for key in {**real, **ours}:
            yield from differences(
                real.get(key, "<absent>"), ours.get(key, "<absent>"), f"{path}.{key}"
            )
    elif isinstance(real, list) and isinstance(ours, list) and len(real) == len(ours):
        for index, pair in enumerate(zip(real, ours, strict=True)):
            yield from differences(*pair, f"{path}[{index}]")
    elif real != ours and not any(re.search(pattern, path) for pattern in ACCEPTED):
        yield f"{path}: real {json.dumps(real)[:300]}, ours {json.dumps(ours)[:300]}"


def service(name, *, replicas=0, task=None, container=None, **fields):
    container = {"Image": IMAGE, "StopSignal": "SIGKILL", **(container or {})}
    return {
        "Name": name,
        "TaskTemplate": {"ContainerSpec": container, **(task or {})},
        "Mode": {"Replicated": {"Replicas": replicas}},
        **fields,
    }


def swarm_and_nodes(api):
    api("swarm", "GET", "/swarm")
    api.record("info", api.http.get("/info")["Swarm"])
    api("unlock key", "GET", "/swarm/unlockkey")
    api("unlock", "POST", "/swarm/unlock", {"UnlockKey": "SWMKEY-1-" + "A" * 43})
    api("init again", "POST", "/swarm/init", {"ListenAddr": "127.0.0.1:2377"})
    settings = {"Labels": {"a": "b"}, "Orchestration": {"TaskHistoryRetentionLimit": 7}}
    api.update("swarm update", "/swarm", lambda spec: spec.update(settings))
    api.update("swarm rename", "/swarm", lambda spec: spec.update(Name="other"))
    api("swarm updated", "GET", "/swarm")
    [node] = api("nodes", "GET", "/nodes")
    path = f"/nodes/{node['ID']}"
    api("node by hostname", "GET", f"/nodes/{node['Description']['Hostname']}")
    api.update("label", path, lambda spec: spec.update(Name="first", Labels={"zone": "a"}))
    api("node by prefix", "GET", path[:-4])
    for key, value in (("node.label", "zone=a"), ("label", "zone"), ("role", "worker")):
        api(f"nodes by {key}", "GET", "/nodes", filters={key: [value]})
    api("unknown filter", "GET", "/nodes", filters={"color": ["red"]})
    api("unknown role", "GET", "/nodes", filters={"role": ["boss"]})
    api("stale node", "POST", f"{path}/update", node["Spec"], version=version_of(node))
    api.update("demote", path, lambda spec: spec.update(Role="worker"))
    api.update("bad availability", path, lambda spec: spec.update(Availability="asleep"))
    api("remove manager", "DELETE", path)
    api("missing node", "GET", "/nodes/absent")


def configs_and_secrets(api):
    for kind in ("config", "secret"):
        base = f"/{kind}s"
        spec = {"name": "file", "labels": {"a": "b"}, "data": DATA, "Driver": None}
        row_id = api(kind, "POST", f"{base}/create", spec)["ID"]
        api(f"{kind} again", "POST", f"{base}/create", spec)
        labels, templating = {"com.docker.stack.namespace": "files"}, {"Name": "golang"}
        other = {"Name": "files_two", "Data": DATA, "Labels": labels, "Templating": templating}
        api(f"{kind} in a stack", "POST", f"{base}/create", other)
        api(f"{kind} in a stack again", "POST", f"{base}/create", other)
        api(f"{kind} in a stack inspected", "GET", f"{base}/files_two")
        api(f"{kind} empty", "POST", f"{base}/create", {"Name": "empty"})
        api(f"{kind} bad name", "POST", f"{base}/create", {"Name": "a b", "Data": DATA})
        api(f"invalid JSON {kind}", "POST", f"{base}/create", {"Name": "x", "Data": "*"})
        row = api(f"{kind} inspected", "GET", f"{base}/{row_id[:8]}")
        for key, value in (("name", "fil"), ("label", "a=b"), ("id", row_id)):
            api.names_of(f"{kind}s by {key}", base, **{key: {value: True}})
        api(f"{kind}s by full name", "GET", base, filters={"names": ["file"]})
        path = f"{base}/{row_id}"
        api.update(f"{kind} relabel", path, lambda s: s.update(Labels={"c": "d"}, Data=DATA))
        api.update(f"{kind} new data", path, lambda s: s.update(Data="b3RoZXI="))
        api.update(f"{kind} rename", path, lambda s: s.update(Name="other"))
        api(f"{kind} stale", "POST", f"{path}/update", row["Spec"], version=version_of(row))
        api(f"{kind} updated", "GET", path)
        for name in ("file", "files_two", "absent"):
            api(f"{kind} remove {name}", "DELETE", f"{base}/{name}")
        api(f"{kind}s left", "GET", base)


def networks(api):
    plain = {"Name": "plain", "Driver": "overlay", "CheckDuplicate": True}
    full = {
        "Name": "full",
        "Driver": "overlay",
        "Internal": True,
        "Attachable": True,
        "IPAM": {"Driver": "default", "Config": [{"Subnet": "10.77.0.0/24"}]},
        "Options": {"encrypted": ""},
        "Labels": {"com.docker.stack.namespace": "nets"},
    }
    for spec in (plain, full):
        name = spec["Name"]
        api(name, "POST", "/networks/create", spec)
        api(f"{name} again", "POST", "/networks/create", spec)
        until(lambda n=name: api.http.get(f"/networks/{n}")["Options"], 30, "it is allocated")
        api(f"{name} inspected", "GET", f"/networks/{name}")
        api(f"{name} listed", "GET", "/networks", filters={"name": [name]})
    api.names_of("by label", "/networks", label=["com.docker.stack.namespace"], scope=["swarm"])
    api.names_of("by driver", "/networks", name=["plain"], driver=["overlay"])
    api(
        "user", "POST", "/services/create", service("user", task={"Networks": [{"Target": "full"}]})
    )
    api("in use", "DELETE", "/networks/full")
    api("remove user", "DELETE", "/services/user")
    for name in ("plain", "full"):
        api(f"remove {name}", "DELETE", f"/networks/{name}")
    api("missing", "GET", "/networks/plain")


def service_specs(api):
    api("minimal", "POST", "/services/create", {"name": "minimal", **service("minimal")})
    api("minimal inspected", "GET", "/services/minimal")
    api("minimal with defaults", "GET", "/services/minimal", insertDefaults="true")
    secret = api("secret", "POST", "/secrets/create", {"Name": "s", "Data": DATA})["ID"]
    config = api("config", "POST", "/configs/create", {"Name": "c", "Data": DATA})["ID"]
    file = {"Name": "f", "UID": "1", "GID": "2", "Mode": 0o440}
    container = {
        "labels": {"x": "y"}, "Command": ["sh"], "Args": ["-c", "true"], "Dir": "/tmp",
        "Hostname": "{{.Task.Slot}}", "Env": ["B=2", "A=1"], "User": "1", "Groups": ["5"],
        "Privileges": {"CredentialSpec": None, "SELinuxContext": {"Disable": True}},
        "Init": False, "TTY": True, "OpenStdin": True, "ReadOnly": True, "StopGracePeriod": 0,
        "Mounts": [
            {"Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": {
                "NoCopy": True, "Labels": {"a": "b"},
                "DriverConfig": {"Name": "local", "Options": {"type": "tmpfs", "device": "x"}}}},
            {"Source": "/tmp", "Target": "/b", "ReadOnly": True, "Consistency": "default",
             "BindOptions": {"Propagation": "rslave"}},
            {"Type": "bind", "Source": "/tmp", "Target": "/c", "BindOptions": {}},
            {"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"SizeBytes": 4096, "Mode": 0o700}},
        ],
        "HealthCheck": {"Test": ["CMD", "true"], "Interval": SECOND, "Retries": 2, "Timeout": 0},
        "Hosts": ["192.0.2.1 one two"], "DNSConfig": {"Nameservers": ["192.0.2.2"], "Search": []},
        "Secrets": [{"SecretID": secret, "SecretName": "s", "File": file}],
        "Configs": [{"ConfigID": config, "ConfigName": "c", "File": file | {"Name": "g"}}],
        "Sysctls": {"net.core.somaxconn": "512"}, "CapabilityAdd": ["CAP_NET_ADMIN"],
        "CapabilityDrop": ["ALL"], "Ulimits": [{"Name": "nofile", "Soft": 512, "Hard": 1024}],
    }  # fmt: skip
    task = {
        "Resources": {
            "Limits": {"NanoCPUs": SECOND, "MemoryBytes": 1 << 26, "Pids": 50},
            "Reservations": {
                "GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 1}}]
            },
        },
        "RestartPolicy": {"Window": SECOND},
        "Placement": {
            "Constraints": ["node.role == manager"],
            "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}],
            "MaxReplicas": 3,
            "Platforms": [{"Architecture": "amd64", "OS": "linux"}],
        },
        "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}},
        "ForceUpdate": 7,
        "Unknown": 1,
    }
    port = {"TargetPort": 53, "PublishedPort": 8053, "Protocol": "udp", "PublishMode": "host"}
    full = service(
        "full",
        container=container,
        task=task,
        Labels={"tier": "web"},
        UpdateConfig={"Delay": SECOND, "MaxFailureRatio": 0.25, "Order": "start-first"},
        RollbackConfig={"Parallelism": 2, "Monitor": SECOND},
        EndpointSpec={"Mode": "dnsrr", "Ports": [port]},
    )
    api("full", "POST", "/services/create", full)
    until(lambda: "Ports" in api.http.get("/services/full")["Endpoint"], 30, "it has ports")
    api("full inspected", "GET", "/services/full")
    api("full with defaults", "GET", "/services/full", insertDefaults=1)
    api.update("scale", "/services/minimal", lambda spec: spec["Labels"].update(a="b"))
    api("minimal updated", "GET", "/services/minimal")
    for key, value in (("name", "fu"), ("label", "tier=web"), ("mode", "global"), ("id", "_")):
        api.names_of(f"by {key}", "/services", **{key: [value]})
    api("secret in use", "DELETE", "/secrets/s")
    api("config in use", "DELETE", "/configs/c")
    for path in ("/services/minimal", "/services/full", "/secrets/s", "/configs/c"):
        api(f"remove {path}", "DELETE", path)


def refused_services(api):
    ports = {"Ports": [{"TargetPort": 80, "PublishedPort": 8081}]}
    api("first", "POST", "/services/create", service("first", EndpointSpec=ports))
    file = {"Name": "f", "UID": "0", "GID": "0", "Mode": 0o444}
    secret = {"SecretID": "x", "SecretName": "absent", "File": file}
    for step, spec in {
        "same name": service("first"),
        "same port": service("x", EndpointSpec=ports),
        "bad name": service("a b"),
        "long name": service("a" * 64),
        "no image": service("x", container={"Image": ""}),
        "bad image": service("x", container={"Image": "UPPER case"}),
        "no container": {"Name": "x"},
        "two modes": service("x", Mode={"Global": {}, "Replicated": {}}),
        "ingress with dnsrr": service("x", EndpointSpec={"Mode": "dnsrr", **ports}),
        "port twice": service("x", EndpointSpec={"Ports": ports["Ports"] * 2}),
        "little memory": service("x", task={"Resources": {"Limits": {"MemoryBytes": 1000}}}),
        "little CPU": service("x", task={"Resources": {"Limits": {"NanoCPUs": 1000}}}),
        "mount twice": service("x", container={"Mounts": [{"Type": "tmpfs", "Target": "/t"}] * 2}),
        "job with updates": service("x", Mode={"GlobalJob": {}}, UpdateConfig={}),
        "missing network": service("x", task={"Networks": [{"Target": "absent"}]}),
        "missing secret": service("x", container={"Secrets": [secret]}),
        "bad condition": service("x", task={"RestartPolicy": {"Condition": "often"}}),
        "bad order": service("x", UpdateConfig={"Order": "random"}),
        "invalid JSON text": b"{",
        "invalid JSON type": service("x", Labels=["a"]),
        "invalid JSON number": service("x", replicas=-1),
    }.items():
        api(step, "POST", "/services/create", spec)
    path = "/services/first"
    api.update("no previous spec", path, lambda _: None, rollback="previous")
    api.update("rename", path, lambda spec: spec.update(Name="second"))
    api.update("new mode", path, lambda spec: spec.update(Mode={"Global": {}}))
    api("stale", "POST", f"{path}/update", service("first"), version=1)
    api("no streams", "GET", f"{path}/logs")
    api("bad state", "GET", "/tasks", filters={"desired-state": ["happy"]})
    api("tasks of a missing service", "GET", "/tasks", filters={"service": ["absent"]})
    api("missing task", "GET", "/tasks/absent")
    api.names_of("nothing was created", "/services")
    api("remove", "DELETE", path)
    api("remove again", "DELETE", path)
    api("removed", "GET", path)


def running_service(api):
    api("net", "POST", "/networks/create", {"Name": "net", "Driver": "overlay"})
    script = "echo out; sleep 0.1; echo err >&2; sleep 600"
    spec = service(
        "web",
        replicas=1,
        container={"Command": ["sh", "-c", script]},
        task={"Networks": [{"Target": "net", "Aliases": ["www"]}]},
        Labels={"com.docker.stack.namespace": "app"},
        UpdateConfig={"Parallelism": 1, "Monitor": SECOND},
        RollbackConfig={"Parallelism": 1, "Monitor": SECOND},
        EndpointSpec={"Ports": [{"TargetPort": 80, "PublishedPort": 8082}]},
    )
    api("web", "POST", "/services/create", spec)
    [task] = api.tasks("tasks", "web", 1)
    api("task", "GET", f"/tasks/{task['ID']}")
    api("tasks by label", "GET", "/tasks", filters={"label": ["com.docker.stack.namespace=app"]})
    api("tasks by name", "GET", "/tasks", filters={"name": ["web"], "node": [task["NodeID"]]})
    api("status", "GET", "/services", status="true", filters={"name": ["web"]})
    until(lambda: api.http.get("/services/web/logs", stderr=1), 30, "it has logged")
    api("logs", "GET", "/services/web/logs", stdout=1, stderr=1, timestamps=1)
    api("task logs", "GET", f"/tasks/{task['ID']}/logs", stdout=1, stderr=1, tail=1)
    api.record("details", api.http.get("/services/web/logs", stdout=1, details=1)[8:])
    api.update("force", "/services/web", lambda spec: spec["TaskTemplate"].update(ForceUpdate=1))
    api.until_state("web", "completed")
    api("updated", "GET", "/services/web")
    api.update("roll back", "/services/web", lambda _: None, rollback="previous")
    api.until_state("web", "rollback_completed")
    api("rolled back", "GET", "/services/web")
    api.update("scale", "/services/web", lambda s: s["Mode"]["Replicated"].update(Replicas=0))
    api("scaled", "GET", "/services/web")
    api("remove", "DELETE", "/services/web")
    api("name is free", "POST", "/services/create", service("web"))
    api("remove again", "DELETE", "/services/web")


def jobs_and_failures(api):
    once = {"RestartPolicy": {"Condition": "none"}}
    job = service("job", container={"Command": ["true"]}, Mode={"ReplicatedJob": {}})
    api("job", "POST", "/services/create", job)
    failing = service("failing", container={"Command": ["false"]}, task=once, Mode={"Global": {}})
    api("failing", "POST", "/services/create", failing)
    api.tasks("job tasks", "job", 1, "complete")
    api("job status", "GET", "/services", status=1, filters={"mode": ["replicated-job"]})
    filters = {"service": ["failing"], "desired-state": ["shutdown"]}
    until(lambda: api.http.get("/tasks", filters=filters), 60, "the task is given up")
    api.tasks("failed tasks", "failing", 1, "failed")
    for name in ("job", "failing"):
        api(f"remove {name}", "DELETE", f"/services/{name}")


@pytest.fixture(scope="module")
def sockets():
    with local_swarm(workers=0) as ours, real_swarm() as real:
        yield real, ours.dir(1) / "docker.sock"


@pytest.mark.parametrize(
    "scenario",
    [
        swarm_and_nodes,
        configs_and_secrets,
        networks,
        service_specs,
        refused_services,
        running_service,
        jobs_and_failures,
    ],
)
def test_responses_equal_those_of_docker_swarm(sockets, scenario):
    real, ours = map(Recorder, sockets)
    with ThreadPoolExecutor() as pool:
        list(pool.map(scenario, (real, ours)))
    assert list(real.steps) == list(ours.steps)
    found = [
        line
        for step in real.steps
        for line in differences(real.steps[step], ours.steps[step], step)
    ]
    assert not found, "\n".join(found)
