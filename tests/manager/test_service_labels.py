"""A task's templates can read the labels of its service, including the name of its stack."""

import random

import pytest

from swarmpy.core.container.projected_files import expand_task
from swarmpy.core.container.templates.template import values_of
from swarmpy.core.model.actions import CreateTask
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.validation.stack import validate_stack
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manifest.load import load_stack
from swarmpy.pb.objects_pb2 import NodeDescription, Service, Stack
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from tests.manager.manual_clock import ManualClock

COMPOSE = """
services:
  a:
    image: x
    deploy: {labels: {tier: gold}}
    environment:
      H: '%s'
"""


def first_task(tmp_path, value):
    path = tmp_path / "compose.yaml"
    path.write_text(COMPOSE % value)
    spec = load_stack([path], name="my_shop", environment={}).spec
    validate_stack(spec)
    ids = IdSource(random.Random(1))
    store = Store(ManualClock(), ids)
    service = Service(id="s1", spec=spec.services[0], stack_id="k1")
    tx = Transaction(store.view)
    tx.stacks.create(Stack(id="k1", name=spec.name))
    tx.services.create(service)
    store.apply(1, tx.entry(ids.new_id(), 0))
    tx = Transaction(store.view)
    apply_actions(tx, [CreateTask(new_task(service, slot=1))], ids, 0)
    store.apply(2, tx.entry(ids.new_id(), 0))
    [task] = store.view.tasks
    return task


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ('{{index .Service.Labels "com.docker.stack.namespace"}}_db', "my_shop_db"),
        ("{{.Service.Labels.tier}}", "gold"),
        ('{{or (index .Service.Labels "zone") "none"}}', "none"),
        ("{{.Service.Labels}}", "map[com.docker.stack.namespace:my_shop tier:gold]"),
    ],
)
def test_templates_read_service_labels(tmp_path, template, expected):
    task = first_task(tmp_path, template)
    task = expand_task(task, lambda _kind, _reference: None, values_of(task, NodeDescription()))
    assert task.spec.containers[0].environment["H"] == expected


def test_a_task_that_cannot_use_them_does_not_store_them(tmp_path):
    assert not first_task(tmp_path, "plain").service_labels
