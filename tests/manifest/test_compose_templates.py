"""Templates in Compose files reach the spec, and invalid ones are reported when it is validated."""

import pytest

from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.manifest.load import load_stack

NAME = "{{.Service.Name}}-{{.Task.Slot}}"


def load(tmp_path, volume):
    path = tmp_path / "compose.yaml"
    path.write_text(
        f"services: {{db: {{image: x, volumes: ['data:/d']}}}}\nvolumes:\n  data: {volume}"
    )
    spec = load_stack([path], name="shop", environment={}).spec
    validate_stack(spec)
    return spec


def test_a_templated_volume_name_becomes_the_mount_source(tmp_path):
    spec = load(tmp_path, f"{{name: '{NAME}', driver: local}}")
    assert spec.services[0].task.containers[0].mounts[0].source == NAME
    assert not spec.volumes


def test_a_templated_volume_name_with_driver_options_is_rejected(tmp_path):
    with pytest.raises(
        InvalidManifest, match="is a template, which is not supported with a driver"
    ):
        load(tmp_path, f"{{name: '{NAME}', driver_opts: {{type: nfs}}}}")


@pytest.mark.parametrize("field", ["labels", "driver_opts"])
def test_templates_in_volume_settings_are_validated(tmp_path, field):
    assert load(tmp_path, f"{{{field}: {{key: '{NAME}'}}}}").volumes
    with pytest.raises((InvalidInput, InvalidManifest), match=r"unknown field \.Task\.Nope"):
        load(tmp_path, f"{{{field}: {{key: '{{{{.Task.Nope}}}}'}}}}")
