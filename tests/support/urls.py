"""Reads a URL for tests that poll a server."""

import urllib.error
import urllib.request


def read_url(url, timeout_s=10):
    """Return the body as text, without using a proxy. Raises OSError, also for an error status."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, timeout=timeout_s) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        error.close()  # otherwise Python warns when it collects the error, and fails another test
        raise
