"""Dashboard tickets of every format are accepted; altered ones are not."""

from pathlib import Path

import pytest

from swarmpy.errors import PermissionDenied
from swarmpy.security.dashboard_tickets import Ticket, signing_key, verify_ticket

KEY = signing_key(b"golden CA key", "epoch")
NOW_S = 1_800_000_000
GOLDEN = (Path(__file__).parent / "golden/dashboard-ticket-1.txt").read_text().strip()
"""Never regenerate it: browsers keep their cookies across an upgrade."""


def test_a_ticket_of_format_1_is_accepted_until_it_expires():
    expected = Ticket("session", "t1", "a1/0f/ca/1800000100/", NOW_S + 100)
    assert verify_ticket(GOLDEN, KEY, NOW_S) == expected
    with pytest.raises(PermissionDenied, match="expired"):
        verify_ticket(GOLDEN, KEY, NOW_S + 100)


def test_another_key_or_any_change_invalidates_a_ticket():
    changed = [GOLDEN[:at] + "~" + GOLDEN[at + 1 :] for at in range(len(GOLDEN))]
    for text in (*changed, "", "..", GOLDEN + "A", GOLDEN + "é"):
        with pytest.raises(PermissionDenied, match="not valid"):
            verify_ticket(text, KEY, NOW_S)
    for key in (signing_key(b"other CA key", "epoch"), signing_key(b"golden CA key", "next")):
        with pytest.raises(PermissionDenied, match="not valid"):
            verify_ticket(GOLDEN, key, NOW_S)
