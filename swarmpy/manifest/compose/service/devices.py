"""What a service is given of its node's devices, and where its lines go."""

from __future__ import annotations

from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.tree import Fields, Scalar
from swarmpy.pb.specs_pb2 import ContainerSpec, DeviceRequest

ALL = -1


def read_devices(service: Reader) -> list[str]:
    """Return `devices` as "PATH:PATH_INSIDE:rwm", whichever way they are written."""
    found = []
    for path, item in service.items("devices"):
        if isinstance(item, Fields):
            section = Reader(item, path, service.problems)
            parts = [section.text(key) for key in ("source", "target", "permissions")]
            section.done()
            found.append(":".join(filter(None, parts)))
        elif text := as_text(item, path, service.problems):
            found.append(text)
    return found


def read_device_requests(service: Reader) -> list[DeviceRequest]:
    """Return what `gpus` and `deploy.resources.reservations.devices` ask for."""
    requests = [_request(section, ["gpu"]) for section in _gpus(service)]
    if isinstance(service.value("gpus"), Scalar):
        if service.text("gpus") != "all":
            service.fault("gpus", f"found {service.text('gpus')!r}", "all, or a list")
        requests.append(DeviceRequest(count=ALL, capabilities=["gpu"]))
    deploy = service.section("deploy")
    resources = deploy.section("resources") if deploy else None
    reservations = resources.section("reservations") if resources else None
    if reservations:
        for path, item in reservations.items("devices"):
            requests.append(_request(Reader(item, path, service.problems), []))
    return requests


def read_logging(service: Reader, container: ContainerSpec) -> None:
    """Fill in what the `logging` section says."""
    logging = service.section("logging")
    if logging is None:
        return
    container.log_driver = logging.text("driver")
    options = logging.pairs("options")
    container.log_options.update({key: value or "" for key, value in options.items()})
    logging.done()


def _gpus(service: Reader) -> list[Reader]:
    if service.value("gpus") is None or isinstance(service.value("gpus"), Scalar):
        return []
    return [Reader(item, path, service.problems) for path, item in service.items("gpus")]


def _request(section: Reader, capabilities: list[str]) -> DeviceRequest:
    """Return one request: every device of its kind, unless it says how many or which."""
    request = DeviceRequest(
        driver=section.text("driver"),
        device_ids=section.texts("device_ids"),
        capabilities=section.texts("capabilities") or capabilities,
        options=section.filled("options"),
    )
    if section.has("count") and section.text("count") != "all":
        request.count = section.integer("count", 1, least=1)
    elif not request.device_ids:
        request.count = ALL
    if not request.capabilities:
        section.fault("capabilities", "is missing", "a list such as [gpu]")
    section.done()
    return request
