from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from typing import Any

from swarmpy.errors import Unavailable
from swarmpy.kubernetes.apiserver.reading import CACHED_OBJECTS_MAX, Listing, ListingCache
from swarmpy.kubernetes.apiserver.request import parse_resource_path
from swarmpy.kubernetes.apiserver.watching import Watch

PODS = parse_resource_path("/api/v1/namespaces/shop/pods")


def _pod(name: str, phase: str = "Running", namespace: str = "shop") -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace, "uid": name, "labels": {"app": name[0]}}
    return {"metadata": metadata | {"resourceVersion": "1"}, "status": {"phase": phase}}


def _listing(index: int, *pods: dict[str, Any]) -> Listing:
    return Listing(index, {pod["metadata"]["uid"]: pod for pod in pods})


async def _events(
    *listings: Listing,
    since: Mapping[str, Any] | None,
    labels: str = "",
    send_initial_events: bool = False,
    error: Exception | None = None,
) -> list[tuple[str, str]]:
    async def source() -> AsyncGenerator[Listing, None]:
        for listing in listings:
            yield listing
        if error:
            raise error

    watch = Watch(
        PODS, PODS.selection(labels), since, send_initial_events=send_initial_events, timeout_s=5
    )
    return [
        (event.type, event.object.get("metadata", {}).get("name", event.object.get("reason", "")))
        async for event in watch.events(source())
    ]


async def test_a_watch_reports_deleted_added_and_modified_objects() -> None:
    before = _listing(1, _pod("a"), _pod("b"), _pod("x", namespace="other"))
    after = _listing(2, _pod("b", "Failed"), _pod("c"))
    events = await _events(before, after, since=before.by_uid)
    assert events == [("DELETED", "a"), ("ADDED", "c"), ("MODIFIED", "b")]


async def test_only_selected_objects_are_reported() -> None:
    events = await _events(_listing(1, _pod("a"), _pod("b")), since={}, labels="app=b")
    assert events == [("ADDED", "b")]


async def test_a_bookmark_follows_the_initial_events() -> None:
    first, second = _listing(1, _pod("a")), _listing(2, _pod("a"), _pod("b"))
    events = await _events(first, second, since={}, send_initial_events=True)
    assert events == [("ADDED", "a"), ("BOOKMARK", ""), ("ADDED", "b")]


async def test_an_expired_resource_version_is_an_error_event() -> None:
    assert await _events(_listing(9), since=None) == [("ERROR", "Expired")]


async def test_a_failure_ends_the_watch_with_an_error_event() -> None:
    events = await _events(_listing(1), since={}, error=Unavailable("gone"))
    assert events == [("ERROR", "ServiceUnavailable")]


def test_the_oldest_listings_are_evicted_first() -> None:
    cache = ListingCache()
    half: dict[str, Any] = {str(number): {} for number in range(CACHED_OBJECTS_MAX // 2)}
    for index in (1, 2, 3):
        cache.add(PODS, Listing(index, half))
    assert cache.find(PODS, 1) is None
    assert cache.find(PODS, 3) is not None
