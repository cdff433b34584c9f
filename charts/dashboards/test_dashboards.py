"""Checks the chart's dashboards without a Grafana. The operator's tests check that their metrics exist."""

import json
import re
from itertools import combinations
from typing import Any

import pytest
from grafana_foundation_sdk.models import units
from grafana_foundation_sdk.models.dashboard import Dashboard, GridPos

import conditions
from generate import FOLDER, files
from layout import COLUMNS
from panels import GREY

TEXTS = {path.name: path.read_text() for path in sorted(FOLDER.iterdir())}
# A line of the grid takes 38 pixels. A browser on a screen of 1,080 leaves some 820 beside its own bars and Grafana's.
SCREEN_LINES = 21
BUILT_IN_VARIABLES = {"__all", "__data", "__rate_interval", "__url_time_range"}

each_dashboard = pytest.mark.parametrize("name", TEXTS)


def read(name: str) -> Dashboard:
    return Dashboard.from_json(json.loads(TEXTS[name]))


def places(name: str) -> list[tuple[str | None, GridPos]]:
    return [(panel.title, panel.grid_pos or GridPos(w=0)) for panel in read(name).panels or []]


def variables_in(value: object) -> set[str]:
    return set(re.findall(r"\$\{?([a-z_]+)", json.dumps(value))) - BUILT_IN_VARIABLES


def test_the_files_are_generated() -> None:
    generated = files()
    stale = [name for name in {*TEXTS, *generated} if TEXTS.get(name) != generated.get(name)]
    assert not stale, "run dev/check/dashboards --update"


def test_released_files_keep_their_uids_and_no_two_share_one() -> None:
    uids = {name: read(name).uid for name in TEXTS}
    assert (uids["broker.json"], uids["benchmark.json"]) == ("felix-broker", "felix-benchmark")
    assert len(set(uids.values())) == len(uids)


@each_dashboard
def test_panels_fill_the_grid_and_do_not_overlap(name: str) -> None:
    placed = places(name)
    for title, place in placed:
        assert 0 <= place.x < place.x + place.w <= COLUMNS, title
    for (first, a), (second, b) in combinations(placed, 2):
        assert a.x + a.w <= b.x or b.x + b.w <= a.x or a.y + a.h <= b.y or b.y + b.h <= a.y, f"{first} overlaps {second}"
    assert sum(place.w * place.h for _, place in placed) == COLUMNS * max(place.y + place.h for _, place in placed)


def test_only_details_of_the_traffic_are_below_the_first_screen_of_the_overview() -> None:
    below = [title for title, place in places("broker.json") if place.y + place.h > SCREEN_LINES]
    assert below == ["Busiest streams", "Bytes", "Largest lags", "Records dropped"]


def panels(name: str, kind: str) -> list[dict[str, Any]]:
    return [panel for panel in json.loads(TEXTS[name])["panels"] if panel["type"] == kind]


@each_dashboard
def test_a_tile_without_data_is_grey(name: str) -> None:
    grey = {"type": "special", "options": {"match": "null+nan", "result": {"text": "no data", "color": GREY}}}
    for tile in panels(name, "stat"):
        assert grey in tile["fieldConfig"]["defaults"]["mappings"], tile["title"]


def test_no_tile_of_the_overview_outlasts_the_scrapes() -> None:
    """A count over the last hour would otherwise stay a green 0 for an hour after the last scrape."""
    for tile in panels("broker.json", "stat"):
        for target in tile["targets"]:
            assert "count_over_time(" in target["expr"], tile["title"]


def test_the_overview_ignores_no_reason_of_a_condition_that_the_alert_reports() -> None:
    alerts = (FOLDER.parent / "alerts.yaml").read_text()
    [of_alert] = re.findall(r'felix_resource_condition\{status="False".*reason!~"([^"]+)"', alerts)
    assert set(conditions.INTENDED.split("|")) <= set(of_alert.split("|"))


def test_the_first_choice_of_a_stream_is_none_of_the_brokers_own() -> None:
    [choice] = (each for each in json.loads(TEXTS["stream.json"])["templating"]["list"] if each["name"] == "stream")
    [left_out] = re.findall(r'stream!~"([^"]+)"', choice["definition"])
    assert all(re.fullmatch(left_out, stream) for stream in ("_others", "__kafka_groups"))


def test_a_row_that_a_benchmark_has_not_reached_is_not_shown_as_a_rate_of_0() -> None:
    for panel in json.loads(TEXTS["benchmark.json"])["panels"]:
        for target in panel.get("targets", []):
            unfiltered = r"felix_benchmark_(published|delivered)_\w+\{[^}]*\}(?! > 0)"
            assert not re.search(unfiltered, target["expr"]), panel["title"]


