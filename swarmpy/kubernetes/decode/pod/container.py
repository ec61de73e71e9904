"""Decodes one container of a pod, including its environment variables and ports."""

import re
from collections.abc import Mapping

from swarmpy.core.findings.catalogue.manifest import POSSIBLE_TYPO
from swarmpy.core.model.pod import TERMINATION_MESSAGE_PATH
from swarmpy.core.model.protocol import PROTOCOLS as PROTOCOLS_BY_NAME
from swarmpy.core.model.template_text import escape_template
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.pod.downward_api import read_field
from swarmpy.kubernetes.decode.pod.probes import read_hooks, read_probes
from swarmpy.kubernetes.decode.pod.resources import read_amount, read_resources
from swarmpy.kubernetes.decode.pod.scope import PodScope, read_reference
from swarmpy.kubernetes.decode.pod.security import read_security
from swarmpy.kubernetes.decode.pod.volume_mount import read_mounts
from swarmpy.kubernetes.decode.pod.volumes import Mounter
from swarmpy.kubernetes.pod_fields import COMPLETION_INDEX
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec, EnvironmentSource
from swarmpy.pb.types_pb2 import (
    PROTOCOL_TCP,
    PUBLISH_MODE_HOST,
    PUBLISH_MODE_ROUTED,
    PULL_POLICY_ALWAYS,
    PULL_POLICY_IF_NOT_PRESENT,
    PULL_POLICY_NEVER,
    PortConfig,
)


def read_environment(item: Reader, container: ContainerSpec, scope: PodScope) -> None:
    """Read `env` and `envFrom`."""
    for variable in item.readers("env"):
        name = variable.text("name")
        if not name or "=" in name:
            variable.error("name", f"found {name!r}", "the variable's name, without '='")
        if name in container.environment_order:
            container.environment_order.remove(name)
            container.environment.pop(name, None)
        container.environment_order.append(name)
        source = variable.section("valueFrom")
        if source is None:
            container.environment[name] = escape_template(variable.text("value"))
        else:
            if variable.has("value"):
                variable.error("value", "is set together with valueFrom", "only one of them")
            _read_source(name, source, container, scope)
    for section in item.readers("envFrom"):
        env_source = EnvironmentSource(prefix=section.text("prefix"))
        _read_source_reference(section, env_source, scope, "configMapRef", "secretRef")
        container.environment_from.append(env_source)


def _read_source(name: str, source: Reader, container: ContainerSpec, scope: PodScope) -> None:
    if source.has("fieldRef"):
        field = source.section("fieldRef")
        text = read_field(field, scope) if field else ""
        container.environment[name] = text if text == COMPLETION_INDEX else text.replace("$", "$$")
    elif source.has("resourceFieldRef"):
        amount = source.section("resourceFieldRef")
        if amount is not None:
            resolve = read_amount(amount, scope.context, default_container=container.name)

            def fill(containers: Mapping[str, ContainerSpec]) -> None:
                own = containers[container.name]
                own.environment[name], field = resolve(containers)
                if field:
                    own.pod_fields[name] = field

            scope.deferred.append(fill)
    else:
        env_source = EnvironmentSource(variable=name)
        _read_source_reference(source, env_source, scope, "configMapKeyRef", "secretKeyRef")
        container.environment_from.append(env_source)
    source.done({"fileKeyRef": "name a ConfigMap or a Secret"})


def _read_source_reference(
    source: Reader, env_source: EnvironmentSource, scope: PodScope, config: str, secret: str
) -> None:
    given = [key for key in (config, secret) if source.has(key)]
    if len(given) != 1:
        message = "has two sources" if given else "has no source"
        source.problems.add(source.place, source.path, message, f"one of {config} and {secret}")
        return
    section = source.section(given[0])
    assert section is not None, "checked above"
    reference = read_reference(section, scope.namespace)
    if env_source.variable:
        reference.key = section.text("key")
        if not reference.key:
            section.error("key", "is missing", "a key of the ConfigMap or Secret", "add it")
    env_source.optional = section.boolean("optional")
    section.done()
    (env_source.config if given[0] == config else env_source.secret).CopyFrom(reference)


