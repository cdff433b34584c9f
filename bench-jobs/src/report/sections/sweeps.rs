//! The sweeps of a report: for each a line chart of each figure, and a table of its points. Pure.

use felix_latency::Class;

use super::trials::{Outcome, Outcomes, capitalized, class_name, setup_of_sweep, spread_words};
use crate::report::figure::{Figure, Unit};
use crate::report::model::{Block, Cell, Chart, Lines, Plot, Point, Scale, Series, Table, Tone};
use crate::report::runs::{Run, distinct, grouped};
use crate::results::sweep::{self, Sweep, SweepLine, System, points};

/// Rates that are closer together than this factor get a linear axis.
const LINEAR_SPAN_MAX: u64 = 10;

/// One run of one sweep.
pub(super) struct SweepRun<'a> {
    pub(super) sweep: Sweep,
    pub(super) run: &'a Run<'a, SweepLine>,
    pub(super) points: Vec<points::Point<'a>>,
}

/// All sweeps but `rate`, which has the section of the knee.
pub(super) fn blocks(sweeps: &[SweepRun<'_>]) -> Vec<Block> {
    let shown: Vec<_> = sweeps
        .iter()
        .filter(|sweep_run| sweep_run.sweep != Sweep::Rate)
        .collect();
    if shown.is_empty() {
        return Vec::new();
    }
    let text = "Each sweep varies one thing. A line joins the medians of the trials, and its band is their range. Beside other systems, channels are only in the tables.";
    let mut blocks = vec![Block::Text(text.into())];
    let has_peers = shown.iter().any(|sweep_run| sweep_run.has_peers());
    if has_peers {
        let text = "The systems take turns and get the same checks, but their promises differ:";
        blocks.extend([Block::Text(text.into()), Block::Table(promises(&shown))]);
    }
    for sweep_run in shown {
        blocks.push(Block::Heading(sweep_run.title()));
        blocks.extend(sweep_run.finding().map(Block::Text));
        blocks.extend([
            Block::Charts(sweep_run.charts(&[])),
            Block::Table(sweep_run.table()),
        ]);
    }
    blocks
}

fn promises(sweeps: &[&SweepRun<'_>]) -> Table {
    let mut systems = grouped(sweeps.iter().flat_map(|sweep_run| &sweep_run.run.lines), |line| {
        line.system
    });
    systems.sort_by_key(|lines| lines[0].system);
    let promise = |holds| {
        let (tone, word) = if holds {
            (Tone::Good, "yes")
        } else {
            (Tone::Warning, "no")
        };
        Cell::Verdict(tone, word.into(), String::new())
    };
    let row = |line: &SweepLine| {
        let promises = line.promises;
        let cells = [promises.encryption, promises.acknowledgement, promises.no_loss].map(promise);
        [Cell::text(line.system.label())]
            .into_iter()
            .chain(cells)
            .collect()
    };
    Table {
        id: "promises".into(),
        title: "What each system promises".into(),
        columns: ["System", "Encryption", "Acks", "No loss"]
            .map(String::from)
            .into(),
        keys: 1,
        rows: systems.iter().map(|lines| row(lines[0])).collect(),
        folded: false,
    }
}

impl<'a> SweepRun<'a> {
    /// In the order of the sweeps.
    pub(super) fn all(runs: &'a [Run<'a, SweepLine>]) -> Vec<Self> {
        let sweep_run = |run: &'a Run<'a, SweepLine>| Self {
            sweep: run.lines[0].sweep,
            run,
            points: points::points(run.lines.iter().copied()),
        };
        let mut all: Vec<Self> = runs.iter().map(sweep_run).collect();
        all.sort_by_key(|sweep_run| sweep_run.sweep);
        all
    }

    pub(super) fn title(&self) -> String {
        let title = match self.sweep {
            Sweep::Payload => "Record size",
            Sweep::Rate => "Offered rate",
            Sweep::Requests => "Requests and replies",
            Sweep::Publishers => "Several publishers",
            Sweep::FanIn => "Fan-in",
            Sweep::Topics => "Topics",
            Sweep::Work => "Work queue",
            Sweep::Outstanding => "Publishes in flight",
            Sweep::Shapes => "Sizes and batches",
            Sweep::OpenMessaging => "Keys and shards",
            Sweep::Backlog => "Reading a backlog",
        };
        format!("{title}{}", self.run.suffix)
    }

    /// Whether it has measured other messaging systems than Felix.
    pub(super) fn has_peers(&self) -> bool {
        self.points
            .iter()
            .any(|point| !matches!(point.system, System::Felix | System::Disk))
    }

    /// The points of each line of a chart.
    pub(super) fn curves(&self) -> impl Iterator<Item = &[points::Point<'a>]> {
        self.points
            .chunk_by(|one, next| (one.series, one.system) == (next.series, next.system))
    }

    /// Channels are drawn only alone. They cross no socket, and would squeeze the other lines into a strip.
    fn drawn_curves(&self) -> impl Iterator<Item = &[points::Point<'a>]> {
        let is_alone = self.points.iter().all(|point| point.system == System::Channels);
        self.curves()
            .filter(move |curve| is_alone || curve[0].system != System::Channels)
    }

    /// What the first chart says about the first line of Felix: its peak, or how a latency changes.
    fn finding(&self) -> Option<String> {
        let shown = *self.sweep.figures().first()?;
        let curve = self.curves().find(|curve| curve[0].system == System::Felix)?;
        let stream = if curve[0].series.is_empty() {
            String::new()
        } else {
            format!(" on a {} stream", class_name(curve[0].trials[0].class))
        };
        let told = |point: &points::Point<'_>| {
            Some(format!(
                "{} with {}",
                figure(point, shown)?.full_text(),
                position(point)
            ))
        };
        let title = figure_title(self.sweep, shown);
        if matches!(shown, sweep::Figure::Rate | sweep::Figure::Bytes) {
            // If Felix has several lines, the peak of the first would not be its overall peak.
            let of_felix = self.curves().filter(|curve| curve[0].system == System::Felix);
            if of_felix.count() > 1 {
                return None;
            }
            let best = told(peak(curve, shown)?)?;
            return Some(format!("{title}: Felix{stream} peaks at {best}."));
        }
        let mut measured = curve.iter().filter_map(told);
        Some(format!(
            "{title}: Felix{stream} goes from {} to {}.",
            measured.next()?,
            measured.next_back()?
        ))
    }

    /// What is fixed, where Felix ran, and what the spread is.
    pub(super) fn caption(&self) -> String {
        let felix = self.run.lines.iter().filter(|line| line.system == System::Felix);
        let setups = distinct(felix.map(|line| setup_of_sweep(line))).join(", ");
        let setups = if setups.is_empty() {
            setups
        } else {
            format!(" Felix: {setups}.")
        };
        let outcomes = Outcomes(
            self.run
                .lines
                .iter()
                .map(|line| Outcome::of_sweep(line))
                .collect(),
        );
        let spread = spread_words(self.points.iter().map(|point| point.trials.len()));
        let sums = matches!(
            self.sweep,
            Sweep::Payload | Sweep::Rate | Sweep::Publishers | Sweep::Topics
        );
        let sums = if sums {
            " Rates are sums over the subscribers."
        } else {
            ""
        };
        // Other systems are only measured on this machine.
        let place = if self.has_peers() {
            " Over loopback with its large packets."
        } else {
            ""
        };
        format!(
            "{}.{sums}{setups}{place} {spread}{}",
            capitalized(self.run.lines[0].fixed()),
            outcomes.left_out()
        )
    }

    /// A chart for each figure. The prediction of Little's law is drawn into that of the ack latency.
    pub(super) fn charts(&self, rules: &[(f64, String)]) -> Vec<Chart> {
        let varied = if self.sweep == Sweep::Rate {
            "offered rate"
        } else {
            self.sweep.x_label()
        };
        let chart = |&figure: &sweep::Figure| {
            let mut series: Vec<Series> = self
                .drawn_curves()
                .map(|curve| self.series(curve, figure))
                .collect();
            if figure == sweep::Figure::AckP50 {
                series.extend(self.drawn_curves().map(|curve| Series {
                    name: format!("{}, Little's law", name(&curve[0])),
                    dashes: 2,
                    ..self.series(curve, sweep::Figure::Little)
                }));
            }
            series.retain(|series| {
                series
                    .points
                    .iter()
                    .any(|point| point.y.is_some() || point.marks.failed)
            });
            Chart {
                id: format!("sweep-{}-{}", self.sweep.name(), figure.label()),
                title: format!("{} by {varied}", figure_title(self.sweep, figure)),
                caption: self.caption(),
                plot: Plot::Lines(Lines {
                    x_label: self.sweep.x_label().into(),
                    x_scale: self.scale(),
                    series,
                    rules: rules.to_vec(),
                }),
            }
        };
        let figures = self.sweep.figures().iter();
        figures
            .filter(|figure| **figure != sweep::Figure::Little)
            .map(chart)
            .collect()
    }

    /// A row for each point.
    pub(super) fn table(&self) -> Table {
        let figures = self.sweep.figures();
        let row = |point: &points::Point<'_>| {
            let outcomes = outcomes(point);
            let mut row = vec![Cell::text(name(point)), Cell::number(self.x_unit(), point.x)];
            row.extend(figures.iter().map(|one| Cell::from(figure(point, *one))));
            row.extend([
                Cell::number(Unit::Count, outcomes.usable() as u64),
                outcomes.verdict(),
            ]);
            row
        };
        let mut columns = vec!["system", self.sweep.x_label()];
        columns.extend(
            figures
                .iter()
                .map(|figure| figure.label())
                .chain(["trials", "result"]),
        );
        let heading = |name: &str| {
            if name.starts_with("p5") || name.starts_with("p9") {
                name.into()
            } else {
                capitalized(name)
            }
        };
        Table {
            id: format!("sweep-{}", self.sweep.name()),
            title: format!(
                "All figures of the sweep {}{}",
                self.sweep.name(),
                self.run.suffix
            ),
            columns: columns.into_iter().map(heading).collect(),
            keys: 2,
            rows: self.points.iter().map(row).collect(),
            folded: true,
        }
    }

    fn x_unit(&self) -> Unit {
        if matches!(self.sweep, Sweep::Payload | Sweep::Shapes) {
            Unit::Bytes
        } else {
            Unit::Count
        }
    }

    fn scale(&self) -> Scale {
        let values = || self.points.iter().map(|point| point.x);
        let is_narrow = values().max() <= values().min().map(|low| low.saturating_mul(LINEAR_SPAN_MAX));
        if self.sweep.is_preset() || (self.sweep == Sweep::Rate && is_narrow) {
            Scale::Linear(self.x_unit())
        } else {
            Scale::Logarithmic(self.x_unit())
        }
    }

    /// Colours tell systems and classes apart, and dashes the lines that have the same colour.
    fn series(&self, curve: &[points::Point<'_>], shown: sweep::Figure) -> Series {
        let first = &curve[0];
        let alike = self
            .curves()
            .map(|other| &other[0])
            .filter(|other| colour(other) == colour(first));
        let point = |point: &points::Point<'_>| Point {
            x: point.x as f64,
            y: figure(point, shown),
            marks: outcomes(point).marks(),
        };
        Series {
            name: name(first),
            colour: colour(first),
            dashes: alike.take_while(|other| !std::ptr::eq(*other, first)).count(),
            points: curve.iter().map(point).collect(),
        }
    }
}

