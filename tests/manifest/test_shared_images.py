"""Services that have the same `image` and different builds."""

import pytest

from swarmpy.core.container.images import stack_tasks
from swarmpy.core.model.pod import all_containers
from tests.manifest.test_compose_build import load


def service(name, build, more="", image="app:1"):
    return f"  {name}: {{image: '{image}', build: {build}, {more}}}\n"


def role(name):
    return f"{{context: web, args: {{ROLE: {name}}}}}"


def roles(loaded):
    """Return the argument that each container's image is built with."""
    arguments = {one.image: one.options["build-arg"][0] for one in loaded.builds}
    containers = (one for task in stack_tasks(loaded.spec) for one in all_containers(task))
    return {one.name: arguments[one.image].removeprefix("ROLE=") for one in containers}


def warned(loaded):
    return [name for one in loaded.findings if one.code == "SharedImageTag" for name in one.objects]


@pytest.mark.parametrize("image", ["app:1", "registry.example/app:1", "shop-web"])
def test_each_service_runs_its_own_build_and_the_tag_names_the_last(tmp_path, image):
    text = "services:\n" + service("web", role("web"), "pre_start: [{command: 'true'}]", image)
    text += service("worker", role("worker"), image=image) + f"  plain: {{image: '{image}'}}\n"
    text += service("debug", role("debug"), "profiles: [debug]", image)
    loaded = load(tmp_path, text)

    [hook] = loaded.spec.services[0].task.init_containers
    assert roles(loaded) == {"web": "web", hook.name: "web", "worker": "worker", "plain": "worker"}
    assert [one.service for one in loaded.builds if one.image == image] == ["worker"]
    assert warned(loaded) == ["web"]


def test_jobs_and_other_containers_get_their_own_builds(tmp_path):
    def with_sidecar(name):
        return f"x-swarmpy: {{containers: {{side: {{build: {role(name)}}}}}}}"

    text = "services:\n" + service("web", role("web"), with_sidecar("a"))
    text += service("api", role("api"), with_sidecar("b"))
    text += "jobs:\n" + service("one", role("one"), "triggers: {schedule: ['@daily', '@hourly']}")
    text += service("two", role("two"), "triggers: {manual: true}")
    loaded = load(tmp_path, text)

    expected = {name: name for name in ("web", "api", "one", "two")}
    assert roles(loaded) == expected | {"one-2": "one", "side": "b"}
    assert len({one.task.containers[1].image for one in loaded.spec.services}) == 2
    assert warned(loaded) == ["web", "api", "one"]


@pytest.mark.parametrize(
    ("build", "more", "differs"),
    [
        ("{context: ./web, args: [B=2, A=1], dockerfile: Dockerfile, no_cache: true}", "", False),
        ("{context: web, args: [A=1, B=2], target: test}", "", True),
        ("{context: ., args: [A=1, B=2]}", "", True),
        ("{context: web, args: [A=1, B=2]}", "platform: linux/arm64", True),
    ],
)
def test_builds_of_the_same_content_share_their_tag(tmp_path, build, more, differs):
    first = service("web", "{context: web, args: [A=1, B=2]}")
    loaded = load(tmp_path, "services:\n" + first + service("worker", build, more))
    assert len(loaded.builds) == (2 if differs else 1)
    assert bool(warned(loaded)) == differs
