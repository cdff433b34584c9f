//! The systems of the sweeps as bars, each at its own best point and with its promises. Pure.

use super::sweeps::{self, SweepRun};

use crate::report::model::{Bar, Block, Chart, Plot};
use crate::results::sweep::points::Point;
use crate::results::sweep::{Figure, Sweep};

/// Empty unless a sweep has measured other systems than Felix.
pub(super) fn blocks(sweeps: &[SweepRun<'_>]) -> Vec<Block> {
    let compared = sweeps.iter().filter(|sweep_run| sweep_run.has_peers());
    let charts: Vec<Chart> = compared
        .flat_map(|sweep_run| {
            figures(sweep_run.sweep)
                .iter()
                .map(|figure| chart(sweep_run, *figure))
        })
        .filter(|chart| !chart.plot.figures().is_empty())
        .collect();
    if charts.is_empty() {
        return Vec::new();
    }
    let text =
        "Each system is shown at its own best point of a sweep, with what it promises. Longer is better.";
    vec![Block::Text(text.into()), Block::Charts(charts)]
}

/// The rates that a sweep drives to their limit.
fn figures(sweep: Sweep) -> &'static [Figure] {
    match sweep {
        Sweep::Payload => &[Figure::Bytes, Figure::Rate],
        Sweep::Publishers => &[Figure::Bytes],
        Sweep::Requests | Sweep::FanIn | Sweep::Work => &[Figure::Rate],
        Sweep::Rate
        | Sweep::Topics
        | Sweep::Outstanding
        | Sweep::Shapes
        | Sweep::OpenMessaging
        | Sweep::Backlog => &[],
    }
}

fn chart(sweep_run: &SweepRun<'_>, shown: Figure) -> Chart {
    let bar = |curve: &[Point<'_>]| {
        let best = sweeps::peak(curve, shown)?;
        let promises = best.trials[0].promises.words();
        let marks = sweeps::outcomes(best).marks();
        // The bar shows only the best point, so its remark has to name failures at other points.
        let has_failed_elsewhere = !marks.failed && curve.iter().any(|point| point.failed() > 0);
        let elsewhere = if has_failed_elsewhere {
            " Runs at other points failed."
        } else {
            ""
        };
        Some(Bar {
            label: sweeps::name(best),
            remark: format!("With {}; {promises}.{elsewhere}", sweeps::position(best)),
            colour: sweeps::colour(best),
            figure: sweeps::figure(best, shown),
            marks,
        })
    };
    let figure = sweeps::figure_title(sweep_run.sweep, shown).to_lowercase();
    Chart {
        id: format!("systems-{}-{}", sweep_run.sweep.name(), shown.label()),
        title: format!("{}: best {figure}", sweep_run.title()),
        caption: sweep_run.caption(),
        plot: Plot::Bars(sweep_run.curves().filter_map(bar).collect()),
    }
}