/// The name of a point's line, such as `Felix, durable`.
pub(super) fn name(point: &points::Point<'_>) -> String {
    match point.series {
        "" => point.system.label().into(),
        series => format!("{}, {series}", point.system.label()),
    }
}

/// A system has the same colour in every chart.
pub(super) fn colour(point: &points::Point<'_>) -> usize {
    match (point.system, point.trials[0].class) {
        (System::Felix, _) if point.series.is_empty() => 0,
        (System::Felix, Class::Memory) => 0,
        (System::Nats, _) => 1,
        (System::ZmqIpc, _) => 2,
        (System::ZmqTcp, _) => 3,
        (System::Channels | System::Disk, _) => 4,
        (System::Felix, Class::Durable) => 5,
        (System::JetStream, _) => 6,
        (System::Felix, Class::Quorum) => 7,
    }
}

pub(super) fn outcomes(point: &points::Point<'_>) -> Outcomes {
    Outcomes(
        point
            .trials
            .iter()
            .map(|trial| Outcome::of_sweep(trial))
            .collect(),
    )
}

/// A figure of a point, over its usable trials.
pub(super) fn figure(point: &points::Point<'_>, figure: sweep::Figure) -> Option<Figure> {
    use sweep::Figure::{
        AckP50, AckP99, Bytes, CatchUpAckP99, CatchUpRate, Cpu, Little, P50, P99, P999, Rate, Unevenness,
    };
    let unit = match figure {
        Rate | CatchUpRate => Unit::PerSecond,
        Bytes => Unit::BytesPerSecond,
        Unevenness => Unit::Share,
        P50 | P99 | P999 | AckP50 | AckP99 | Little | Cpu | CatchUpAckP99 => Unit::Nanoseconds,
    };
    let usable = point.trials.iter().filter(|trial| trial.is_usable());
    Figure::of_trials(unit, usable.filter_map(|trial| figure.of(&trial.figures)))
}

