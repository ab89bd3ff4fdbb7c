import re

from conftest import PACKAGE, eventually
from opentelemetry import metrics
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader

from fencepost import Event


def test_listener_of_the_readme_records_metrics(endpoint, monkeypatch):
    monkeypatch.setenv("FENCEPOST_ENDPOINTS", endpoint)
    reader, names = InMemoryMetricReader(), {}
    metrics.set_meter_provider(MeterProvider([reader]))
    blocks = re.findall(r"```python\n(.*?)```", (PACKAGE / "README.md").read_text(), re.DOTALL)
    (code,) = (block for block in blocks if "opentelemetry" in block)
    exec(code, names)

    def metric(name):
        (scope,) = reader.get_metrics_data().resource_metrics[0].scope_metrics
        return {each.name: each for each in scope.metrics}[f"fencepost.client.{name}"]

    assert metric("late.renewals").data.data_points[0].value == 0
    for left, late in [(19, 0), (9, 1)]:
        names["record"](Event(kind="renewed", duration=left, ttl=30))
        assert [point.value for point in metric("late.renewals").data.data_points] == [late]

    with names["client"] as client, client.hold("measured", ttl=600):
        pass
    eventually(lambda: len(metric("event.duration").data.data_points) == 3)
    durations = metric("event.duration")
    assert durations.unit == "s"
    for point, kind in zip(
        durations.data.data_points, ["renewed", "acquired", "released"], strict=True
    ):
        assert point.attributes == {"event": kind}
        assert list(point.explicit_bounds) == [0.01, 0.1, 1, 10, 100, 1000]