@each_dashboard
def test_sweeps_have_a_dashboard_of_their_own(name: str) -> None:
    """Beside a matrix, one of the two would leave its panels empty."""
    queries = [target["expr"] for panel in json.loads(TEXTS[name])["panels"] for target in panel.get("targets", [])]
    assert {"felix_benchmark_sweep_" in query for query in queries} == {name == "benchmark-sweeps.json"}


@pytest.mark.parametrize("name", ["broker.json", "broker-details.json", "stream.json"])
def test_the_graphs_of_brokers_mark_their_restarts(name: str) -> None:
    assert [marks["name"] for marks in json.loads(TEXTS[name])["annotations"]["list"] if marks["enable"]] == ["Broker restarts"]


@pytest.mark.parametrize("feature", ["backup", "compaction", "group_postponed", "kafka", "resource_condition"])
def test_each_feature_has_a_panel(feature: str) -> None:
    assert any(f"felix_{feature}" in text for text in TEXTS.values())


def fitting_units(query: str) -> set[str]:
    """The units that the name of a query's first metric allows."""
    metric = re.findall(r"(felix_\w+)\{", query)[0]
    is_rate = "rate(" in query or metric.endswith("_per_second")
    if query.startswith("count("):
        return {units.Short}
    if "$figure" in query:  # Overrides give the other figures their units.
        return {units.RecordsPerSecond}
    if " / " in query:  # A part of a whole, or an amount for each event.
        return {units.PercentUnit, units.Short, units.BytesIEC, units.Seconds}
    if metric.endswith("_ratio"):
        return {units.PercentUnit}
    if "_seconds" in metric:
        return {units.PercentUnit if metric.endswith("_total") else units.Seconds}
    if "_bytes" in metric:
        return {units.BytesPerSecondSI if is_rate else units.BytesIEC}
    if is_rate:
        return {
            units.RecordsPerSecond,
            units.PacketsPerSecond,
            units.RequestsPerSecond,
            units.OpsPerSecond,
            units.CountsPerSecond,
        }
    return {units.Short}


@each_dashboard
def test_units_fit_the_metrics(name: str) -> None:
    panels: list[dict[str, Any]] = json.loads(TEXTS[name])["panels"]
    for panel in (panel for panel in panels if panel["type"] != "row"):
        queries = [target["expr"] for target in panel["targets"]]
        if panel["type"] == "table" and "Value" in panel["transformations"][-1]["options"]["excludeByName"]:
            continue  # It shows only labels.
        if panel["type"] == "table":
            settings = [setting for override in panel["fieldConfig"]["overrides"] for setting in override["properties"]]
            shown = [setting["value"] for setting in settings if setting["id"] == "unit"]
        else:
            shown = [panel["fieldConfig"]["defaults"]["unit"]] * len(queries)
        for query, unit in zip(queries, shown, strict=True):
            # These only contribute labels.
            measured = re.sub(r"felix_(broker_info|benchmark_info|benchmark_previous_run)", "", query)
            assert unit in fitting_units(measured), panel["title"]


@each_dashboard
def test_variables_are_defined_before_their_use_and_each_is_used(name: str) -> None:
    dashboard = json.loads(TEXTS[name])
    defined: set[str] = set()
    for variable in dashboard["templating"]["list"]:
        assert variables_in(variable) <= defined, variable["name"]
        defined.add(variable["name"])
    assert variables_in(dashboard["panels"]) == defined
    assert variables_in(dashboard["annotations"]) <= defined
    assert {panel["repeat"] for panel in dashboard["panels"] if "repeat" in panel} <= defined
    # Several values are joined into a regular expression.
    assert not re.search(r'\w=\\"\(?\$', TEXTS[name])


@each_dashboard
def test_each_dashboard_links_to_all_others_with_its_variables_and_time(name: str) -> None:
    [link] = read(name).links or []
    assert link.include_vars
    assert link.keep_time
    assert link.tags
    for other in TEXTS:
        assert set(link.tags) <= set(read(other).tags or []), other


@pytest.mark.parametrize("title", ["Busiest streams", "Who loses records?"])
def test_the_link_of_a_stream_sets_variables_that_exist_from_columns_that_exist(title: str) -> None:
    [table] = (panel for panel in panels("broker.json", "table") if panel["title"] == title)
    [url] = re.findall(r'"url": "(/d/[^"]+)"', json.dumps(table))
    target = read("stream.json")
    assert url.startswith(f"/d/{target.uid}?")
    assert set(re.findall(r"var-(\w+)=", url)) | {"datasource"} == {choice.name for choice in target.templating.list_val or []}
    titles = json.dumps(table["transformations"])
    for column in re.findall(r"__data\.fields\.(\w+)", url):
        assert f'"{column}"' in titles


def test_the_grafana_of_the_demo_loads_each_dashboard() -> None:
    manifest = (FOLDER.parents[2] / "dev" / "demo.d" / "grafana.yaml").read_text()
    assert {f"{name}.json" for name in re.findall(r"felix-dashboard-([a-z-]+)", manifest)} == set(TEXTS)
