"""Lists and watches against a simulated swarm, with shared histories and as `kubectl proxy`."""

import asyncio
import json
import random
from contextlib import asynccontextmanager

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.kubernetes.apiserver.reading import feeds, history, watching
from swarmpy.kubernetes.apiserver.reading.feeds import Feeds
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.store import recent
from tests.kubernetes.apiserver.simulated import APPS, CORE, MERGE_PATCH, SimulatedApi, manifests
from tests.support import builders
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import PEOPLE, Swarm

MAPS = f"{CORE}/configmaps"
RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop"
both_servers = pytest.mark.parametrize("shared", [True, False], ids=["manager", "proxy"])


class Servers:
    """Creates API servers. With `shared`, those of one manager share their histories."""

    def __init__(self, swarm, shared):
        self.swarm = swarm
        self.feeds = {}
        self.opened = []
        self._shared = shared

    def api(self, manager="m1", account_id=""):
        if manager not in self.feeds:
            self.opened.append(SimulatedApi(self.swarm, manager=manager))
            self.feeds[manager] = Feeds(self.opened[-1].client if self._shared else None)
        self.opened.append(SimulatedApi(self.swarm, account_id, self.feeds[manager], manager))
        return self.opened[-1]

    async def account(self, name, *rules, namespace="shop"):
        """Return the API of a new account that has these rules in a namespace."""
        metadata = {"name": name, "namespace": namespace}
        rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": metadata}
        binding = {
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
            "subjects": [{"kind": "ServiceAccount", **metadata}],
        }
        admin = self.api()
        await apply(
            admin,
            {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata},
            rbac | {"kind": "Role", "rules": list(rules)},
            rbac | {"kind": "RoleBinding", **binding},
            namespace=namespace,
        )
        accounts = admin.store.view.accounts
        return self.api(account_id=accounts.resolve(f"{namespace}_{name}").id)


def simulate(scenario, *, shared=True, managers=1, seed=1):
    async def main(_rng):
        async with Swarm(seed, managers=managers, workers=1) as swarm:
            servers = Servers(swarm, shared)
            try:
                await scenario(servers)
            finally:
                for one in servers.feeds.values():
                    await one.close()
                for api in servers.opened:
                    await api.client.close()

    run(main, seed)


def rule(verbs, resource, **more):
    return {"apiGroups": ["*"], "resources": [resource], "verbs": verbs.split(), **more}


def config_map(name, value="0", **labels):
    metadata = {"name": name, "labels": labels}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"n": value}}


async def apply(api, *objects, namespace="shop"):
    """Write the objects in one commit."""
    await api.apply_text("\n---\n".join(map(json.dumps, objects)), namespace=namespace)


async def get(api, url):
    reply = await api("GET", url)
    assert reply.code == 200, reply.body
    return reply.body


def version(obj):
    return obj["metadata"]["resourceVersion"]


def since(url, obj, timeout_s=1):
    separator = "&" if "?" in url else "?"
    return f"{url}{separator}resourceVersion={version(obj)}&timeoutSeconds={timeout_s}"


def summary(events):
    return [
        (event["type"], event["object"]["metadata"].get("name") or event["object"].get("code"))
        for event in events
    ]


def by_name(objects):
    return {(obj["metadata"]["namespace"], obj["metadata"]["name"]): obj for obj in objects}


def replayed(listed, events):
    """Apply events to a list as an informer does, and fail on any event that does not fit."""
    objects, last = by_name(listed["items"]), int(version(listed))
    for event in events:
        assert event["type"] != "ERROR", event
        [(key, obj)] = by_name([event["object"]]).items()
        assert int(version(obj)) > last
        last = int(version(obj))
        assert (key in objects) == (event["type"] != "ADDED"), event
        objects[key] = obj
        if event["type"] == "DELETED":
            del objects[key]
    return objects


@asynccontextmanager
async def watched(api, url):
    """Yield the list of events, which grows while the watch is open."""
    events = []
    async with TaskGroup() as group:
        task = group.create_task(api.watch(url, events))
        await asyncio.sleep(1)
        yield events
        await asyncio.sleep(1)
        task.cancel()


