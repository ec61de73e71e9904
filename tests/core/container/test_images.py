"""Image references, registry logins and digest pinning."""

import pytest

from swarmpy.core.container.images import (
    digests_for,
    pinned_reference,
    pins_after,
    registry_name,
    registry_of,
    repository_of,
)
from swarmpy.core.orchestrator.task_factory import new_task, successor
from swarmpy.core.validation.access import validate_login
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import LoginRegistryRequest
from swarmpy.pb.objects_pb2 import Service, Task
from tests.support.builders import service_spec

D1, D2 = "sha256:" + "1" * 64, "sha256:" + "2" * 64


@pytest.mark.parametrize(
    ("image", "registry", "repository"),
    [
        ("nginx", "docker.io", "nginx"),
        ("nginx:1.27", "docker.io", "nginx"),
        ("team/app:1", "docker.io", "team/app"),
        ("docker.io/library/nginx:1", "docker.io", "docker.io/library/nginx"),
        ("ghcr.io/team/app", "ghcr.io", "ghcr.io/team/app"),
        ("127.0.0.1:5000/app:1", "127.0.0.1:5000", "127.0.0.1:5000/app"),
        ("localhost/app", "localhost", "localhost/app"),
        (f"r.example:5/app:1@{D1}", "r.example:5", "r.example:5/app"),
    ],
)
def test_registry_and_repository(image: str, registry: str, repository: str) -> None:
    assert (registry_of(image), repository_of(image)) == (registry, repository)


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("r.example:5/app:1", f"r.example:5/app@{D1}"),
        ("app", f"app@{D1}"),
        (f"app@{D2}", f"app@{D2}"),
        ("other:1", "other:1"),
    ],
    ids=["a tag", "none", "a digest stays", "not known"],
)
def test_a_pinned_image_is_run_by_its_digest(image: str, expected: str) -> None:
    digests = {"r.example:5/app:1": D1, "app": D1, f"app@{D2}": D1}
    assert pinned_reference(image, digests) == expected


@pytest.mark.parametrize(
    ("typed", "name"),
    [
        ("https://Index.Docker.io/v1/", "docker.io"),
        ("registry-1.docker.io", "docker.io"),
        ("http://r.example:5000/", "r.example:5000"),
    ],
)
def test_registry_names_are_normalized(typed: str, name: str) -> None:
    assert registry_name(typed) == name


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (LoginRegistryRequest(registry="", username="a", password=b"b"), "registry: is ''"),
        (
            LoginRegistryRequest(registry="a b", username="a", password=b"b"),
            r"HOST\[:PORT\]\[/PATH\]",
        ),
        (LoginRegistryRequest(registry="r", password=b"b"), "username: is empty"),
        (LoginRegistryRequest(registry="r", username="a"), "password: is empty"),
        (LoginRegistryRequest(registry="r", username="a", password=b"\xff"), "is not valid text"),
    ],
)
def test_an_invalid_login_is_rejected(request_: LoginRegistryRequest, message: str) -> None:
    with pytest.raises(InvalidInput, match=message):
        validate_login(request_)


def service(image: str = "app:1", **fields: object) -> Service:
    stored = Service(id="s", spec=service_spec("web"), spec_version=3, **fields)  # type: ignore[arg-type]
    stored.spec.task.containers[0].image = image
    return stored


def reporting_task(stored: Service, digest: str, spec_version: int = 3) -> Task:
    task = Task(service_id=stored.id, spec_version=spec_version)
    task.status.image_digests[stored.spec.task.containers[0].image] = digest
    return task


def test_the_first_reported_digest_is_pinned() -> None:
    stored = service()
    pins = pins_after(stored, reporting_task(stored, D1))
    assert pins is not None
    stored.image_pins.CopyFrom(pins)
    assert dict(digests_for(stored)) == {"app:1": D1}
    assert pins_after(stored, reporting_task(stored, D2)) is None
    assert pins_after(stored, reporting_task(stored, D1)) is None


@pytest.mark.parametrize(
    ("stored", "version"),
    [(service(), 2), (service(f"app@{D1}"), 3)],
    ids=["of an older version", "a digest is pinned already"],
)
def test_reports_that_add_no_pin(stored: Service, version: int) -> None:
    assert pins_after(stored, reporting_task(stored, D1, version)) is None


def test_no_resolve_image_disables_pins() -> None:
    stored = service()
    stored.spec.no_resolve_image = True
    assert pins_after(stored, reporting_task(stored, D1)) is None
    stored.image_pins.spec_version = 3
    stored.image_pins.digests["app:1"] = D1
    assert dict(digests_for(stored)) == {}


def test_pins_apply_only_to_their_spec_version() -> None:
    stored = service()
    stored.image_pins.spec_version = 3
    stored.image_pins.digests["app:1"] = D1
    task = new_task(stored, slot=1)
    assert dict(task.image_digests) == {"app:1": D1}
    assert dict(successor(task).image_digests) == {"app:1": D1}
    stored.spec_version = 4
    assert dict(new_task(stored, slot=1).image_digests) == {}
