//! Draws the bars of a chart, each with a whisker for its spread. Pure.

use super::colour_class;
use crate::report::figure::{Figure, Unit};
use crate::report::model::Bar;

/// Height of a bar, in pixels.
pub(in crate::report) const BAR_PIXELS: f64 = 14.0;

/// A chart of ratios reaches at least from half to double, so that a small difference looks small.
const RATIO_REACH_MIN: f64 = 2.0;

/// For each bar, the content of an `svg` element as wide as the chart.
pub(in crate::report) fn draw(bars: &[Bar]) -> Vec<String> {
    let figures: Vec<Figure> = bars.iter().filter_map(|bar| bar.figure).collect();
    let ends = || figures.iter().flat_map(|figure| <[f64; 2]>::from(figure.ends()));
    let are_ratios = figures.iter().all(|figure| figure.unit == Unit::Ratio);
    let (origin, reach) = if are_ratios {
        let logarithms = ends().filter(|end| *end > 0.0).map(|end| end.ln().abs());
        (50.0, logarithms.fold(RATIO_REACH_MIN.ln(), f64::max))
    } else {
        (0.0, ends().fold(f64::MIN_POSITIVE, f64::max))
    };
    let percent = |value: f64| {
        let distance = if are_ratios { value.max(0.0).ln() } else { value };
        (origin + distance / reach * (99.5 - origin)).clamp(0.0, 100.0)
    };
    let draw = |bar: &Bar| {
        let mut shapes = format!(r#"<rect class="track" width="100%" height="{BAR_PIXELS}" rx="2"/>"#);
        if let Some(figure) = bar.figure {
            let end = percent(figure.value);
            shapes += &format!(
                r#"<rect class="bar {}" x="{:.2}%" width="{:.2}%" height="{BAR_PIXELS}" rx="2"/>"#,
                colour_class(bar.colour),
                end.min(origin),
                (end - origin).abs()
            );
            shapes.extend(
                figure
                    .spread
                    .map(|(low, high)| whisker(percent(low), percent(high))),
            );
        }
        if are_ratios {
            shapes += r#"<line class="base" x1="50%" x2="50%" y1="-2" y2="16"/>"#;
        }
        shapes
    };
    bars.iter().map(draw).collect()
}

/// What stands beside a bar's value in small print: its spread and its marks.
pub(in crate::report) fn small_print(bar: &Bar) -> String {
    let spread = bar.figure.and_then(|figure| figure.spread_text());
    let marks = bar.marks.words().into_iter().map(String::from);
    spread.into_iter().chain(marks).collect::<Vec<_>>().join(", ")
}

/// The value of a bar.
pub(in crate::report) fn value(bar: &Bar) -> String {
    bar.figure
        .map_or_else(|| "no figure".into(), |figure| figure.text())
}

fn whisker(low: f64, high: f64) -> String {
    let line = |x1: f64, x2: f64, y1: u8, y2: u8| {
        format!(r#"<line class="whisker" x1="{x1:.2}%" x2="{x2:.2}%" y1="{y1}" y2="{y2}"/>"#)
    };
    line(low, high, 7, 7) + &line(low, low, 3, 11) + &line(high, high, 3, 11)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::model::Marks;

    fn drawn(unit: Unit, values: [f64; 2]) -> Vec<String> {
        draw(&values.map(|value| Bar {
            label: String::new(),
            remark: String::new(),
            colour: 0,
            figure: Some(Figure::exact(unit, value)),
            marks: Marks::default(),
        }))
    }

    #[test]
    fn rates_start_from_zero_and_ratios_from_one() {
        let rates = drawn(Unit::PerSecond, [100.0, 50.0]);
        assert!(rates[0].contains(r#"x="0.00%" width="99.50%""#), "{rates:?}");
        assert!(rates[1].contains(r#"x="0.00%" width="49.75%""#), "{rates:?}");
        let ratios = drawn(Unit::Ratio, [4.0, 0.25]);
        assert!(ratios[0].contains(r#"x="50.00%" width="49.50%""#), "{ratios:?}");
        assert!(ratios[1].contains(r#"x="0.50%" width="49.50%""#), "{ratios:?}");
    }
}
