"""Ports are printed as they are written."""

import pytest

from swarmpy.cli.flags.ports import format_ports, ports


def printed(*texts):
    return format_ports(port for text in texts for port in ports(text))


@pytest.mark.parametrize(
    "texts",
    [
        ["8000-8100:9000-9100"],
        ["8000-8001:8000-8001", "8002-8003:8002-8003/udp", "8004:8004/udp@host"],
        ["[fd00::1]:1-2:1-2", "10.0.0.1:3:3"],
        ["80-82@routed"],
        ["8080:80", "8082:81", "8083:90"],
    ],
)
def test_a_range_is_printed_as_a_range(texts):
    assert printed(*texts) == ", ".join(texts)


def test_ports_with_one_target_form_a_range():
    assert printed("1:80", "2:80", "3:82", "4:83", "5:83") == "1-2:80, 3-4:82-83, 5:83"


def test_a_loopback_port_has_a_default_address():
    assert format_ports((), ports("1-2:3-4@loopback")) == "127.0.0.1:1-2:3-4@loopback"
