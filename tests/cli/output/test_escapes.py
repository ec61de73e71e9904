"""No command lets text from the swarm, or from its arguments, control the terminal."""

import ast
import asyncio
import json
import re
import shlex
import sys
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
import pytest
import typer.main
import yaml
from google.protobuf import descriptor_pool, message_factory
from typer.testing import CliRunner

import swarmpy.cli
from swarmpy.cli.flags.base import Format
from swarmpy.cli.main import app
from swarmpy.cli.output import render
from swarmpy.cli.output.table import Fields, align_rows
from swarmpy.cli.output.template import Template
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_PENDING, TASK_STATE_RUNNING
from swarmpy.rpc.error_interceptor import ErrorInterceptor
from tests.manager.kubernetes.swarm import migrated
from tests.manager.one_manager import put
from tests.support import builders

SEQUENCES = "\x1b]0;TITLE\x07\x9b2J"
ESCAPED = r"\x1b]0;TITLE\x07\x9b2J"
CONTROL = re.compile("\x1b]|[\x07\x9b]")

# --- the output layer


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        (SEQUENCES, ESCAPED),
        ("a\rb\bc\0\x7f", r"a\rb\x08c\x00\x7f"),
        ("a\u202eb\udc9b", r"a\u202eb\udc9b"),
        ("a\tb\n✔ é\u00a0👩\u200d💻 \\x", "a\tb\n✔ é\u00a0👩\u200d💻 \\x"),
    ],
)
def test_text_keeps_everything_but_control_characters(text, shown, capsys):
    render.echo(text)
    assert capsys.readouterr().out == f"{shown}\n"


def test_a_cell_stays_on_its_line_and_is_measured_as_it_is_shown():
    assert align_rows([["a\n\x1b", "b"], ["c", "d"]], gap=" ")[0] == [r"a\n\x1b b", "c       d"]


def test_a_style_is_kept_and_its_text_is_escaped(monkeypatch, capsys):
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    render.write(SEQUENCES, sys.stdout, prefix=render.styled(SEQUENCES, sys.stdout, fg="red"))
    assert capsys.readouterr().out == f"\x1b[31m{ESCAPED}\x1b[0m{ESCAPED}"


@pytest.mark.parametrize(
    ("output", "parse"), [(Format.JSON, json.loads), (Format.YAML, yaml.safe_load)]
)
def test_json_and_yaml_keep_their_values(output, parse, capsys):
    value = {"text": f"{SEQUENCES}\r\n\x7f\u202e"}
    render.dump(value, output)
    assert parse(capsys.readouterr().out) == value


def test_a_template_escapes_values_except_as_json():
    row = Fields({"a": SEQUENCES}, {}, dict)
    assert Template.parse("{{.A}}").fill(row) == ESCAPED
    assert json.loads(Template.parse("{{json .A}}").fill(row)) == SEQUENCES


# --- the source

UNESCAPED = re.compile(
    r"print|typer\.(echo|secho|confirm)|(.*\.)?(std(out|err)|stream)(\.buffer)?\.write(lines)?"
    r"|write_verbatim|(render\.)?echo_raw|STATUS_LINE\.(show|write_above)"
)
WRITES_UNESCAPED = {
    "output/messages.py": "the one place that escapes",
    "output/render.py": "JSON, YAML, filled templates and an escaped question",
    "output/status_line.py": "what messages.py and render.py pass to it",
    "output/logs.py": "logs",
    "output/terminal.py": "exec and attach",
    "kubectl/debug/attach.py": "attach",
    "kubectl/debug/logs.py": "logs",
    "kubectl/output.py": "YAML",
    "local/daemon.py": "the daemon's log, which is JSON",
    "local/dial_stdio.py": "a connection's bytes, and errors that the SSH client escapes",
    "reference.py": "the help texts",
}


def test_commands_print_only_through_the_output_layer():
    root = Path(swarmpy.cli.__file__).parent
    found = {
        str(path.relative_to(root))
        for path in root.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and UNESCAPED.fullmatch(ast.unparse(node.func))
    }
    assert found == set(WRITES_UNESCAPED), "use render.echo, render.note or render.echo_document"


# --- the commands


def commands(command, path=()):
    if not hasattr(command, "list_commands"):
        yield path
        return
    context = command.context_class(command)
    for name in command.list_commands(context):
        yield from commands(command.get_command(context, name), (*path, name))


