"""The cache of image offers is bounded, and its loss or damage is harmless."""

import os

import pytest

from swarmpy.client.push import offer_cache
from swarmpy.pb.images_pb2 import ImageOffer

OFFER = ImageOffer(config=b"{}", layer_sizes=[1, 2])


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return tmp_path / offer_cache.DIRECTORY


def test_an_offer_is_found_by_its_key_and_is_private(directory):
    offer_cache.store("a", OFFER)
    assert (offer_cache.load("a"), offer_cache.load("b")) == (OFFER, None)
    assert directory.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    "damage", [lambda _: b"", lambda data: data[:-1], lambda data: data.replace(b"{}", b"[]")]
)
def test_a_damaged_file_is_ignored(directory, damage):
    offer_cache.store("a", OFFER)
    [path] = directory.iterdir()
    path.write_bytes(damage(path.read_bytes()))
    assert offer_cache.load("a") is None


def test_a_directory_that_cannot_be_created_is_ignored(directory):
    directory.parent.touch()
    offer_cache.store("a", OFFER)
    assert offer_cache.load("a") is None


def test_the_least_recently_used_offer_is_removed(directory, monkeypatch):
    monkeypatch.setattr(offer_cache, "ENTRIES_MAX", 2)
    for key in "ab":
        offer_cache.store(key, OFFER)
    for path in directory.iterdir():
        os.utime(path, (0, 0))
    offer_cache.load("a")
    offer_cache.store("c", OFFER)
    assert [key for key in "abc" if offer_cache.load(key)] == ["a", "c"]
