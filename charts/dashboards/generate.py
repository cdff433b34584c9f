"""Writes the chart's dashboards."""

from pathlib import Path

from grafana_foundation_sdk.cog.encoder import JSONEncoder

import benchmark
import broker_details
import history
import overview
import stream
import sweeps
import teams

FOLDER = Path(__file__).parents[1] / "felix" / "dashboards"


def files() -> dict[str, str]:
    """The text of each file, by its name. The chart names a ConfigMap after each, so released names stay."""
    layouts = {
        "benchmark.json": benchmark.build(),
        "benchmark-history.json": history.build(),
        "benchmark-sweeps.json": sweeps.build(),
        "broker.json": overview.build(),
        "broker-details.json": broker_details.build(),
        "stream.json": stream.build(),
        "teams.json": teams.build(),
    }
    encoder = JSONEncoder(sort_keys=True, indent=2)
    return {name: encoder.encode(layout.dashboard.build()) + "\n" for name, layout in layouts.items()}


if __name__ == "__main__":
    for name, text in files().items():
        (FOLDER / name).write_text(text)