def invoke(words):
    return CliRunner().invoke(app, words, input="y\n", color=True, catch_exceptions=False)


def test_every_command_escapes_its_usage_errors(tmp_path, monkeypatch):
    monkeypatch.setenv("SWARMPY_HOST", f"unix://{tmp_path}/none.sock")
    for path in commands(typer.main.get_command(app)):
        result = invoke([*path, "--help", f"--{SEQUENCES}"])
        assert result.output.startswith(("Usage:", "error: unknown")), (path, result.output)
        assert not CONTROL.search(result.output), path


COMPOSE = """
services:
  web:
    image: demo:IMAGE
    environment: {A: "\\e]0;IMAGE\\a"}
    ports: ["8081:80"]
    configs: [conf]
    volumes: ["data:/data"]
    deploy:
      replicas: 3
      labels: {note: "\\e]0;IMAGE\\a", traefik.http.routers.web.rule: Host(`shop.test`),
               traefik.http.services.web.loadbalancer.server.port: "80"}
      placement: {constraints: ["node.labels.x == \\e]0;IMAGE\\a"]}
configs: {conf: {content: "\\e]0;IMAGE\\a"}}
volumes: {data: {}}
"""
SESSION = """
stack plan -c 2.yaml shop; stack diff -c 2.yaml shop; stack deploy -d -c 2.yaml shop
stack ls; stack ps shop; stack services shop; stack history shop; stack diff shop
stack rollback -d --to 1 shop; status; why shop_web; why t3; events; audit; rebalance --dry-run
service ls; service ls --format {{.Image}}; service ps shop_web; service history shop_web
service create -d --name api demo:1; service update -d --image demo:2 api; service scale -d api=2
service pause api; service resume -d api; service promote -d api; service restart -d api
service rollback -d api; task ls; node ls; node ps w1; node update --label-add a=b w1
node maintenance --clear w1; node drain w1; node promote w1; node demote w1
cronjob create --name nightly @daily demo:1; cronjob update --image demo:2 nightly; cronjob ls
cronjob run -d nightly; cronjob runs nightly; cronjob suspend nightly; cronjob resume nightly
config create c 1.yaml; config update c 2.yaml; config ls; secret create s 1.yaml
secret update s 2.yaml; secret ls; image ls; image rm none; registry ls; registry rm none
network create net; network ls; network doctor; balancer create --selector a=b lb
balancer select lb a=c; balancer weigh lb a=c:2; balancer ls; ingress ls; ingress acme
ingress explain http://shop.test/; ingress logs; volume create v; volume ls; volume move v w1
volume reattach v w1; system df; system prune --force
cluster update --strategy binpack; token create
token ls; token revoke none; swarm join-token worker; swarm update --strategy spread; swarm ca
user add ann --role edit --namespace shop; user ls; user rm ann --namespace shop; sso show; sso rm
credential ls; credential revoke none; dashboard status; dashboard disable; context ls; version
get all -A -o wide --show-labels; get nodes,events,ingresses,pvc -A -o wide
get pods -n shop -o custom-columns=A:.spec.containers[*].env[*].value
describe deployment web -n shop; describe pods -n shop; describe node; describe configmap -n shop
rollout history deployment/web -n shop; rollout history deployment/web -n shop --revision 1
rollout status deployment/web -n shop --watch=false; rollout pause deployment/web -n b
rollout resume deployment/web -n b; rollout restart deployment/web -n b
rollout undo deployment/web -n b; set env deployment/web -n shop --list
set image deployment/web -n b c=demo:2; set resources deployment/web -n b --limits=cpu=1
set selector service/web -n b a=b; label deployment/web -n b a=b; annotate deployment/web -n b a=b
scale deployment/web -n b --replicas=2; autoscale deployment/web -n b --max=3
expose deployment/web -n b --port=80 --name=other; patch deployment/web -n b -p {}
diff -f map.yaml; create -f map.yaml; apply -f map.yaml; replace -f map.yaml; delete -f map.yaml
run once --image=demo:1; cordon m2; uncordon m2; taint nodes m2 a=b:NoSchedule; cluster-info
auth can-i --list; auth whoami; kubectl version; kubectl config get-contexts; top nodes; top pods -A
service rm -d api; cronjob rm nightly; config rm c; secret rm s; balancer rm lb; network rm net
volume rm v; stack rm -d shop; node rm --force w1
"""
"""Commands that print text for people. `inspect` and `export` print YAML, and the commands that
act on a host or stream from a container have nothing to call here.
"""
IDENTIFIERS = re.compile(
    r"(.*_)?(ids?|names?|namespace|address|subnet|gateway)|table|kind|action|group"
)
"""Fields that the managers validate or generate, and that clients look objects up by."""


