//! Tests of whole reports, from result lines to each format. All figures are made up.

use felix_latency::Class;
use felix_latency::outcome::ResultLine;
use serde_json::json;

use super::model::{Block, Lines, Plot, Table};
use super::output::markdown::Folders;
use super::*;
use crate::results::Header;
use crate::results::comparison::ComparisonLine;
use crate::results::sweep::{Sweep, SweepLine, System};

fn row(session: &str, batch: u64) -> ResultLine {
    let mut line = results::tests::row(session);
    line.target = "embedded".into();
    line.workload.value_bytes = 256;
    let result = &mut line.result;
    result.payload_bytes = 256;
    result.fanout = 1;
    result.batch = batch;
    result.records = 10_000;
    result.p50_nanoseconds = 20_000;
    result.p99_nanoseconds = 40_000;
    result.delivered_per_second = 1_000;
    result.delivered_bytes_per_second = 256_000;
    line.detail.percentiles = vec![(0.5, 20_000), (0.99, 40_000)];
    line
}

fn rows(lines: impl IntoIterator<Item = ResultLine>) -> Vec<Line> {
    lines.into_iter().map(|line| Line::Latency(line.into())).collect()
}

fn trial(sweep: Sweep, system: System, x: u64, value: f64) -> SweepLine {
    let mut line = SweepLine::example(sweep, system, x);
    line.header.session = sweep.name().into();
    line.figures.records_per_second = Some(value);
    line.figures.p99_nanoseconds = Some(value);
    line
}

fn trials(lines: impl IntoIterator<Item = SweepLine>) -> Vec<Line> {
    lines.into_iter().map(|line| Line::Sweep(line.into())).collect()
}

fn comparison(unit: &str, [low, ratio, high]: [f64; 3]) -> ComparisonLine {
    let mut line = json!({
        "name": format!("{unit}/{ratio}"), "section": "durable", "workload": "4 KiB", "figure": "throughput", "against": "JetStream",
        "unit": unit, "mtu": 1500, "differs": "It syncs later.", "warnings": [],
        "measured": {"felix": 2e6, "other": 1e6, "ratio": ratio, "low": low, "high": high, "pairs": 7},
    });
    let header = serde_json::to_value(Header::new("comparison")).unwrap();
    line.as_object_mut()
        .unwrap()
        .extend(header.as_object().unwrap().clone());
    serde_json::from_value(line).unwrap()
}

fn latest(lines: &[Line]) -> Report {
    sections::report(&Runs::choose(lines, Choice::Latest), None)
}

fn text(lines: &[Line]) -> String {
    markdown::document(&latest(lines), &Folders::default())
}

fn line_chart<'a>(report: &'a Report, id: &str) -> &'a Lines {
    let Plot::Lines(lines) = &report.charts().find(|chart| chart.id == id).unwrap().plot else {
        panic!("{id} has bars");
    };
    lines
}

fn tables(report: &Report) -> impl Iterator<Item = &Table> {
    report.blocks().filter_map(|block| {
        if let Block::Table(table) = block {
            Some(table)
        } else {
            None
        }
    })
}

#[track_caller]
fn assert_says(text: &str, sentences: &[&str]) {
    for sentence in sentences {
        assert!(text.contains(sentence), "{sentence}\n{text}");
    }
}

#[test]
fn the_answer_names_class_and_brokers_and_its_figures_have_their_spread() {
    let mut lines = [row("a", 1), row("a", 1), row("a", 1), row("a", 64)];
    lines[0].result.p50_nanoseconds = 90_000;
    lines[1].result.p50_nanoseconds = 30_000;
    for line in &mut lines {
        line.workload.class = Class::Quorum;
        line.target = crate::servers::broker::OWN_CLUSTER.into();
    }
    let expected = [
        "**On a quorum stream with three brokers, Felix has a median latency as low as 30.0 µs and delivers up to 1,000 records/s or 256 kB/s.**",
        "| Lowest median latency | 30.0 µs (20.0–90.0 µs) | Records of 256 B, one at a time, to 1 subscriber. |",
        "| Most data per second | 256 kB/s | Records of 256 B, in batches of 64, to 1 subscriber. |",
        "The figures come from all 4 trials, in which",
    ];
    assert_says(&text(&rows(lines)), &expected);
}

