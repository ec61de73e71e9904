"""A bundle copies only listed text fields, survives failing steps and replaces no file."""

import json
import threading

from swarmpy.cli.diagnose.bundle import API_FIELDS, allowed, log_entries, run_steps
from tests.cli.local.test_nodes import invoke


def test_the_log_keeps_codes_and_frames_but_no_messages():
    failure = {"exc_type": "KeyError", "exc_value": "hunter2", "frames": [{"lineno": 71}]}
    event = {"event": "failed", "reason": "hunter2", "new": ["hunter2"], "exception": [failure]}
    frame = '  File "node.py", line 3 in run'
    lines = [json.dumps(event), frame, "ValueError: hunter2", "hunter2", '{"event": "hunter2']
    first, *others = log_entries(lines)
    assert others == [frame, "ValueError"]
    assert "hunter2" not in str(first)
    assert all(word in str(first) for word in ("failed", "KeyError", "71"))


def test_labels_are_omitted_whatever_their_names():
    row = {"labels": {"name": "hunter2"}, "docker_host": "tcp://a:hunter2@b", "message": "hunter2"}
    assert "hunter2" not in str(allowed(row, API_FIELDS))


def test_a_step_may_fail_or_hang():
    results = run_steps({"good": list, "bad": lambda: int("hunter2")})
    assert results == {"good": [], "bad": {"unavailable": "ValueError"}}
    release = threading.Event()
    assert run_steps({"hung": release.wait}, 0) == {"hung": {"unavailable": "TimeoutError"}}
    release.set()


def test_an_existing_file_is_kept(tmp_path):
    (path := tmp_path / "report.json").write_text("mine")
    result = invoke("doctor", "--bundle", str(path), "--state-dir", str(tmp_path))
    assert (result.exit_code, path.read_text()) == (2, "mine")
    assert "File exists" in result.stderr
