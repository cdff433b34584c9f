"""Draws a run as one picture. The same samples give the same file."""

from itertools import groupby
from pathlib import Path
from statistics import fmean

import matplotlib
from matplotlib.figure import Figure

from periods import LAST, SECOND, SIXTHS
from samples import Run, Series
from verdict import MEASURES, Measure

POINTS = 120
PANELS = (
    *MEASURES,
    Measure("rate", "records delivered a second"),
    Measure("cpu_seconds", "processor time so far, s"),
    Measure("processor_us", "reference: computing, µs"),
    Measure("sync_us", "reference: a sync, µs"),
)


def draw(run: Run, path: Path) -> None:
    matplotlib.rc("svg", fonttype="none", hashsalt="soak")
    matplotlib.rc("font", size=9, **{"sans-serif": ["Helvetica", "Arial", "DejaVu Sans"]})
    minutes = run.seconds / 60
    figure = Figure(figsize=(8, 6.4), layout="constrained")
    for index, measure in enumerate(PANELS):
        axes = figure.add_subplot(3, 3, index + 1)
        sources = run.series.get(measure.name, {})
        for source, series in sources.items():
            axes.plot(*thinned(series, run.seconds), label=source, linewidth=1, color="#444c56" if len(sources) == 1 else None)
        for sixth in (SECOND, LAST):
            axes.axvspan(minutes * sixth / SIXTHS, minutes * (sixth + 1) / SIXTHS, color="#eaeef2", linewidth=0)
        axes.set(title=measure.title, xlim=(0, minutes), ylim=(0, 1.1 * axes.get_ylim()[1]))
        axes.locator_params(nbins=4)
        axes.tick_params(length=0)
        axes.spines[["top", "right"]].set_visible(False)
        if index == 0 and sources:
            axes.legend(frameon=False)
    figure.supxlabel("Minutes. The check compares the two shaded parts.", fontsize=9)
    figure.savefig(path, metadata={"Date": None, "Creator": None, "Type": None, "Format": None})


def thinned(series: Series, seconds: float) -> tuple[list[float], list[float]]:
    """Minutes and values, as the means of neighbouring samples, which keeps the file small."""
    groups = [list(group) for _, group in groupby(series, lambda sample: int(sample[0] * POINTS / seconds))]
    return [fmean(at / 60 for at, _ in group) for group in groups], [fmean(value for _, value in group) for group in groups]