PULL_POLICIES = {
    "Always": PULL_POLICY_ALWAYS,
    "IfNotPresent": PULL_POLICY_IF_NOT_PRESENT,
    "Never": PULL_POLICY_NEVER,
}
PROTOCOLS = {name.upper(): number for name, number in PROTOCOLS_BY_NAME.items()}
IGNORED = {
    "resizePolicy": "changing resources replaces the pod",
    "restartPolicyRules": "the pod's restartPolicy applies",
}
MESSAGE_POLICIES = {"File": False, "FallbackToLogsOnError": True}
UNSUPPORTED = {"volumeDevices": "mount the volume as a directory under volumeMounts"}
_PLACEHOLDER = re.compile(r"<[A-Za-z][\w -]*>")


def read_container(
    pod: Reader, item: Reader, volumes: Mapping[str, Mounter], scope: PodScope
) -> tuple[ContainerSpec, list[PortConfig]]:
    """Return the container and its ports."""
    context = scope.context
    container = ContainerSpec(
        name=item.text("name"),
        image=_image(item),
        command=item.texts("command"),
        args=item.texts("args"),
        working_dir=item.text("workingDir"),
        tty=item.boolean("tty"),
        stdin_open=item.boolean("stdin"),
        stdin_once=item.boolean("stdinOnce"),
        pull_policy=item.choice("imagePullPolicy", PULL_POLICIES, PULL_POLICY_IF_NOT_PRESENT),
        expands=True,
        termination_message_from_log=item.choice(
            "terminationMessagePolicy", MESSAGE_POLICIES, default=False
        ),
    )
    if (message_path := item.text("terminationMessagePath")) != TERMINATION_MESSAGE_PATH:
        container.termination_message_path = message_path
    if not container.name:
        item.error("name", "is missing", "the container's name", "add it")
    ports = _read_ports(item, context)
    named_ports = {port.name: port.target for port in ports if port.name}
    read_resources(item, container, context)
    read_environment(item, container, scope)
    read_mounts(item, container, volumes, context)
    read_probes(item, container, named_ports, context)
    read_hooks(item, container, named_ports, context)
    read_security(pod, item, container, context)
    context.ignore(item, IGNORED)
    item.text("restartPolicy")  # `read_pod` handles this for init containers
    item.done(UNSUPPORTED)
    return container, ports


def _image(item: Reader) -> str:
    image = item.text("image")
    if not image:
        item.error("image", "is missing", "the name of an image", "add it")
    elif placeholder := _PLACEHOLDER.search(image):
        message = f"contains the placeholder {placeholder[0]}"
        name = placeholder[0].strip("<>")
        item.problems.warn(
            item.position_of("image"),
            item.path_of("image"),
            f"{message}; fill it in with --set {name}=VALUE",
            POSSIBLE_TYPO,
        )
    return image


def _read_ports(item: Reader, context: DecodeContext) -> list[PortConfig]:
    """Return the container's ports. They are routed, or published on the node for a hostPort."""
    ports = []
    for section in item.readers("ports"):
        port = PortConfig(
            name=section.text("name"),
            protocol=section.choice("protocol", PROTOCOLS, PROTOCOL_TCP),
            target=section.integer("containerPort", 1, least=1),
            mode=PUBLISH_MODE_ROUTED,
        )
        if not section.has("containerPort"):
            section.error("containerPort", "is missing", "a port number", "add it")
        if host_port := section.integer("hostPort"):
            port.mode, port.published = PUBLISH_MODE_HOST, host_port
        if not host_port:
            context.ignore(section, {"hostIP": "there is no hostPort"})
        elif section.text("hostIP") not in {"", "0.0.0.0", "::"}:  # noqa: S104
            remedy = "remove it; a host port is open on all addresses of the node"
            section.error("hostIP", "one address is not supported", remedy=remedy)
        ports.append(port)
    return ports
