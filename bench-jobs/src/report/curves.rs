//! Latency by percentile: a curve for each test. The lines are SVG that stretches with the page; all text is HTML beside it and
//! keeps its size on every screen.

use std::fmt::Write as _;

use felix_latency::outcome::ResultLine;
use felix_latency::units::time;

/// Colours that the style sheet has for curves, one for each size of records.
pub(super) const COLOURS: usize = 8;

/// Ways to draw a line, one for each number of subscribers.
const DASHES: [&str; 4] = ["", "9 5", "2 4", "12 4 2 4"];

/// Minimum number of deliveries above a percentile for it to be drawn; fewer would be noise.
const SLOWER_DELIVERIES: f64 = 10.0;

/// Percentiles with a label, and the label.
const MARKS: [(f64, &str); 6] = [
    (0.5, "50 %"),
    (0.9, "90 %"),
    (0.99, "99 %"),
    (0.999, "99.9 %"),
    (0.9999, "99.99 %"),
    (0.99999, "99.999 %"),
];

/// Most lines of the grid that are worth a label each.
const TICKS_MAX: usize = 8;

/// A curve: its name, its colour and dashes, and pairs of percentile and nanoseconds.
struct Curve {
    name: String,
    colour: usize,
    dashes: &'static str,
    points: Vec<(f64, u64)>,
}

/// Both axes. Coordinates are shares of the width from the left, and of the height from below.
struct Axes {
    last: f64,
    low: f64,
    high: f64,
}

/// The figure, if there are tests that can be drawn.
pub(super) fn figure(tests: &[&ResultLine], name: impl Fn(&ResultLine) -> String) -> Option<String> {
    let curves = curves(tests, name);
    let axes = Axes::of(&curves)?;
    let (mut lines, mut labels, mut legend) = (String::new(), String::new(), String::new());
    for tick in axes.ticks() {
        let y = axes.y(tick as f64) * 100.0;
        put(
            &mut lines,
            format_args!(r#"<path class="grid" d="M0 {0:.2}H100"/>"#, 100.0 - y),
        );
        put(
            &mut labels,
            format_args!(r#"<span class="y" style="bottom:{y:.2}%">{}</span>"#, time(tick)),
        );
    }
    for (quantile, text) in MARKS.into_iter().filter(|(quantile, _)| *quantile <= axes.last) {
        let x = axes.x(quantile) * 100.0;
        put(
            &mut lines,
            format_args!(r#"<path class="grid" d="M{x:.2} 0V100"/>"#),
        );
        put(
            &mut labels,
            format_args!(r#"<span class="x" style="left:{x:.2}%">{text}</span>"#),
        );
    }
    for curve in &curves {
        let style = format!(
            r#"class="curve c{}" stroke-dasharray="{}""#,
            curve.colour, curve.dashes
        );
        let points = curve.points.iter().map(|(quantile, nanoseconds)| {
            let (x, y) = (axes.x(*quantile), axes.y(*nanoseconds as f64));
            format!("{:.2},{:.2}", x * 100.0, (1.0 - y) * 100.0)
        });
        let (points, name) = (points.collect::<Vec<_>>().join(" "), &curve.name);
        put(
            &mut lines,
            format_args!(r#"<polyline {style} points="{points}"><title>{name}</title></polyline>"#),
        );
        put(
            &mut legend,
            format_args!(
                r#"<li><svg class="key" viewBox="0 0 28 4"><path {style} d="M0 2H28"/></svg>{name}</li>"#
            ),
        );
    }
    // The table of the same tests has the same data, and suits screen readers better.
    Some(format!(
        "<figure aria-hidden=\"true\"><figcaption>Latency by percentile</figcaption>\
         <ul class=\"legend\">{legend}</ul><div class=\"plot\">\
         <svg viewBox=\"0 0 100 100\" preserveAspectRatio=\"none\">{lines}</svg>{labels}</div></figure>"
    ))
}

fn curves(tests: &[&ResultLine], name: impl Fn(&ResultLine) -> String) -> Vec<Curve> {
    let distinct = |of: fn(&ResultLine) -> u64| {
        let mut all: Vec<u64> = tests.iter().map(|test| of(test)).collect();
        all.sort_unstable();
        all.dedup();
        move |test: &ResultLine| all.iter().position(|one| *one == of(test)).unwrap_or(0)
    };
    let size = distinct(|test| test.workload.value_bytes);
    let subscribers = distinct(|test| test.result.fanout);
    let drawn = tests.iter().filter(|test| test.is_usable()).map(|test| {
        let deliveries = (test.result.records * test.result.fanout) as f64;
        let has_enough_samples =
            |quantile: f64| quantile >= 0.5 && (deliveries * (1.0 - quantile)).round() >= SLOWER_DELIVERIES;
        let percentiles = test.detail.percentiles.iter().copied();
        Curve {
            name: name(test),
            colour: size(test) % COLOURS,
            dashes: DASHES[subscribers(test) % DASHES.len()],
            points: percentiles
                .filter(|(quantile, _)| has_enough_samples(*quantile))
                .collect(),
        }
    });
    drawn.filter(|curve| curve.points.len() > 1).collect()
}

impl Axes {
    fn of(curves: &[Curve]) -> Option<Self> {
        let points = || curves.iter().flat_map(|curve| &curve.points);
        let (low, high) = (
            points().map(|point| point.1).min()?,
            points().map(|point| point.1).max()?,
        );
        let steps = steps();
        let low = steps.iter().rev().find(|step| **step <= low.max(1))?;
        let high = steps.iter().find(|step| **step > high)?;
        Some(Self {
            last: points().map(|point| point.0).fold(0.5, f64::max),
            low: *low as f64,
            high: *high as f64,
        })
    }

    /// Each further nine of a percentile (99, 99.9, ...) takes the same width.
    fn x(&self, quantile: f64) -> f64 {
        let nines = |quantile: f64| -(1.0 - quantile).log10();
        (nines(quantile) - nines(0.5)) / (nines(self.last) - nines(0.5)).max(f64::MIN_POSITIVE)
    }

    fn y(&self, nanoseconds: f64) -> f64 {
        (nanoseconds.max(self.low) / self.low).log10() / (self.high / self.low).log10()
    }

    /// 1, 2 and 5 times powers of ten, or the powers alone where those would be too many.
    fn ticks(&self) -> Vec<u64> {
        let within = |step: &u64| (self.low..=self.high).contains(&(*step as f64));
        let all: Vec<u64> = steps().into_iter().filter(within).collect();
        if all.len() <= TICKS_MAX {
            return all;
        }
        let power = |step: &u64| 10_u64.pow(step.ilog10()) == *step;
        all.into_iter().filter(power).collect()
    }
}

/// 1, 2 and 5 times powers of ten, from a nanosecond to beyond the largest latency that is recorded.
fn steps() -> Vec<u64> {
    (0..13)
        .flat_map(|power| [1, 2, 5].map(|step| step * 10_u64.pow(power)))
        .collect()
}

/// Writing into a String cannot fail.
fn put(text: &mut String, more: std::fmt::Arguments<'_>) {
    text.write_fmt(more).ok();
}
