"""The platforms, the sharing and the order of a stack's builds."""

import pytest

from swarmpy.core.container.platforms import platform_name
from swarmpy.core.stack.builds import (
    Builder,
    plan_builds,
    platform_warnings,
    registry_platforms,
    restrict_placement,
)
from swarmpy.errors import CannotBePlaced, ImageMissing
from swarmpy.manifest.load import load_stack
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from tests.core.scheduler.placement_builders import node

AMD, ARM = "linux/amd64", "linux/arm64"
MAC = Builder(ARM, frozenset({ARM, AMD}), "docker")
NO_EMULATOR = Builder(ARM, frozenset({ARM}), "docker")
RUNS = "FROM debian\nRUN make\n"


def nodes_of(text):
    """Each word is an architecture, with "!" if the node is drained. Nodes are labelled n=INDEX."""
    rows = []
    for index, word in enumerate(text.split()):
        rows.append(row := node(str(index), labels={"n": str(index)}))
        row.description.engine = "docker 28"
        row.description.platform.architecture = word.rstrip("!")
        if word.endswith("!"):
            row.spec.availability = AVAILABILITY_DRAIN
    return rows


@pytest.fixture
def load(tmp_path):
    def load(services):
        (tmp_path / "c.yaml").write_text(f"services: {{{services}}}")
        return load_stack([tmp_path / "c.yaml"], name="shop", environment={})

    return load


@pytest.fixture
def plan(load):
    def plan(services, nodes="amd64", builder=MAC, dockerfile=RUNS):
        loaded = load(services)
        texts = dict.fromkeys([*(one.image for one in loaded.builds), "shop-base"], dockerfile)
        return plan_builds(loaded.builds, loaded.spec, nodes_of(nodes), builder, texts)

    return plan


BOTH = f"build: {{platforms: [{ARM}, {AMD}]}}"


def on(number):
    return f"deploy: {{placement: {{constraints: [node.labels.n=={number}]}}}}"


@pytest.mark.parametrize(
    ("service", "nodes", "platforms"),
    [
        ("build: .", "amd64", (AMD,)),
        ("build: ., image: r.example/app", "amd64", (AMD,)),
        ("build: .", "arm64", ()),
        ("build: .", "", ()),
        ("build: .", "amd64 amd64 arm64", ()),
        ("build: .", "amd64 arm64!", (AMD,)),
        ("build: .", "s390x s390x amd64", (AMD,)),
        (f"build: ., {on(0)}", "amd64 arm64", (AMD,)),
        (f"build: ., {on(7)}", "amd64", (AMD,)),
        (f"build: ., platform: {AMD}", "amd64 arm64", (AMD,)),
        ("build: ., platform: linux/arm/v7", "arm", ("linux/arm/v7",)),
        ("build: ., platform: wasi/wasm", "arm64", ()),
        (f"build: ., platform: {ARM}, image: r.example/app", "amd64", (ARM,)),
        (BOTH, "amd64", (AMD,)),
        (BOTH, "amd64 arm64", (ARM,)),
        (f"{BOTH}, platform: {AMD}", "amd64 arm64", (AMD,)),
        (f"{BOTH}, image: r.example/app", "amd64", (ARM, AMD)),
        (f"build: {{platforms: [linux/386, {AMD}]}}", "amd64", (AMD,)),
        ("build: {platforms: [linux/386]}", "amd64", ("linux/386",)),
    ],
)
def test_the_platform_comes_from_the_file_or_else_from_the_nodes(plan, service, nodes, platforms):
    [job] = plan(f"web: {{{service}}}", nodes)
    assert job.platforms == platforms


@pytest.mark.parametrize(
    "service", [f"build: ., platform: {ARM}", f"build: {{platforms: [{ARM}]}}"]
)
def test_an_image_that_no_node_could_run_is_not_built(plan, service):
    with pytest.raises(CannotBePlaced, match=f"is for {ARM}, but the swarm's nodes are {AMD}"):
        plan(f"web: {{{service}}}")


