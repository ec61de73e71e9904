"""Host names with non-ASCII letters get the form that browsers send."""

import subprocess
import sys

import pytest

from swarmpy.core.routes.hosts.idna_names import ascii_host
from swarmpy.errors import InvalidInput


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("Shop.example", "Shop.example"),
        ("bücher.test", "xn--bcher-kva.test"),
        ("BÜCHER.Test", "xn--bcher-kva.test"),
        ("bu\u0308cher.test", "xn--bcher-kva.test"),
        ("straße.test", "xn--strae-oqa.test"),
        ("*.bücher.test", "*.xn--bcher-kva.test"),
        ("my_app.bücher.test", "my_app.xn--bcher-kva.test"),
        ("例え。テスト", "xn--r8jz45g.xn--zckzah"),
        ("مثال.test", "xn--mgbh0fb.test"),
        ("☃.test", "xn--n3h.test"),
        ("sh\u00adop.test", "shop.test"),
    ],
)
def test_a_host_is_converted(host: str, expected: str) -> None:
    assert ascii_host(host) == expected


@pytest.mark.parametrize(
    ("host", "cause"),
    [
        ("b\ufffdcher.test", "U+FFFD"),
        ("b\udcfccher.test", "U+DCFC"),
        ("https://bücher.test", "contains ':'"),
        ("bücher\u00a0shop.test", "contains ' '"),
        ("a\u200db.test", "U+200D"),
        ("\u0308a.test", "combining character"),
        ("a\u0645.test", "direction"),
        ("\u00ad", "only invisible"),
        ("ü" * 60 + ".test", "longer than 63"),
    ],
)
def test_the_error_names_the_cause(host: str, cause: str) -> None:
    with pytest.raises(InvalidInput, match="international host name") as error:
        ascii_host(host)
    assert cause in error.value.message


def test_an_ascii_host_does_not_load_the_tables() -> None:
    code = (
        "import sys; from swarmpy.core.routes.hosts.idna_names import ascii_host; "
        "ascii_host('shop.example'); assert 'idna' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", code], check=True)