async def random_write(api, rng):
    names, color = rng.sample("abcde", rng.randint(1, 3)), rng.choice(["red", "blue"])
    match rng.randrange(6):
        case 0 | 1:
            await apply(api, *(config_map(n, str(rng.random()), color=color) for n in names))
        case 2:
            await api("DELETE", f"{MAPS}/{names[0]}")
        case 3:
            deployment = manifests(names[0])["Deployment"]
            deployment["spec"]["replicas"] = rng.randint(0, 3)
            await apply(api, deployment)
        case 4:
            await api("DELETE", f"{APPS}/deployments/{names[0]}")
        case 5:
            api.swarm.kill_task(rng.choice(sorted(api.swarm.hosts)))
            await asyncio.sleep(rng.uniform(0, 5))


@pytest.mark.long
@pytest.mark.parametrize(
    ("seed", "shared"),
    [(1, True), *(pytest.param(n, bool(n % 2), marks=pytest.mark.long) for n in range(2, 12))],
)
def test_replaying_the_events_onto_a_list_gives_every_later_list(seed, shared):
    urls = [
        MAPS,
        f"{MAPS}?labelSelector=color=red",
        "/api/v1/pods",
        f"{CORE}/pods?fieldSelector=status.phase=Running",
        f"{APPS}/deployments",
        "/apis/apps/v1/replicasets",
    ]

    async def scenario(servers):
        rng, api = random.Random(seed), servers.api()
        lists = {url: [] for url in urls}
        for _ in range(20):
            for url in urls:
                lists[url].append(await get(api, url))
            await random_write(api, rng)
        await apply(api, config_map("last", color="red"), manifests("last")["Deployment"])
        await asyncio.sleep(20)
        for url, earlier in lists.items():
            final, first = await get(api, url), earlier[0]
            events = await api.watch(since(url, first))
            assert events, url
            for later in (*earlier, final):
                before = [e for e in events if int(version(e["object"])) <= int(version(later))]
                assert replayed(first, before) == by_name(later["items"])
                exact = f"{since(url, later)}&resourceVersionMatch=Exact"
                assert await get(api, exact) == later
            # The other manager has served nothing yet.
            for server in (api, servers.api("m2")):
                for position in rng.sample(range(len(events)), min(3, len(events))):
                    rest = await server.watch(since(url, events[position]["object"]))
                    assert rest == events[position + 1 :]

    simulate(scenario, shared=shared, managers=3, seed=seed)


@both_servers
def test_a_watch_starts_from_a_create_or_a_get_that_preceded_all_watches(shared):
    async def scenario(servers):
        api = servers.api()
        created = (await api("POST", MAPS, config_map("a"))).body
        for value in "123":
            await api("PATCH", f"{MAPS}/a", {"data": {"n": value}}, MERGE_PATCH)
        read = await get(api, f"{MAPS}/a")
        await api("POST", MAPS, config_map("brief"))
        await api("DELETE", f"{MAPS}/brief")
        brief = [("ADDED", "brief"), ("DELETED", "brief")]
        events = await api.watch(since(MAPS, created))
        assert summary(events) == [("MODIFIED", "a")] * 3 + brief
        assert [event["object"]["data"]["n"] for event in events[:3]] == ["1", "2", "3"]
        assert summary(await api.watch(since(MAPS, read))) == brief

    simulate(scenario, shared=shared)


