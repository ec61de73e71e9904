from prometheus_client import REGISTRY

from swarmpy.observe.metrics import RPCS_SERVED, exposition


def test_metrics_are_exposed_in_the_prometheus_text_format() -> None:
    RPCS_SERVED.labels("/test.Metrics/Counted", "OK").inc()
    line = b'swarmpy_rpcs_served_total{method="/test.Metrics/Counted",status="OK"} 1.0'
    assert line in exposition()


def test_the_default_registry_is_not_used() -> None:
    assert not [metric for metric in REGISTRY.collect() if metric.name.startswith("swarmpy")]
