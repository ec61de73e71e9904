"""Every flag of Docker 28's swarm commands has an effect, gets a warning, or is refused."""

from functools import cache
from pathlib import Path

import pytest
import typer.main

from swarmpy.cli.main import app
from swarmpy.errors import InvalidInput
from tests.cli.conftest import create_objects, only_spec

# A question mark follows each boolean flag.
DOCKER_FLAGS = {
    "swarm ca": """
        --ca-cert --ca-key --cert-expiry -d,--detach? --external-ca -q,--quiet? --rotate?
    """,
    "swarm init": """
        --advertise-addr --autolock? --availability --cert-expiry --data-path-addr --data-path-port
        --default-addr-pool --default-addr-pool-mask-length --dispatcher-heartbeat --external-ca
        --force-new-cluster? --listen-addr --max-snapshots --snapshot-interval --task-history-limit
    """,
    "swarm join-token": "-q,--quiet? --rotate?",
    "swarm join": "--advertise-addr --availability --data-path-addr --listen-addr --token",
    "swarm leave": "-f,--force?",
    "swarm unlock-key": "-q,--quiet? --rotate?",
    "swarm update": """
        --autolock? --cert-expiry --dispatcher-heartbeat --external-ca --max-snapshots
        --snapshot-interval --task-history-limit
    """,
    "node inspect": "-f,--format --pretty?",
    "node ls": "-f,--filter --format -q,--quiet?",
    "node ps": "-f,--filter --format --no-resolve? --no-trunc? -q,--quiet?",
    "node rm": "-f,--force?",
    "node update": "--availability --label-add --label-rm --role",
    "service create": """
        --cap-add --cap-drop --config --constraint --container-label --credential-spec -d,--detach?
        --dns --dns-option --dns-search --endpoint-mode --entrypoint -e,--env --env-file
        --generic-resource --group --health-cmd --health-interval --health-retries
        --health-start-interval --health-start-period --health-timeout --host --hostname --init?
        --isolation -l,--label --limit-cpu --limit-memory --limit-pids --log-driver --log-opt
        --max-concurrent --mode --mount --name --network --no-healthcheck? --no-resolve-image?
        --oom-score-adj --placement-pref -p,--publish -q,--quiet? --read-only? --replicas
        --replicas-max-per-node --reserve-cpu --reserve-memory --restart-condition --restart-delay
        --restart-max-attempts --restart-window --rollback-delay --rollback-failure-action
        --rollback-max-failure-ratio --rollback-monitor --rollback-order --rollback-parallelism
        --secret --stop-grace-period --stop-signal --sysctl -t,--tty? --ulimit --update-delay
        --update-failure-action --update-max-failure-ratio --update-monitor --update-order
        --update-parallelism -u,--user --with-registry-auth? -w,--workdir
    """,
    "service inspect": "-f,--format --pretty?",
    "service logs": """
        --details? -f,--follow? --no-resolve? --no-task-ids? --no-trunc? --raw? --since -n,--tail
        -t,--timestamps?
    """,
    "service ls": "-f,--filter --format -q,--quiet?",
    "service ps": "-f,--filter --format --no-resolve? --no-trunc? -q,--quiet?",
    "service rollback": "-d,--detach? -q,--quiet?",
    "service scale": "-d,--detach?",
    "service update": """
        --args --cap-add --cap-drop --config-add --config-rm --constraint-add --constraint-rm
        --container-label-add --container-label-rm --credential-spec -d,--detach? --dns-add
        --dns-option-add --dns-option-rm --dns-rm --dns-search-add --dns-search-rm --endpoint-mode
        --entrypoint --env-add --env-rm --force? --generic-resource-add --generic-resource-rm
        --group-add --group-rm --health-cmd --health-interval --health-retries
        --health-start-interval --health-start-period --health-timeout --host-add --host-rm
        --hostname --image --init? --isolation --label-add --label-rm --limit-cpu --limit-memory
        --limit-pids --log-driver --log-opt --max-concurrent --mount-add --mount-rm --network-add
        --network-rm --no-healthcheck? --no-resolve-image? --oom-score-adj --placement-pref-add
        --placement-pref-rm --publish-add --publish-rm -q,--quiet? --read-only? --replicas
        --replicas-max-per-node --reserve-cpu --reserve-memory --restart-condition --restart-delay
        --restart-max-attempts --restart-window --rollback? --rollback-delay
        --rollback-failure-action --rollback-max-failure-ratio --rollback-monitor --rollback-order
        --rollback-parallelism --secret-add --secret-rm --stop-grace-period --stop-signal
        --sysctl-add --sysctl-rm -t,--tty? --ulimit-add --ulimit-rm --update-delay
        --update-failure-action --update-max-failure-ratio --update-monitor --update-order
        --update-parallelism -u,--user --with-registry-auth? -w,--workdir
    """,
    "stack config": "-c,--compose-file --skip-interpolation?",
    "stack deploy": """
        -c,--compose-file -d,--detach? --prune? -q,--quiet? --resolve-image --with-registry-auth?
    """,
    "stack ls": "--format",
    "stack ps": "-f,--filter --format --no-resolve? --no-trunc? -q,--quiet?",
    "stack rm": "-d,--detach?",
    "stack services": "-f,--filter --format -q,--quiet?",
    "secret create": "-d,--driver -l,--label --template-driver",
    "secret inspect": "-f,--format --pretty?",
    "secret ls": "-f,--filter --format -q,--quiet?",
    "config create": "-l,--label --template-driver",
    "config inspect": "-f,--format --pretty?",
    "config ls": "-f,--filter --format -q,--quiet?",
}
ARGUMENTS = {
    "swarm join": "--token x 192.0.2.1", "swarm join-token": "worker", "node inspect": "w1",
    "node ps": "w1", "node rm": "w1", "node update": "w1", "service create": "demo:1",
    "service scale": "demo=2", "secret create": "key -", "config create": "motd -",
    "secret inspect": "key", "config inspect": "motd",
    **{f"service {verb}": "demo" for verb in ("inspect", "logs", "ps", "rollback", "update")},
    **{f"stack {verb}": "shop" for verb in ("deploy", "ps", "rm", "services")},
}  # fmt: skip
# Flag without -add or -rm -> value. Other flags get "2", which is also a duration and a size.
VALUES = {
    "availability": "drain", "format": "json", "filter": "name=a", "mode": "global",
    "endpoint-mode": "dnsrr", "env": "A=b=c", "env-file": "app.env", "sysctl": "net.a=1",
    "constraint": "node.role==worker", "generic-resource": "gpu=1", "host": "db:10.0.0.9",
    "log-opt": "a=b", "mount": "type=tmpfs,target=/t", "placement-pref": "spread=node.labels.a",
    "restart-condition": "none", "ulimit": "nofile=9", "update-order": "start-first",
    "rollback-order": "start-first", "update-failure-action": "continue",
    "rollback-failure-action": "continue", "update-max-failure-ratio": ".5",
    "rollback-max-failure-ratio": ".5", "update-delay": "1.5h", "restart-delay": "168h0m0s",
    "cap": "NET_ADMIN", "cap-drop": "NET_RAW", "dns": "10.0.0.2", "dns-search": "example.com",
    "limit-memory": "64m", "stop-signal": "SIGQUIT", "workdir": "/data",
}  # fmt: skip
REMOVED = {
    "env": "A",
    "sysctl": "net.a",
    "generic-resource": "gpu",
    "mount": "/t",
    "ulimit": "nofile",
}
REFUSED = {
    "--ca-cert", "--ca-key", "--external-ca", "--data-path-port", "--default-addr-pool-mask-length",
    "--credential-spec", "--isolation", "--skip-interpolation", "--driver",
    "swarm join --availability",
}  # fmt: skip
WARNED = {"--max-snapshots", "--snapshot-interval"}
NOT_IN_THE_SPEC = {"--detach", "--quiet", "--rollback", "--with-registry-auth"}
TRUE, FALSE = ("1", "t", "T", "true", "TRUE", "True"), ("0", "f", "F", "false", "FALSE", "False")