#[test]
fn a_run_in_a_cluster_names_its_brokers_and_tcp_does_not_replace_udp() {
    let [mut udp, mut tcp] = ["udp", "tcp"].map(|session| row(session, 1));
    udp.target = "somewhere:5000".into();
    tcp.target = udp.target.clone();
    tcp.environment.brokers = Some(5);
    tcp.environment.transport = Some("tcp".into());
    assert_says(
        &text(&rows([udp.clone()])),
        &["On a memory stream at somewhere:5000, Felix"],
    );
    let expected = [
        "On a memory stream with 5 brokers over TCP, Felix",
        "### Latency of a memory stream over TCP\n",
        "### Latency of a memory stream\n",
    ];
    assert_says(&text(&rows([udp, tcp])), &expected);
}

#[test]
fn sections_without_data_are_left_out() {
    let ids = |lines: &[Line]| -> Vec<String> {
        latest(lines)
            .sections
            .into_iter()
            .map(|section| section.id)
            .collect()
    };
    assert_eq!(ids(&rows([row("a", 1)])), ["matrix", "machine"]);
    let mut lines = trials([trial(Sweep::FanIn, System::Felix, 1, 5.0)]);
    assert_eq!(ids(&lines), ["sweeps", "machine"]);
    lines.extend(trials([
        trial(Sweep::FanIn, System::Nats, 1, 5.0),
        trial(Sweep::Rate, System::Felix, 1, 5.0),
    ]));
    lines.extend(rows([row("a", 1)]));
    assert_eq!(ids(&lines), ["knee", "sweeps", "systems", "matrix", "machine"]);
}

#[test]
fn the_latest_run_of_each_subject_is_shown_unless_others_are_asked_for() {
    let [mut new, old, mut durable] = ["new", "old", "durable"].map(|session| row(session, 1));
    new.started_at = "2026-02-01T00:00:00Z".into();
    durable.workload.class = Class::Durable;
    let mut lines = rows([new, old, durable]);
    lines.extend(trials(
        [Sweep::Work, Sweep::FanIn].map(|sweep| trial(sweep, System::Felix, 1, 5.0)),
    ));
    let shown = |choice| {
        let runs = Runs::choose(&lines, choice);
        let mut ids: Vec<_> = runs
            .headers()
            .iter()
            .map(|header| header.session.clone())
            .collect();
        ids.sort();
        ids
    };
    assert_eq!(shown(Choice::Latest), ["durable", "fan-in", "new", "work"]);
    assert_eq!(shown(Choice::All), ["durable", "fan-in", "new", "old", "work"]);
    let ids = ["ol".to_owned()];
    assert_eq!(shown(Choice::Ids(&ids)), ["old"]);
    let all = markdown::document(
        &sections::report(&Runs::choose(&lines, Choice::All), None),
        &Folders::default(),
    );
    assert_says(
        &all,
        &[
            "memory stream, run new\n",
            "memory stream, run old\n",
            "durable stream\n",
            "different builds or machines",
        ],
    );
}

#[test]
fn invalid_and_failed_trials_are_in_no_figure_and_are_told() {
    let mut lines = [100.0, 300.0, 9e9, 9e9].map(|value| trial(Sweep::FanIn, System::Felix, 1, value));
    lines[0].warnings.push("a busy machine".into());
    lines[2].invalid = Some("too late".into());
    lines[3].failure = Some("7 lost".into());
    let lines = trials(lines);
    let report = latest(&lines);
    let point = line_chart(&report, "sweep-fan-in-records-s")
        .points()
        .next()
        .unwrap();
    assert_eq!(point.y.unwrap().full_text(), "200/s (100–300/s)");
    assert_eq!(point.marks.words(), ["warning", "failed run"]);
    let told = [
        "The figures come from 2 of 4 trials",
        "1 of 4 trials failed",
        "left out of figures and charts: 1 of 4",
        "| failed in 1 of 4, invalid in 1 of 4: 7 lost; too late; a busy machine |",
    ];
    assert_says(&text(&lines), &told);
    assert_says(
        &svg::file(report.charts().next().unwrap()),
        &["left out: 1 of 4", "class=\"failed\""],
    );
}

#[test]
fn a_failed_row_says_why_and_has_no_chart() {
    let mut line = row("a", 64);
    line.result.passed = false;
    line.result.lost = 1300;
    line.detail.failure = Some("nothing arrived for 15 s".into());
    let lines = rows([line]);
    assert_says(
        &text(&lines),
        &[
            "No trial of Felix has a figure",
            "failed: nothing arrived for 15 s; 1,300 lost",
        ],
    );
    assert_eq!(latest(&lines).charts().count(), 0);
}

#[test]
fn throughput_is_shown_without_latencies_since_these_are_the_time_in_buffers() {
    let mut line = row("a", 64);
    line.result.p50_nanoseconds = 1_383_071_700;
    assert!(!text(&rows([line])).contains("1.38"));
}

