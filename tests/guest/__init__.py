"""Tests that need a kernel with WireGuard, IPVS and SCTP.

`scripts/test --ci` runs them in `scripts/qemu-guest`. An emulated CPU is slow, so there are few
tests, with small imports and no engine.
"""

from tests.support.conformance.data_plane import (
    a_virtual_address_leads_to_all_tasks,
    who_left_is_asked_no_more_and_who_came_is,
)

SCTP_CHECKS = (who_left_is_asked_no_more_and_who_came_is, a_virtual_address_leads_to_all_tasks)
"""These conformance checks suffice for SCTP, which uses the same kernel rules as TCP."""