def flags_of(command):
    """Yield the long name, all names and a value (None for a boolean) of each flag."""
    for word in DOCKER_FLAGS[command].split():
        names = word.removesuffix("?").split(",")
        stem = names[-1].removeprefix("--").removesuffix("-add").removesuffix("-rm")
        value = (REMOVED if word.endswith("-rm") else {}).get(stem, VALUES.get(stem, "2"))
        yield names[-1], names, None if word.endswith("?") else value


@cache
def load(command):
    group, verb = command.split()
    return typer.main.get_command(app).get_command(None, group).get_command(None, verb)


def parse(command, *words):
    return load(command).make_context("", [*words, *ARGUMENTS.get(command, "").split()]).params


@pytest.mark.parametrize("command", DOCKER_FLAGS)
def test_every_flag_in_every_form(command, capsys):
    default = parse(command)
    for flag, names, value in flags_of(command):
        if value is None:
            forms = [[name + end] for name in names for end in ("", *(f"={t}" for t in TRUE))]
        else:
            forms = [form for name in names for form in ([name, value], [f"{name}={value}"])]
        if REFUSED & {flag, f"{command} {flag}"}:
            for form in forms:
                with pytest.raises(InvalidInput, match=f"{flag} is not supported: .") as caught:
                    parse(command, *form)
                assert caught.value.remedy
            continue
        results = [parse(command, *form) for form in forms]
        assert all(result == results[0] for result in results), flag
        warnings = capsys.readouterr().err.count(f"warning: {flag} has no effect: ")
        assert warnings == (len(forms) if flag in WARNED else 0), flag
        if value is None:
            for word in (f"{name}={text}" for name in names for text in FALSE):
                disabled = parse(command, flag, word)
                [changed] = [key for key in disabled if disabled[key] != results[0][key]]
                assert (results[0][changed], disabled[changed]) == (True, False), word
        elif flag not in WARNED and flag != "--token":
            assert results[0] != default, flag


@pytest.mark.slow
@pytest.mark.parametrize("verb", ["create", "update"])
def test_every_service_flag_changes_the_spec(run, swarm, verb, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("app.env").write_text("A=1")
    create_objects(run, network="2", config="2", secret="2")
    swarm.freeze()

    def spec_after(*words):
        if words[0] == "create" and swarm.rows("services"):
            swarm.delete("services", swarm.only("services").id)
        load(f"service {words[0]}").main([*words[1:], "-d"], standalone_mode=False)
        return only_spec(swarm)

    values = {flag: value for flag, _, value in flags_of(f"service {verb}")}
    for flag, value in values.items():
        if flag in REFUSED | NOT_IN_THE_SPEC:
            continue
        base = ["create", "demo:1"]
        if flag == "--max-concurrent":
            base += ["--mode", "replicated-job"]
        if flag.endswith("-rm"):
            base += [flag.removesuffix("-rm"), values[flag.removesuffix("-rm") + "-add"]]
        before = spec_after(*base)
        command = base if verb == "create" else ["update", "demo"]
        assert spec_after(*command, f"{flag}={value or 'true'}") != before, flag
