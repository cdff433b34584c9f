"""Opens what `felix-bench report` writes in headless Chromium: every figure is there, nothing overflows, nothing is fetched.

in_chromium.py FELIX_BENCH CHROMIUM [FOLDER]    the folder gets screenshots
"""

import base64
import csv
import json
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

import made_up
from chromium import Chromium

HERE = Path(__file__).resolve().parent
INSPECT = (HERE / "inspect.js").read_text(encoding="utf-8")
RELEASED = sorted(HERE.parents[2].glob("tests/released/0.*/results.jsonl"))
# The laptop's is the least width at which tables are not shown as cards.
WIDTHS = {"phone": 360, "laptop": 1090, "desktop": 1280}


def write_report(bench: str, results: Path, folder: Path, note: str) -> Path:
    folder.mkdir()
    formats = ["--output", "report.html", "--csv", "csv", "--svg", "svg", "--note", note]
    subprocess.run([bench, "report", results, *formats], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    return folder


def check_page(browser: Chromium, report: Path, width: int, scheme: str) -> None:
    page = report / "report.html"
    browser.emulate(width, scheme)
    browser.load(page)
    browser.evaluate("document.querySelectorAll('details').forEach((details) => { details.open = true; })")
    seen = browser.evaluate(INSPECT)
    assert not seen["faults"], "\n".join(seen["faults"][:20])
    assert seen["isDark"] == (scheme == "dark")
    assert browser.requests() == [page.as_uri()], browser.requests()
    assert set(seen["charts"]) == {file.stem for file in (report / "svg").iterdir()}
    assert seen["charts"]
    assert all(seen["charts"].values()), seen["charts"]
    for file in (report / "csv").iterdir():
        if file.stem != "headlines":
            check_table(seen["tables"][file.stem], file)


def check_table(shown: list[list[str]], file: Path) -> None:
    """The page shows a cell where the CSV has a value, and a spread where the CSV has one."""
    with file.open(encoding="utf-8", newline="") as text:
        rows = list(csv.DictReader(text))
    for cells, row in zip(shown, rows, strict=True):
        names = [name for name in row if not name.endswith((" low", " high", " unit"))]
        for cell, name in zip(cells, names, strict=True):
            assert bool(cell) == bool(row[name]), f"{file.name}: {name} is {cell!r} in {row}"
            assert "\N{EN DASH}" in cell or not row.get(f"{name} low"), f"{file.name}: {name} has no spread in {row}"


def check_points(browser: Chromium, report: Path) -> None:
    """Counts what is drawn against the results themselves."""
    browser.load(report / "report.html")
    charts = browser.evaluate(INSPECT)["charts"]
    for sweep, values in made_up.SWEEPS.items():
        left_out = 2 if sweep == "payload" else 0
        # Beside other systems, channels are only in the tables.
        curves = [curve for curve in made_up.curves(sweep) if curve[0] != "channels"]
        points = len(values) * len(curves) - left_out
        # The prediction of Little's law doubles the points of one chart.
        drawn = {
            count // (2 if name.endswith("ack-p50") else 1)
            for name, count in charts.items()
            if name.startswith(f"sweep-{sweep}-")
        }
        assert drawn == {points}, f"{sweep}: {drawn} points are drawn, not {points}"
    assert charts["systems-payload-throughput"] == len(made_up.SYSTEMS)
    assert charts["comparison-felix-and-nats"] == 3
    assert charts["matrix-memory-throughput"] == 6


def check_charts(browser: Chromium, report: Path) -> None:
    """A chart of each kind, as a file of its own. It has literal colours, so it is light in both schemes."""
    for name in ("sweep-rate-p99", "sweep-shapes-throughput", "systems-payload-throughput", "comparison-felix-and-nats"):
        chart = report / "svg" / f"{name}.svg"
        browser.load(chart)
        for scheme in ("light", "dark"):
            browser.emulate(WIDTHS["desktop"], scheme)
            seen = browser.evaluate(INSPECT)
            assert not seen["faults"], f"{name}: {seen['faults']}"
            assert not seen["isDark"]
        assert browser.requests() == [chart.as_uri()], browser.requests()


def save_screenshots(browser: Chromium, report: Path, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    browser.load(report / "report.html")
    for device, scheme in ((device, scheme) for device in ("phone", "desktop") for scheme in ("light", "dark")):
        browser.emulate(WIDTHS[device], scheme)
        picture = browser.call("Page.captureScreenshot", captureBeyondViewport=True, optimizeForSpeed=True)
        (folder / f"{device}-{scheme}.png").write_bytes(base64.b64decode(picture["data"]))


def checks(browser: Chromium, bench: str, work: Path) -> dict[str, Callable[[], None]]:
    results = work / "made-up.jsonl"
    results.write_text("".join(json.dumps(line) + "\n" for line in made_up.lines()))
    report = write_report(bench, results, work / "made-up", made_up.NOTE)
    found: dict[str, Callable[[], None]] = {
        "every point is drawn": partial(check_points, browser, report),
        "charts stand alone": partial(check_charts, browser, report),
        "laptop": partial(check_page, browser, report, WIDTHS["laptop"], "light"),
    }
    for device, scheme in ((device, scheme) for device in ("phone", "desktop") for scheme in ("light", "dark")):
        found[f"{device}, {scheme}"] = partial(check_page, browser, report, WIDTHS[device], scheme)
    assert RELEASED
    for file in RELEASED:
        version = file.parent.name
        released = write_report(bench, file, work / version, f"Results of {version}.")
        found[f"results of {version}"] = partial(check_page, browser, released, WIDTHS["phone"], "light")
    return found


def main(bench: str, chromium: str, screenshots: str = "") -> int:
    failed = 0
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work:
        browser = Chromium(chromium, Path(work))
        try:
            browser.open_tab()
            found = checks(browser, str(Path(bench).resolve()), Path(work))
            for name, check in found.items():
                try:
                    check()
                except AssertionError:
                    failed += 1
                    print(f"FAILED: {name}\n{traceback.format_exc()}")
            if screenshots:
                save_screenshots(browser, Path(work) / "made-up", Path(screenshots))
        finally:
            browser.close()
    print(f"{len(found) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