#[test]
fn the_knee_is_named_and_the_points_above_it_are_marked() {
    let lines = trials([1000, 2000, 3000].map(|rate| SweepLine {
        backlog: rate > 2000,
        ..trial(Sweep::Rate, System::Felix, rate, 500.0 * rate as f64)
    }));
    assert_says(
        &text(&lines),
        &["The knee of Felix lies between 2,000 and 3,000 records/s"],
    );
    let report = latest(&lines);
    let chart = line_chart(&report, "sweep-rate-p99");
    assert_eq!(
        Vec::from_iter(chart.points().map(|point| point.marks.backlog)),
        [false, false, true]
    );
    assert_eq!(chart.rules[0].0, 2500.0);
}

#[test]
fn each_system_has_a_bar_at_its_own_best_point_with_its_promises() {
    let measured = [
        (System::Felix, 1, 5.0),
        (System::Felix, 2, 7.0),
        (System::ZmqTcp, 1, 9.0),
        (System::ZmqTcp, 2, 8.0),
    ];
    let report = latest(&trials(
        measured.map(|(system, x, value)| trial(Sweep::FanIn, system, x, value)),
    ));
    let finding = "Deliveries per second: Felix peaks at 7/s with 2 publishers.";
    assert_says(&html::page(&report), &[finding]);
    let chart = report
        .charts()
        .find(|chart| chart.id == "systems-fan-in-records-s")
        .unwrap();
    assert_eq!(
        Vec::from_iter(chart.plot.figures().iter().map(|figure| figure.value)),
        [7.0, 9.0]
    );
    assert_says(
        &svg::file(chart),
        &["With 1 publisher; not encrypted, no acks, may lose records."],
    );
}

#[test]
fn a_comparison_is_ahead_only_if_its_whole_interval_is_on_the_better_side() {
    for (unit, interval, standing) in [
        ("perSecond", [1.5, 2.0, 2.5], "Better than JetStream: "),
        ("nanoseconds", [1.5, 2.0, 2.5], "Worse than JetStream: "),
        ("nanoseconds", [0.4, 0.5, 0.6], "Better than JetStream: "),
        (
            "perSecond",
            [0.9, 2.0, 2.5],
            "No clear difference from JetStream: ",
        ),
    ] {
        let page = html::page(&latest(&[Line::Comparison(comparison(unit, interval).into())]));
        let spread = format!("{:.2}–{:.2}×", interval[0], interval[2]);
        assert_says(
            &page,
            &[
                standing,
                &spread,
                "Throughput against JetStream: ",
                "It syncs later.",
                "On a durable stream with one broker",
            ],
        );
    }
}

#[test]
fn every_latency_row_of_the_matrix_has_a_curve_that_looks_like_no_other() {
    let preset = felix_latency::row::preset(felix_latency::row::Preset::Full);
    let lines = rows(preset.iter().filter(|one| one.is_latency()).map(|one| {
        let mut line = row("a", 1);
        line.result.payload_bytes = one.payload.into();
        line.result.fanout = one.fanout.into();
        line.workload.value_bytes = one.value_bytes() as u64;
        line
    }));
    let report = latest(&lines);
    let series = &line_chart(&report, "matrix-memory-latency-by-percentile").series;
    assert_eq!(
        runs::distinct(series.iter().map(|one| (one.colour, one.dashes))).len(),
        lines.len()
    );
}

#[test]
fn every_format_escapes_text_from_outside_and_has_every_table() {
    const TEXT: &str = "<i>\"|\n";
    let mut line = row(TEXT, 1);
    line.target = TEXT.into();
    line.environment.cpu_model = TEXT.into();
    line.detail.warnings.push(TEXT.into());
    let mut lines = rows([line]);
    lines.extend(trials([SweepLine {
        series: TEXT.into(),
        ..trial(Sweep::FanIn, System::Nats, 1, 5.0)
    }]));
    let mut compared = comparison("perSecond", [1.0; 3]);
    compared.workload = TEXT.into();
    compared.against = TEXT.into();
    compared.differs = Some(TEXT.into());
    lines.push(Line::Comparison(compared.into()));
    let report = sections::report(&Runs::choose(&lines, Choice::Latest), Some(TEXT));
    let folders = Folders {
        charts: Some(String::new()),
        tables: None,
    };
    let page = html::page(&report);
    let document = markdown::document(&report, &folders);
    let charts: String = report.charts().map(svg::file).collect();
    for format in [&page, &document, &charts] {
        assert!(
            !format.contains("<i>") && format.contains("&lt;i&gt;"),
            "{format}"
        );
    }
    assert!(!document.contains("\"|"), "{document}");
    for outside in ["<script", "http:", "https:", "url(", "@import"] {
        assert!(!page.contains(outside), "{outside}");
    }
    let with_headlines = tables(&report).count() + 1;
    assert_eq!(page.matches("<table ").count() + 1, with_headlines);
    assert_eq!(document.matches("\n|-").count(), with_headlines);
    assert_eq!(csv::files(&report).unwrap().len(), with_headlines);
}

