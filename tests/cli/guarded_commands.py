"""Every command of the CLI, by whether it can delete data, end a service or have a risk."""

from typing import NamedTuple


class Case(NamedTuple):
    command: str
    arguments: str
    shown: str
    before: tuple[str, ...] = ()
    files: dict[str, str] = {}  # noqa: RUF012
    accepted: str = ""


def deploy(file):
    return f"shop -c {file} -d --resolve-image never"


ONLY_DB = """
services: {db: {image: postgres:17, volumes: ["data:/data"]}}
volumes: {data: {}}
GUARD
"""
OTHER_FILES = "--accept ServiceRemoved"
WITHOUT_WEB = {"less.yaml": ONLY_DB}
SCALED_TO_0 = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: api, namespace: shop}
spec:
  replicas: 0
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec: {containers: [{name: api, image: web:1}]}
"""
API = {"off.yaml": SCALED_TO_0, "on.yaml": SCALED_TO_0.replace("replicas: 0", "replicas: 1")}
WITH_API = ("apply -f on.yaml --wait",)
WITH_SECRET = ("create -n shop secret generic k --from-literal k=only",)
OTHER_SECRET = {
    "secret.yaml": "{apiVersion: v1, kind: Secret, metadata: {name: k, namespace: shop}, "
    "stringData: {k: other}}"
}
DATA, STOP, REMOVE = (
    "deletes the data of volume shop_data",
    "stops service shop_web",
    "removes service shop_web",
)

ASKS = [
    Case("stack stop", "shop -d", "stops service shop_"),
    Case("stack rm", "shop -d", "removes service shop_"),
    Case("stack rm", "shop -d --volumes", DATA),
    Case("stack env set", "shop PASSWORD=two", "variable PASSWORD"),
    Case("stack env rm", "shop PASSWORD", "variable PASSWORD"),
    Case(
        "stack env apply",
        "shop -d",
        STOP,
        before=("stack env set shop COPIES=0",),
    ),
    Case("stack deploy", deploy("less.yaml"), REMOVE, files=WITHOUT_WEB, accepted=OTHER_FILES),
    Case(
        "stack rollback",
        "shop -d --to 2",
        REMOVE,
        before=(
            f"stack deploy -y {OTHER_FILES} {deploy('less.yaml')}",
            f"stack deploy -y {deploy('shop.yaml')}",
        ),
        files=WITHOUT_WEB,
    ),
    Case("service stop", "shop_web -d", STOP),
    Case("service scale", "shop_web=0 -d", STOP),
    Case("service update", "shop_web -d --replicas 0", STOP),
    Case("service rm", "shop_web -d", REMOVE),
    Case("cronjob suspend", "shop_report", "stops cron job shop_report"),
    Case("cronjob update", "shop_report --suspend", "stops cron job shop_report"),
    Case("cronjob rm", "shop_report", "removes cron job shop_report"),
    Case("volume rm", "shop_data", DATA, before=("service rm shop_db -y",)),
    Case("secret rm", "shop_key", "secret shop_key", ("secret create key - --stack shop",)),
    Case(
        "secret update",
        "shop_key shop.yaml",
        "secret shop_key",
        ("secret create key - --stack shop",),
    ),
    Case("secret rm", "shop_k", "secret shop_k", WITH_SECRET),
    Case("kubectl delete", "-n shop secret k", "secret shop_k", WITH_SECRET),
    Case("kubectl apply", "-f secret.yaml", "secret shop_k", WITH_SECRET, OTHER_SECRET),
    Case("config rm", "shop_key", "config shop_key", ("config create key - --stack shop",)),
    Case(
        "kubectl delete", "namespace shop --now", "service shop_db", accepted="--accept ValueLost"
    ),
    Case("kubectl delete", "-n shop deployment web --now", REMOVE),
    Case("kubectl delete", "-f on.yaml --now", "removes service shop_api", WITH_API, API),
    Case("kubectl scale", "-n shop deployment web --replicas 0", STOP),
    Case("kubectl patch", """-n shop deployment web -p '{"spec": {"replicas": 0}}'""", STOP),
    Case(
        "kubectl edit",
        "-n shop deployment web",
        STOP,
        files={"editor": "#!/bin/sh\nsed -i 's/^  replicas: 1/  replicas: 0/' \"$1\"\n"},
    ),
    Case("kubectl apply", "-f off.yaml", "stops service shop_api", WITH_API, API),
    Case("kubectl replace", "-f off.yaml", "stops service shop_api", WITH_API, API),
]

ASKS_ELSEWHERE = {
    "stack follow",
    "stack restore",
    "volume restore",
    "repository rm",
    "volume prune-diverged",
}
"""They need a Git server, a repository or a failover, and have tests of their own."""

ASKS_ABOUT_RISKS = {
    "balancer create",
    "config update",
    "service create",
    "service restart",
    "service rollback",
    "stack restart",
}
"""They neither delete nor stop anything. See commands/test_risks.py."""


def named(text):
    """Split "node: ls ps; why" into "node ls", "node ps" and "why"."""
    names = []
    for part in text.split(";"):
        group, _, words = part.rpartition(":")
        names += [" ".join([*group.split(), word]) for word in words.split()]
    return names


NEVER_ASKS = {
    "It only reads, or changes the client's own files.": named("""
        status why events audit ui doctor version backup import login kubeconfig docker-context;
        context: create list ls use show inspect remove rm; daemon: logs config; cluster: inspect;
        machine: ls; node: ls ps inspect what-if; token: ls; user: list ls accept; sso: show;
        credential: ls; stack: plan diff ls ps services logs history export config schema;
        stack env: ls; service: history ls ps inspect logs; cronjob: ls inspect runs;
        task: ls inspect logs; config: inspect ls; secret: inspect ls; image: ls; registry: ls;
        network: ls inspect doctor top; balancer: ls inspect; ingress: ls inspect logs top explain;
        volume: ls snapshots files inspect; repository: ls check; system: df; notify: ls test;
        dashboard: status; kubectl auth: can-i whoami; kubectl top: pods pod service nodes node;
        kubectl rollout: status history;
        kubectl: get describe diff wait logs cluster-info config version explain api-resources
    """),
    "It adds or starts something, and what ran keeps running or is replaced.": named("""
        rebalance; stack: backup start;
        service: pause resume promote start; cronjob: create run resume;
        config: create; secret: create; image: push; registry: login;
        network: create attach; balancer: select weigh; ingress: acme; repository: add;
        volume: create backup; notify: add; kubectl: run autoscale label annotate;
        kubectl: create expose;
        kubectl rollout: pause resume restart undo; kubectl set: image env resources selector
    """),
    "It runs the user's own program, or opens a connection for the user alone.": named("""
        service: run exec; task: exec; kubectl: exec attach cp port-forward proxy
    """),
    "It removes nothing that has data, and no service.": named("""
        image: rm; registry: rm; network: rm; balancer: rm; notify: rm; system: prune;
        volume: pools
    """),
    "It keeps every copy of the data, and needs --force where it gives up writes.": named("""
        volume: move failover reattach; stack: hand-over
    """),
    "It grants or revokes the access of a person or a node, which needs a credential.": named("""
        unlock-key; cluster: update; token: create revoke; user: add remove rm; sso: set rm;
        credential: revoke; dashboard: enable disable login token;
        swarm: join-token update ca unlock-key
    """),
    "It acts on a host, and refuses or asks by itself if data would stay behind.": named("""
        init join start stop restart rejoin leave upgrade uninstall unlock restore dev;
        machine: init add rm upgrade reboot; node: update promote demote drain maintenance rm;
        swarm: init join leave unlock; kubectl: cordon uncordon drain taint
    """),
}