def test_a_builder_without_an_emulator_is_refused_only_if_the_build_needs_one(plan):
    with pytest.raises(ImageMissing, match=f"nodes are {AMD}, but the builder supports") as refused:
        plan("web: {build: .}", builder=NO_EMULATOR)
    assert "--install amd64" in refused.value.remedy
    for service, builder, dockerfile in (
        ("build: .", NO_EMULATOR, "FROM nginx\nCOPY . /www\n"),
        ("build: .", NO_EMULATOR, "FROM --platform=$BUILDPLATFORM golang\nRUN go build\n"),
        (f"build: ., platform: {AMD}", NO_EMULATOR, RUNS),
        ("build: .", Builder(ARM), RUNS),
    ):
        [job] = plan(f"web: {{{service}}}", builder=builder, dockerfile=dockerfile)
        assert job.platforms == (AMD,)


@pytest.mark.parametrize(
    ("architectures", "warnings", "placement"),
    [
        ("amd64 arm64", [f"image r.example/app is for {ARM} and cannot run on host-0"], [ARM]),
        ("amd64 amd64", [], []),
    ],
)
def test_an_image_for_a_registry_stays_off_the_nodes_that_cannot_run_it(
    load, architectures, warnings, placement
):
    loaded, nodes = load("web: {build: ., image: r.example/app}"), nodes_of(architectures)
    jobs = plan_builds(loaded.builds, loaded.spec, nodes, MAC, {"r.example/app": RUNS})
    platforms = registry_platforms(jobs, MAC)
    assert platform_warnings(platforms, loaded.spec, nodes) == warnings
    restrict_placement(platforms, loaded.spec, nodes)
    assert list(map(platform_name, loaded.spec.services[0].task.placement.platforms)) == placement


def summary(jobs):
    return [([one.image for one in job.builds], job.after) for job in jobs]


def test_equal_builds_share_a_job_unless_their_platforms_differ(plan):
    services = (
        "a: {build: .}, b: {build: {context: ., tags: [t]}, image: b}, "
        f"c: {{build: {{target: x}}}}, d: {{build: ., {on(0)}}}"
    )
    assert summary(plan(services, "amd64 arm64")) == [
        (["shop-a", "b"], set()),
        (["shop-c"], set()),
        (["shop-d"], set()),
    ]


APP = "build: {context: app, additional_contexts: {from: 'service:base'}}"


def test_a_base_is_built_first_and_for_the_platform_of_its_user(plan):
    jobs = plan(f"app: {{{APP}}}, base: {{build: base}}")
    assert summary(jobs) == [(["shop-base"], set()), (["shop-app"], {0})]
    assert jobs[1].bases == {"from": "shop-base"}
    base, app, deployed = plan(f"app: {{{APP}, {on(0)}}}, base: {{build: base}}", "amd64 arm64")
    assert (base.platforms, app.platforms, deployed.platforms) == ((AMD,), (AMD,), ())
    assert app.bases == {"from": base.builds[0].image} != {"from": "shop-base"}
    assert len(plan(f"app: {{{APP}}}, base: {{build: base, profiles: [off]}}")) == 2


def test_a_base_needs_the_engines_own_builder(plan):
    with pytest.raises(ImageMissing, match="the driver docker-container"):
        plan(f"app: {{{APP}}}, base: {{build: base}}", builder=Builder(driver="docker-container"))


@pytest.mark.parametrize(
    ("dockerfile", "after"),
    [
        ("FROM team/common:1", {0}),
        ("FROM scratch\nCOPY --from=team/common /a /a", {0}),
        ("FROM ${BASE}", {0}),
        (None, {0}),
        ("FROM python:${VERSION}\nRUN install common-tools", set()),
    ],
)
def test_a_build_that_may_name_an_earlier_image_waits_for_it(plan, dockerfile, after):
    jobs = plan("a: {build: a, image: 'team/common:1'}, b: {build: b}", dockerfile=dockerfile)
    assert jobs[1].after == after


@pytest.mark.parametrize(
    "dockerfile",
    ["FROM common:1", "ARG BASE=common:1\nFROM $BASE", "FROM scratch\nCOPY --from=common:1 /a /a"],
)
def test_a_base_is_built_first_wherever_the_file_has_it(load, dockerfile):
    loaded = load("app: {build: app}, base: {build: base, image: 'common:1'}")
    texts = {"shop-app": dockerfile, "common:1": "FROM debian\nRUN make shop-app"}
    jobs = plan_builds(loaded.builds, loaded.spec, nodes_of("amd64"), MAC, texts)
    assert summary(jobs) == [(["common:1"], set()), (["shop-app"], {0})]