#[test]
fn markdown_finds_its_charts_wherever_they_are() {
    let root = tempfile::tempdir().unwrap();
    for folder in ["a/b", "c"] {
        std::fs::create_dir_all(root.path().join(folder)).unwrap();
    }
    let links = ["a", "a/b", "c"]
        .map(|folder| link(&root.path().join("a/page.md"), &root.path().join(folder)).unwrap());
    assert_eq!(links, ["", "b/", "../c/"]);
}

#[test]
fn the_lowest_ratio_decides_whether_felix_needs_a_weaker_mode() {
    let weaker = |ratio| ComparisonLine {
        section: results::comparison::Section::WeakerPromise,
        bound: Some(0.8),
        ..comparison("perSecond", ratio)
    };
    let beside_a_good_one = |line: ComparisonLine| {
        text(&[weaker([1.9, 2.0, 2.1]), line].map(|line| Line::Comparison(line.into())))
    };
    let met = beside_a_good_one(weaker([0.85, 0.9, 1.0]));
    assert_says(&met, &["keeps 0.90× of the throughput or more", "needs no mode"]);
    assert!(!met.contains("not certain"), "{met}");
    assert_says(
        &beside_a_good_one(weaker([0.7, 0.8, 0.9])),
        &["needs no mode", "not certain"],
    );
    assert_says(
        &beside_a_good_one(weaker([0.4, 0.5, 0.6])),
        &["keeps only 0.50×", "It has none.**"],
    );
    let failed = ComparisonLine {
        measured: None,
        ..weaker([1.0; 3])
    };
    assert_says(&beside_a_good_one(failed), &["no verdict"]);
}

#[test]
fn the_short_form_leads_with_nats_without_tls_names_its_wins_and_links_its_tables() {
    let lines = [
        ("1to1-256/nats", "256 B", "core NATS with TLS", [4.0, 5.0, 6.0]),
        (
            "1to1-4096/nats-plain",
            "4 KiB",
            "core NATS without TLS",
            [0.8, 0.9, 1.1],
        ),
        (
            "1to1-1024/nats-plain",
            "1 KiB",
            "core NATS without TLS",
            [0.6, 0.7, 0.8],
        ),
    ]
    .map(|(name, workload, against, interval)| {
        let line = ComparisonLine {
            name: format!("layout2/{name}"),
            workload: workload.into(),
            against: against.into(),
            section: results::comparison::Section::Memory,
            ..comparison("bytesPerSecond", interval)
        };
        Line::Comparison(line.into())
    });
    let short = sections::short::report(&Runs::choose(&lines, Choice::Latest), None);
    let folders = Folders {
        charts: Some("f/".into()),
        tables: Some("f/".into()),
    };
    let page = markdown::document(&short, &folders);
    let expected = [
        "**1 KiB: Felix delivers 2.00 MB/s, which is 0.70× (0.60–0.80×) the throughput of core NATS without TLS.**",
        "## Comparisons that NATS clearly wins\n\n- 1 KiB: 0.70× the throughput of core NATS without TLS\n\n",
        "(f/comparison-felix-and-nats.csv)",
    ];
    assert_says(&page, &expected);
    assert!(!page.contains('|'), "{page}");
    assert_eq!(csv::files(&short).unwrap()[0].0, "comparison-felix-and-nats");
    let bars = short.charts().next().unwrap().plot.figures();
    assert_eq!(Vec::from_iter(bars.iter().map(|bar| bar.value)), [0.7, 0.9, 5.0]);
}

#[test]
fn a_chart_has_literal_colours_a_line_across_an_invalid_point_and_no_channels() {
    let mut lines = Vec::from([1, 8, 64].map(|x| trial(Sweep::FanIn, System::Felix, x, 5.0)));
    lines[1].invalid = Some("late".into());
    lines.push(trial(Sweep::FanIn, System::Channels, 1, 500.0));
    let chart = svg::file(latest(&trials(lines)).charts().next().unwrap());
    assert_says(&chart, &["<polyline", ".card { fill: #ffffff;"]);
    assert!(!chart.contains("var(") && !chart.contains("channels"), "{chart}");
}
