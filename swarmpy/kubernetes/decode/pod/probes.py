"""Decodes the probes and lifecycle hooks of a container."""

from collections.abc import Mapping

from swarmpy.core.validation.errors import DURATION_MAX_S
from swarmpy.core.validation.task import PERIOD_MAX_S
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.pod.scope import read_capped, read_port
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import ExecAction, GrpcAction, Hook, HttpAction, Probe, TcpAction

type Ports = Mapping[str, int]
"""Port name -> port number, within one container."""
SCHEMES = {"HTTP": False, "HTTPS": True}


def read_probes(
    item: Reader, container: ContainerSpec, named_ports: Ports, context: DecodeContext
) -> None:
    """Read the startup, readiness and liveness probes."""
    for key, target in (
        ("startupProbe", container.startup_probe),
        ("readinessProbe", container.readiness_probe),
        ("livenessProbe", container.liveness_probe),
    ):
        section = item.section(key)
        if section is not None:
            target.CopyFrom(_probe(section, named_ports, context))


def read_hooks(
    item: Reader, container: ContainerSpec, named_ports: Ports, context: DecodeContext
) -> None:
    """Read the `lifecycle` hooks."""
    lifecycle = item.section("lifecycle")
    if lifecycle is None:
        return
    for key, target in (("postStart", container.post_start), ("preStop", container.pre_stop)):
        section = lifecycle.section(key)
        if section is not None and list(section.names()) == ["tcpSocket"]:
            context.ignore(section, {"tcpSocket": "Kubernetes does not run such a hook either"})
        elif section is not None:
            target.CopyFrom(_hook(section, named_ports, context))
    context.ignore(lifecycle, {"stopSignal": "the image's stop signal is used"})
    lifecycle.done()


def resolve_port(item: Reader, key: str, named_ports: Ports) -> int:
    """Return a port given as a number or as the name of one of the container's ports."""
    number, name = read_port(item, key)
    if number or name in named_ports:
        return number or named_ports[name]
    expected = "a port number" + (f", or one of {', '.join(named_ports)}" if named_ports else "")
    item.error(key, f"found {name!r}" if name else "is missing", expected)
    return 1


def _probe(section: Reader, named_ports: Ports, context: DecodeContext) -> Probe:
    probe = Probe(
        initial_delay_s=read_capped(section, "initialDelaySeconds", DURATION_MAX_S),
        period_s=read_capped(section, "periodSeconds", PERIOD_MAX_S),
        timeout_s=read_capped(section, "timeoutSeconds", DURATION_MAX_S),
        success_threshold=section.integer("successThreshold"),
        failure_threshold=section.integer("failureThreshold"),
        grace_s=read_capped(section, "terminationGracePeriodSeconds", DURATION_MAX_S),
    )
    match _one_of(section, "exec", "httpGet", "tcpSocket", "grpc"):
        case "exec":
            probe.exec.CopyFrom(_exec(section))
        case "httpGet":
            probe.http_get.CopyFrom(_http(section, named_ports, context))
        case "tcpSocket":
            probe.tcp_socket.CopyFrom(_tcp(section, named_ports, context))
        case "grpc":
            probe.grpc.CopyFrom(_grpc(section, context))
        case _:
            pass  # `_one_of` has reported the error
    section.done()
    return probe


def _hook(section: Reader, named_ports: Ports, context: DecodeContext) -> Hook:
    hook = Hook()
    match _one_of(section, "exec", "httpGet", "sleep"):
        case "exec":
            hook.exec.CopyFrom(_exec(section))
        case "httpGet":
            hook.http_get.CopyFrom(_http(section, named_ports, context))
        case "sleep":
            sleep = section.section("sleep")
            seconds = sleep.integer("seconds") if sleep else 0
            hook.exec.CopyFrom(ExecAction(command=["sleep", str(seconds)]))
        case _:
            pass  # `_one_of` has reported the error
    section.done({"tcpSocket": "it has no effect in Kubernetes either; use exec or httpGet"})
    return hook


def _one_of(section: Reader, *actions: str) -> str:
    given = [key for key in actions if section.has(key)]
    if len(given) != 1:
        message = f"has {' and '.join(given)}" if given else "has no action"
        section.problems.add(section.place, section.path, message, f"one of {', '.join(actions)}")
    return given[0] if given else ""


def _exec(section: Reader) -> ExecAction:
    inner = section.section("exec")
    if inner is None:
        return ExecAction()
    action = ExecAction(command=inner.texts("command"))
    inner.done()
    return action


def _http(section: Reader, named_ports: Ports, context: DecodeContext) -> HttpAction:
    inner = section.section("httpGet")
    if inner is None:
        return HttpAction()
    action = HttpAction(
        port=resolve_port(inner, "port", named_ports),
        path=_request_path(inner.text("path")),
        tls=inner.choice("scheme", SCHEMES, default=False),
        host=inner.text("host"),
    )
    for header in inner.readers("httpHeaders"):
        action.headers[header.text("name")] = header.text("value")
    if inner.text("protocol") != "HTTP1":
        context.ignore(inner, {"protocol": "the request uses HTTP/1.1"})
    inner.done()
    return action


def _request_path(text: str) -> str:
    """The kubelet adds a missing first slash, and escapes spaces."""
    return ("/" if text and not text.startswith("/") else "") + text.replace(" ", "%20")


def _tcp(section: Reader, named_ports: Ports, context: DecodeContext) -> TcpAction:
    inner = section.section("tcpSocket")
    if inner is None:
        return TcpAction()
    action = TcpAction(port=resolve_port(inner, "port", named_ports))
    context.ignore(inner, {"host": "the probe connects to the pod's address"})
    inner.done()
    return action


def _grpc(section: Reader, context: DecodeContext) -> GrpcAction:
    inner = section.section("grpc")
    if inner is None:
        return GrpcAction()
    action = GrpcAction(port=inner.integer("port", 1, least=1), service=inner.text("service"))
    if inner.text("mode") != "Plaintext":
        context.ignore(inner, {"mode": "the probe connects without TLS"})
    inner.done()
    return action