/// What a figure is in this sweep.
pub(super) fn figure_title(sweep: Sweep, figure: sweep::Figure) -> String {
    use sweep::Figure::{
        AckP50, AckP99, Bytes, CatchUpAckP99, CatchUpRate, Cpu, Little, P50, P99, P999, Rate, Unevenness,
    };
    match figure {
        Rate if sweep == Sweep::Requests => "Replies per second".into(),
        Rate if sweep == Sweep::Outstanding => "Acks per second".into(),
        Rate => "Deliveries per second".into(),
        P50 | P99 | P999 if sweep == Sweep::Requests => format!("Round trip ({})", figure.label()),
        P50 | P99 | P999 => format!("Latency ({})", figure.label()),
        AckP50 => "Ack latency (p50)".into(),
        AckP99 => "Ack latency (p99)".into(),
        CatchUpRate => "Deliveries per second while catching up".into(),
        CatchUpAckP99 => "Ack latency (p99) while catching up".into(),
        Cpu => "Processor time per delivery".into(),
        Bytes | Little | Unevenness => capitalized(figure.label()),
    }
}

/// Where on its sweep a point lies, such as `records of 4 KiB` or `8 workers`.
pub(super) fn position(point: &points::Point<'_>) -> String {
    let x = point.sweep.show_x(point.x);
    let label = point.sweep.x_label();
    match (point.sweep, point.x) {
        (Sweep::Payload | Sweep::Shapes, _) => format!("records of {x}"),
        (Sweep::Outstanding, 1) => "1 publish in flight".into(),
        (_, 1) => format!("1 {}", label.trim_end_matches('s')),
        _ => format!("{x} {label}"),
    }
}

/// The point with the highest median of a figure. One without that figure is only chosen if none has it.
pub(super) fn peak<'p, 'a>(
    curve: &'p [points::Point<'a>],
    shown: sweep::Figure,
) -> Option<&'p points::Point<'a>> {
    let value = |point: &points::Point<'_>| figure(point, shown).map_or(-1.0, |figure| figure.value);
    curve
        .iter()
        .max_by(|one, other| value(one).total_cmp(&value(other)))
}

/// All conditions of a point, as a sentence.
pub(super) fn conditions(point: &points::Point<'_>) -> String {
    let parts = [&position(point), point.series, point.trials[0].fixed()];
    let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    capitalized(&parts.join("; ")) + "."
}