def change_texts(message, change):
    """Apply `change` to each text in a message that is not an identifier."""
    for field, value in message.ListFields():
        if field.message_type and field.message_type.GetOptions().map_entry:
            for key in [key for key in value if isinstance(value[key], str)]:
                value[key] = change(value[key])
        elif field.message_type:
            for inner in value if field.is_repeated else [value]:
                change_texts(inner, change)
        elif field.type == field.TYPE_STRING and not IDENTIFIERS.fullmatch(field.name):
            if field.is_repeated:
                value[:] = [change(text) for text in value]
            else:
                setattr(message, field.name, change(value))
    return message


class AddSequences(grpc.aio.ServerInterceptor):
    """Appends escape sequences to the texts of every response, and removes them from requests."""

    async def intercept_service(self, continuation, details):
        handler = await continuation(details)
        if handler is None or details.method.endswith("/GetCapabilities"):
            return handler
        name = details.method.lstrip("/").replace("/", ".")
        method = descriptor_pool.Default().FindMethodByName(name)

        def changed(descriptor, data, change):
            message = message_factory.GetMessageClass(descriptor).FromString(data)
            return change_texts(message, change).SerializeToString()

        def serialize(response):
            data = (handler.response_serializer or bytes)(response)
            return changed(method.output_type, data, lambda text: text + SEQUENCES)

        def deserialize(data):
            data = changed(method.input_type, data, lambda text: text.replace(SEQUENCES, ""))
            return (handler.request_deserializer or bytes)(data)

        return handler._replace(request_deserializer=deserialize, response_serializer=serialize)


@asynccontextmanager
async def swarm_with_sequences(directory):
    async with migrated(directory) as swarm:
        server = grpc.aio.server(interceptors=[AddSequences(), ErrorInterceptor()])
        swarm.managers.managers["m1"].register(server)
        server.add_insecure_port(f"unix:{directory}/s.sock")
        await server.start()
        try:
            yield swarm
        finally:
            await server.stop(None)


def tasks_of(service):
    states = (TASK_STATE_RUNNING, TASK_STATE_FAILED, TASK_STATE_PENDING)
    for slot, state in enumerate(states, 1):
        node = "" if state == TASK_STATE_PENDING else "w1"
        task = builders.task(f"t{slot}", of=service, slot=slot, on=node, state=state)
        task.status.message = task.status.error = task.pending_reason = "health check failed"
        yield task


@pytest.mark.slow
@pytest.mark.parametrize(
    "force_color",
    [pytest.param("", id="pipe", marks=pytest.mark.long), pytest.param("1", id="tty")],
)
async def test_no_command_prints_escape_sequences_from_the_swarm(
    force_color, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SWARMPY_HOST", f"unix://{tmp_path}/s.sock")
    monkeypatch.setenv("FORCE_COLOR", force_color)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "250")
    monkeypatch.delenv("SWARMPY_DEBUG", raising=False)
    for version in "12":
        Path(f"{version}.yaml").write_text(COMPOSE.replace("IMAGE", version))
    Path("map.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: m}}")
    outputs = {}
    async with swarm_with_sequences(tmp_path) as swarm:
        first = await asyncio.to_thread(invoke, shlex.split("stack deploy -d -c 1.yaml shop"))
        assert first.exit_code == 0, first.output
        await put(swarm.store, tasks=tasks_of(swarm.service("shop_web")))
        for line in re.split(r"; |\n", SESSION.strip()):
            result = await asyncio.to_thread(invoke, shlex.split(line))
            assert not re.search("Usage:|Unexpected|are named", result.output), (
                line,
                result.output,
            )
            outputs[line] = result.output
    assert [line for line, output in outputs.items() if CONTROL.search(output)] == []
    for line in ("why shop_web", "stack plan -c 2.yaml shop", "describe pods -n shop", "node ls"):
        assert ESCAPED in outputs[line]
