"""The stored tags of a swarm's state and pushed images."""

import json
from pathlib import Path

from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.recovery import state_snapshots as states
from swarmpy.pb.backups_pb2 import Repository

GOLDEN = json.loads((Path(__file__).parent / "golden/state-tags-1.json").read_text())
KEY = b"k" * 32


def test_a_state_of_format_1_is_found_by_its_key_and_keeps_its_image():
    state, image = Snapshot("a", 1000, GOLDEN["state"]), Snapshot("b", 1000, GOLDEN["image"])
    assert states.STATE_SELECTOR.items() <= state.tags.items()
    assert states.choose_state([state], KEY) == state
    assert states.expired_state_ids([state, image], []) == []
    assert states.expired_state_ids([image], []) == ["b"]


def test_new_snapshots_have_format_1():
    repository = Repository(owner_id="o1", recovery_key=KEY)
    written = {
        "files": [states.STATE_FILE, states.IMAGE_FILE],
        "state": states.state_tags("s1", repository, ["shop/a", "shop/b"]),
        "image": states.image_tags("s1", repository, "shop/a"),
    }
    assert written == GOLDEN