@both_servers
def test_a_watch_resumes_in_the_middle_of_a_commit(shared):
    async def scenario(servers):
        api = servers.api()
        listed = await get(api, MAPS)
        await apply(api, *map(config_map, "abc"))
        events = await api.watch(since(MAPS, listed))
        assert len({int(version(event["object"])) // 1_000_000 for event in events}) == 1
        for position, event in enumerate(events):
            assert await api.watch(since(MAPS, event["object"])) == events[position + 1 :]
        last = events[-1]["object"]
        assert await get(api, f"{MAPS}/c") == last
        assert version((await api("PATCH", f"{MAPS}/c", {}, MERGE_PATCH)).body) == version(last)
        assert (await api("PUT", f"{MAPS}/c", last | {"data": {"n": "1"}})).code == 200
        assert (await api("PUT", f"{MAPS}/c", last)).code == 409

    simulate(scenario, shared=shared)


@pytest.mark.parametrize("fault", ["crash", "restart of all"])
def test_a_watch_continues_or_expires_when_the_leader_changes(fault):
    async def scenario(servers):
        swarm = servers.swarm
        leader = swarm.leader().name
        api = servers.api(next(name for name in ("m1", "m2") if name != leader))
        listed = await get(api, MAPS)
        async with watched(api, since(MAPS, listed, 600)) as events:
            await api("POST", MAPS, config_map("before"))
            stopped = [leader] if fault == "crash" else ["m1", "m2", "m3"]
            for name in stopped:
                await swarm.crash(name)
            for name in stopped if fault != "crash" else ():
                swarm.restart(name)
            await asyncio.sleep(10)
            assert (await api("POST", MAPS, config_map("after"))).code == 201
            relisted = await get(api, MAPS)
        assert sorted(name for _, name in by_name(relisted["items"])) == ["after", "before"]
        for seen in (events, await api.watch(since(MAPS, listed))):
            if seen[-1]["type"] == "ERROR":
                assert seen[-1]["object"]["code"] in {410, 503}
            else:
                assert replayed(listed, seen) == by_name(relisted["items"])
        await api("POST", MAPS, config_map("later"))
        assert summary(await api.watch(since(MAPS, relisted))) == [("ADDED", "later")]

    simulate(scenario, managers=3)


@both_servers
def test_pages_come_from_one_snapshot(shared, monkeypatch):
    monkeypatch.setattr(history, "EVENTS_MAX", 5)
    monkeypatch.setattr(history, "SNAPSHOTS_MAX", 1)

    async def scenario(servers):
        api = servers.api()
        await apply(api, *map(config_map, "bdf"))
        whole, first = await get(api, MAPS), await get(api, f"{MAPS}?limit=2")
        assert first["metadata"]["remainingItemCount"] == 1
        await apply(api, config_map("e"), config_map("f", "changed"))
        await get(api, MAPS)
        following = f"{MAPS}?limit=2&continue={first['metadata']['continue']}"
        second = await get(api, following)
        assert first["items"] + second["items"] == whole["items"]
        assert second["metadata"] == {"resourceVersion": version(first)}
        for value in "123456":
            await apply(api, config_map("b", value))
        await get(api, MAPS)
        expired = await api("GET", following)
        assert (expired.code, expired.body["reason"]) == (410, "Expired")
        rest = await get(api, f"{MAPS}?continue={expired.body['metadata']['continue']}")
        assert [name for _, name in by_name(rest["items"])] == ["e", "f"]

    simulate(scenario, shared=shared)


@both_servers
def test_a_streaming_list_marks_the_end_of_the_existing_objects(shared):
    async def scenario(servers):
        api = servers.api()
        first = (await api("POST", MAPS, config_map("a"))).body
        await apply(api, config_map("b"))
        url = since(f"{MAPS}?sendInitialEvents=true&resourceVersionMatch=NotOlderThan", first, 9)
        async with watched(api, url) as events:
            await apply(api, config_map("c"))
        assert summary(events) == [
            ("ADDED", "a"),
            ("ADDED", "b"),
            ("BOOKMARK", None),
            ("ADDED", "c"),
        ]
        end = events[2]["object"]
        assert end["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
        assert await api.watch(since(MAPS, end)) == events[3:]

    simulate(scenario, shared=shared)


def test_bookmarks_let_a_quiet_watch_resume_after_its_history_was_dropped(monkeypatch):
    monkeypatch.setattr(history, "EVENTS_MAX", 2)

    async def scenario(servers):
        api, url = servers.api(), f"{MAPS}?labelSelector=color=red&allowWatchBookmarks=true"
        listed = await get(api, url)
        async with watched(api, since(url, listed, 70)) as events:
            for name in "abcd":
                await apply(api, config_map(name))
            await asyncio.sleep(70)
        assert summary(events) == [("BOOKMARK", None)] * 2
        await apply(api, config_map("e", color="red"))
        assert summary(await api.watch(since(url, events[-1]["object"]))) == [("ADDED", "e")]
        assert summary(await api.watch(since(url, listed))) == [("ERROR", 410)]
        future = {"metadata": {"resourceVersion": str(10**15)}}
        assert summary(await api.watch(since(url, future))) == [("ERROR", 410)]

    simulate(scenario)


@pytest.mark.parametrize("stall_s", [10, 2 * watching.SEND_TIMEOUT_S])
def test_a_slow_watcher_is_dropped_and_delays_no_other(stall_s, monkeypatch):
    monkeypatch.setattr(history, "EVENTS_MAX", 2)

    async def scenario(servers):
        api, received = servers.api(), []

        async def send_slowly(message):
            if message.get("body"):
                await asyncio.sleep(stall_s)
                received.extend(map(json.loads, message["body"].splitlines()))

        url = since(MAPS, await get(api, MAPS), 3600)
        async with asyncio.timeout(300), watched(api, url) as events, TaskGroup() as group:
            group.create_task(api.request("GET", f"{url}&watch=1", send_slowly, None, {}))
            for name in "abcde":
                await asyncio.sleep(1)
                await apply(api, config_map(name))
        assert summary(events) == [("ADDED", name) for name in "abcde"]
        assert summary(received) == ([("ADDED", "a"), ("ERROR", 410)] if stall_s == 10 else [])

    simulate(scenario)


def test_a_list_includes_earlier_writes_while_its_history_lags():
    async def scenario(servers):
        api = servers.api()
        servers.feeds["m1"] = Feeds(servers.api("m2").client)
        lagging = servers.api()
        listed = await get(lagging, MAPS)
        servers.swarm.partition(PEOPLE, "m2")
        await apply(api, config_map("a"), config_map("b"))
        assert len((await get(lagging, f"{MAPS}?limit=1"))["items"]) == 2
        await get(lagging, f"{MAPS}/a")
        servers.swarm.heal()
        assert summary(await api.watch(since(MAPS, listed))) == [("ADDED", "a"), ("ADDED", "b")]

    simulate(scenario, managers=3)


def test_histories_start_with_the_first_request_and_are_released_when_idle():
    async def scenario(servers):
        api = servers.api()
        observers = len(api.store.observers)
        await api.client.create_service(builders.service_spec("web"))
        assert (len(servers.feeds["m1"]), len(api.store.observers)) == (0, observers)
        await apply(api, config_map("a"))
        read = await get(api, f"{MAPS}/a")
        await get(servers.api(), "/api/v1/configmaps")
        assert (len(servers.feeds["m1"]), len(api.store.observers)) == (1, observers + 1)
        await asyncio.sleep(feeds.IDLE_S + feeds.IDLE_CHECK_S + recent.IDLE_S + 1)
        assert (len(servers.feeds["m1"]), len(api.store.observers)) == (0, observers)
        await api("PATCH", f"{MAPS}/a", {"data": {"n": "1"}}, MERGE_PATCH)
        assert summary(await api.watch(since(MAPS, read))) == [("ERROR", 410)]
        by_name_only = since(f"{MAPS}?fieldSelector=metadata.name=a", read)
        assert summary(await api.watch(by_name_only)) == [("MODIFIED", "a")]

    simulate(scenario)


def test_the_history_of_an_empty_namespace_is_released_early():
    async def scenario(servers):
        api, running = servers.api(), servers.feeds["m1"]
        metadata, spec = {"name": "web"}, {"selector": {"app": "web"}, "ports": [{"port": 80}]}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        await apply(api, service)
        await get(api, f"{CORE}/services")
        empty = await get(api, "/api/v1/namespaces/other/services")
        assert len(running) == 2
        await asyncio.sleep(2 * feeds.IDLE_CHECK_S + 1)
        assert len(running) == 1
        await apply(api, service, namespace="other")
        events = await api.watch(since("/api/v1/namespaces/other/services", empty))
        assert summary(events)[0] == ("ADDED", "web")

    simulate(scenario)


def test_older_events_are_kept_as_json_and_served_unchanged():
    async def scenario(servers):
        api = servers.api()
        await apply(api, config_map("a", tier="web"))
        listed = await get(api, MAPS)
        await api("POST", MAPS, config_map("b", tier="web"))
        await api("PATCH", f"{MAPS}/a", {"metadata": {"labels": {"tier": "db"}}}, MERGE_PATCH)
        await api("DELETE", f"{MAPS}/b")
        url = since(f"{MAPS}?labelSelector=tier=web", listed)
        fresh = await api.watch(url)
        assert summary(fresh) == [("ADDED", "b"), ("DELETED", "a"), ("DELETED", "b")]
        await asyncio.sleep(history.DECODED_S + feeds.IDLE_CHECK_S)
        [(feed, _)] = servers.feeds["m1"]._running.values()
        kept = feed.history.events_after(int(version(listed)))
        assert {type(one) for event in kept for one in event.pair} == {bytes, type(None)}
        assert await api.watch(url) == fresh
        feed.history._snapshots.clear()
        exact = f"{MAPS}?resourceVersionMatch=Exact&resourceVersion={version(listed)}"
        assert await get(api, exact) == listed

    simulate(scenario)


def test_a_history_that_starts_late_expires_what_the_leader_has_dropped(monkeypatch):
    monkeypatch.setattr(recent, "CHANGES_MAX", 10)

    async def scenario(servers):
        api = servers.api()
        written = [(await api("POST", MAPS, config_map(f"m{n}"))).body for n in range(12)]
        assert summary(await api.watch(since(MAPS, written[0]))) == [("ERROR", 410)]
        assert summary(await api.watch(since(MAPS, written[-2]))) == [("ADDED", "m11")]

    simulate(scenario)


@both_servers
def test_a_caller_reads_only_what_it_may_and_a_revocation_ends_its_watch(shared):
    def secret(name):
        metadata = {"name": name}
        return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"k": "dg=="}}

    async def scenario(servers):
        admin, url = servers.api(), f"{CORE}/secrets"
        await apply(admin, secret("a"), secret("b"))
        await apply(admin, secret("a"), namespace="other")
        assert len((await get(admin, "/api/v1/secrets"))["items"]) == 3
        named = await servers.account("named", rule("get list", "secrets", resourceNames=["a"]))
        assert (await get(named, f"{url}/a"))["data"] == {"k": "dg=="}
        for denied in (f"{url}/b", url, f"{url}?watch=1", "/api/v1/namespaces/other/secrets/a"):
            assert (await named("GET", denied)).code == 403
        as_named = {"impersonate-user": "system:serviceaccount:shop:named"}
        assert (await admin("GET", url, headers=as_named)).code == 403
        reader = await servers.account("reader", rule("watch", "secrets"))
        assert (await reader("GET", "/api/v1/secrets?watch=1")).code == 403
        async with watched(reader, f"{url}?timeoutSeconds=60") as events:
            await apply(admin, secret("c"), namespace="other")
            await apply(admin, secret("c"))
            await asyncio.sleep(1)
            await admin("DELETE", f"{RBAC}/rolebindings/reader")
            await apply(admin, secret("d"))
        assert summary(events) == [*(("ADDED", name) for name in "abc"), ("ERROR", 403)]
        assert events[2]["object"]["data"] == {"k": "dg=="}

    simulate(scenario, shared=shared)


@pytest.mark.long
def test_a_shared_history_shows_an_account_the_objects_that_its_own_would():
    async def scenario(servers):
        admin = servers.api()
        await admin.populate()
        await admin.client.create_service(builders.service_spec("loose"))
        await asyncio.sleep(10)
        for namespace in ("shop", "default"):
            shared = await servers.account("all", rule("list", "*"), namespace=namespace)
            account = admin.store.view.accounts.resolve(f"{namespace}_all")
            own = SimulatedApi(servers.swarm, account.id)
            servers.opened.append(own)
            for kind in (kind for kind in KINDS if kind.has_namespace):
                root = f"/apis/{kind.api_version}" if kind.group else "/api/v1"
                url = f"{root}/namespaces/{namespace}/{kind.plural}"
                lists = [(await get(api, url))["items"] for api in (shared, own)]
                expected, actual = ([history.with_version(o, 0) for o in one] for one in lists)
                assert by_name(actual) == by_name(expected), url

    simulate(scenario)
