"""The top-level `x-swarmpy.backup` of a Compose file."""

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.manifest.export.stack import dump_compose, export_stack_document
from swarmpy.manifest.load import load_stack
from swarmpy.pb.backups_pb2 import BEFORE_DEPLOY_NEVER

FILE = """
services:
  db:
    image: app
    volumes: [data:/data, cache:/cache, /srv/db:/db]
    x-swarmpy: {data: {/cache: disposable}}
  agent: {image: app, volumes: [spool:/spool], deploy: {mode: global}}
volumes:
  data:
  cache:
  spool:
  own: {x-swarmpy: {backup: {schedule: "@weekly"}}}
  skipped: {x-swarmpy: {backup: false}}
  local: {x-swarmpy: {scope: node}}
  remote: {driver: other}
"""


def load(directory, text):
    (directory / "compose.yaml").write_text(text)
    return load_stack([directory / "compose.yaml"], name="shop", environment={}).spec


def test_volumes_inherit_it_also_after_an_export(tmp_path):
    spec = load(tmp_path, "x-swarmpy: {backup: {paths: [/srv/db/], before_deploy: never}}" + FILE)
    for one in (spec, load(tmp_path, dump_compose(export_stack_document(spec)[0]))):
        schedules = {x.name: x.backup.schedule for x in one.volumes if x.HasField("backup")}
        assert schedules == {"shop_data": "@daily", "shop_own": "@weekly"}
        assert one.backup.paths == ["/srv/db"]
        assert one.backup.before_deploy == BEFORE_DEPLOY_NEVER


@pytest.mark.parametrize(
    ("setting", "error"),
    [
        ("paths: [/srv]", "no service keeps data"),
        ("command: dump", "whole stack"),
        ("before_deploy: often", "always"),
        ("x: 1", "x"),
    ],
)
def test_an_invalid_setting_is_refused(tmp_path, setting, error):
    with pytest.raises(InvalidInput, match=f"backup.*{error}"):
        load(tmp_path, f"x-swarmpy: {{backup: {{{setting}}}}}" + FILE)
