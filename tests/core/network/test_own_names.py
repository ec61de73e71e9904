"""The names that a Compose file declares are its own."""

from swarmpy.core.network.own_names import stack_dns_names
from swarmpy.manifest.load import load_stack_text

FILE = """
services:
  web: {image: i, container_name: Site, networks: {default: {aliases: [www]}}}
  db: {image: i, hostname: pg, profiles: [db]}
"""


def test_every_way_to_name_a_service_counts_also_in_an_inactive_profile():
    spec = load_stack_text(FILE, name="shop", deployed={}).spec
    assert stack_dns_names(spec) == {"web", "site", "www"}
    assert spec.inactive_names == ["db", "pg"]
