"""Lists and watches give the same results as those of kube-apiserver.

Streaming lists are not compared: kube-apiserver refuses them with the etcd that the tests use.
"""

import random

import pytest

from tests.kubernetes.reference.client import MERGE, manifest

AS = "application/json;as={};g=meta.k8s.io;v=v1"


@pytest.fixture
def maps(namespace):
    return f"/api/v1/namespaces/{namespace}/configmaps"


def config_map(name, value="0", color="red"):
    return manifest("v1", "ConfigMap", name, {"labels": {"color": color}}, data={"n": value})


def content(obj):
    return obj["metadata"].get("name"), obj["metadata"].get("labels"), obj.get("data")


def is_last(event):
    return event["object"]["metadata"].get("name") == "last"


@pytest.mark.parametrize(
    ("seed", "steps"), [(1, 8), *(pytest.param(n, 30, marks=pytest.mark.long) for n in range(2, 5))]
)
def test_random_writes_give_the_same_events_and_exact_lists(servers, maps, seed, steps):
    def scenario(server):
        rng, versions = random.Random(seed), []
        for _ in range(steps):
            versions.append(server("GET", maps).version)
            name, color = rng.choice("abc"), rng.choice(["red", "blue"])
            obj = config_map(name, str(rng.randrange(3)), color)
            match rng.randrange(4):
                case 0 | 1:
                    if not server("POST", maps, obj).ok:
                        server.must("PATCH", f"{maps}/{name}", obj, MERGE)
                case 2:
                    server("PUT", f"{maps}/{name}", obj)
                case 3:
                    server("DELETE", f"{maps}/{name}")
        server.must("POST", maps, config_map("last"))
        results = []
        for version in versions[::5]:
            for selector in ("", "labelSelector=color%3Dred"):
                query = f"resourceVersion={version}&{selector}"
                events = server.watch(maps, query, until=is_last)
                results.append([(event["type"], content(event["object"])) for event in events])
                exact = server.must("GET", f"{maps}?{query}&resourceVersionMatch=Exact")
                results.append([*map(content, exact["items"])])
        return results

    assert servers.agree(scenario)[0]


def test_pages(servers, maps):
    def scenario(server):
        for name in "abcde":
            server.must("POST", maps, config_map(name, color="blue" if name == "b" else "red"))
        pages = []
        for selector in ("", "labelSelector=color%3Dred"):
            token = ""
            for number in range(5):
                page = server.must("GET", f"{maps}?limit=3&{selector}&continue={token}")
                server.must("PATCH", f"{maps}/e", {"data": {"n": f"{selector}{number}"}}, MERGE)
                pages.append((page["metadata"], [*map(content, page["items"])]))
                if not (token := page["metadata"].get("continue")):
                    break
        return pages

    assert len(servers.agree(scenario)) == 4


def test_initial_events_and_alternate_forms(servers, maps):
    def scenario(server):
        for name in ("a", "last"):
            server.must("POST", maps, config_map(name))
        results = []
        for form in ("PartialObjectMetadata", "Table"):
            with server.watching(maps, "timeoutSeconds=20", AS.format(form)) as events:
                for event in (next(events), next(events)):
                    obj = event["object"]
                    has_columns = bool(obj.get("columnDefinitions"))
                    results.append((event["type"], obj["kind"], sorted(obj), has_columns))
        listed = server.must("GET", maps, accept=AS.format("PartialObjectMetadataList"))
        results.append((listed["kind"], [(item["kind"], sorted(item)) for item in listed["items"]]))
        table = server.must("GET", f"{maps}?limit=1&includeObject=None", accept=AS.format("Table"))
        results.append((table["metadata"], [row["object"] for row in table["rows"]]))
        return results

    servers.agree(scenario)


@pytest.mark.parametrize(
    "query",
    [
        "resourceVersionMatch=Exact",
        "resourceVersionMatch=Exact&resourceVersion=0",
        "resourceVersionMatch=Newest&resourceVersion=1",
        "sendInitialEvents=true",
        "continue=nonsense",
        "limit=many",
        "watch=true&resourceVersionMatch=NotOlderThan&resourceVersion=1",
        "watch=true&sendInitialEvents=true&resourceVersionMatch=Exact&resourceVersion=1",
        "watch=true&labelSelector=a%3D%3D%3Db",
        pytest.param(f"resourceVersion={10**15}", marks=pytest.mark.long),
    ],
)
def test_invalid_options(servers, query):
    assert not servers.same("GET", f"/api/v1/namespaces/default/configmaps?{query}").ok
