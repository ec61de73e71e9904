"""The spellings of a repository's URL."""

import pytest

from swarmpy.core.stack.origin import repository_name, without_credentials


@pytest.mark.parametrize(
    "url",
    [
        "https://git.example/team/shop",
        "https://Git.Example:443/Team/shop.git/",
        "https://token@git.example/team/shop.git",
        "https://ann:to/k@en#token@git.example/team/shop.git",
        "https://git.example/team/shop.git?key=token",
        "ssh://git@git.example:2222/team/shop.git",
        "token@git.example:team/shop.git",
        "git.example:/team/shop",
    ],
)
def test_every_spelling_has_one_name_and_no_credentials(url):
    assert repository_name(url) == ("git.example", "team/shop")
    assert "token" not in without_credentials(url)


@pytest.mark.parametrize(
    ("url", "name"),
    [
        ("file:///srv/a@b/shop.git", ("", "/srv/a@b/shop")),
        ("/srv/a@b/shop/.git", ("", "/srv/a@b/shop")),
        ("https://git.example/@team/shop.git", ("git.example", "@team/shop")),
        ("https://ann:token@git.example:8443/a@b/shop@2", ("git.example", "a@b/shop@2")),
        ("https://ann@example.com:token@git.example/a@b/shop", ("git.example", "a@b/shop")),
        ("https://git.example/shop?user=ann@example.com", ("git.example", "shop")),
        ("ssh://git@[::1]/a@b/shop", ("[::1]", "a@b/shop")),
        ("git@git.example:a@b/shop.git", ("git.example", "a@b/shop")),
        ("C:/code/shop", ("", "c:/code/shop")),
        ("ssh://[::1]:22/shop", ("[::1]", "shop")),
    ],
)
def test_directories_and_addresses(url, name):
    assert repository_name(url) == name
