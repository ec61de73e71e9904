"""A node of release 0.1 seals its TLS key at the first start, and its users keep working."""

import shutil

import pytest

from tests.release.checkout import environment_for, release_tree

pytestmark = pytest.mark.timeout(240)

PASSPHRASE = "open sesame"


def test_the_key_of_a_released_node_is_sealed_once_it_is_unlocked(swarm):
    pem, file = swarm.dir(1) / "node.pem", swarm.root / "passphrase"
    file.write_text(PASSPHRASE)
    has_key = {"SWARMPY_PASSPHRASE": str(file)}
    swarm.environment = {**environment_for(release_tree("0.1.0")), **has_key}
    swarm.init(1, "--key-source", "passphrase")
    swarm.stop(1)
    assert b"PRIVATE KEY" in pem.read_bytes()

    swarm.environment = {}
    swarm.start(1)
    swarm.swarmpy(1, "unlock", stdin=PASSPHRASE)
    swarm.until_ready(1, 1, 1)
    assert b"PRIVATE KEY" not in pem.read_bytes()

    def remote(identity, code=0, **more):
        variables = {"SWARMPY_IDENTITY": str(identity), **more}
        host = f"{swarm.address(1)}:2378"
        return swarm.swarmpy(1, "node", "ls", code=code, environment=variables, host=host)

    assert "n1" in remote(pem, **has_key).stdout
    assert "is sealed" in remote(shutil.copy(pem, swarm.root), code=2, **has_key).stderr
    swarm.swarmpy(1, "kubectl", "create", "serviceaccount", "admin")
    binding = ("--clusterrole=cluster-admin", "--serviceaccount=default:admin")
    swarm.swarmpy(1, "kubectl", "create", "clusterrolebinding", "admin", *binding)
    admin = swarm.root / "admin.pem"
    admin.write_text(swarm.swarmpy(1, "kubectl", "create", "token", "admin").stdout)
    assert "n1" in remote(admin).stdout

    here, before = ("--state-dir", str(swarm.dir(1))), pem.read_bytes()
    swarm.swarmpy(1, "rejoin", swarm.address(1), *here, stdin=PASSPHRASE)
    assert pem.read_bytes() != before
    assert b"PRIVATE KEY" not in pem.read_bytes()
    swarm.stop(1)
    swarm.start(1)
    assert "days left" in swarm.swarmpy(1, "doctor", *here, code=None).stdout
    assert "is a manager" in swarm.swarmpy(1, "leave", *here, code=1).stderr
    swarm.swarmpy(1, "backup", str(swarm.root / "backup"), stdin=PASSPHRASE)
    swarm.swarmpy(1, "unlock", stdin=PASSPHRASE)
    swarm.until_ready(1, 1, 1)
