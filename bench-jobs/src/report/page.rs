//! The HTML page: the headline results, then the tests behind them, then where they ran. Nothing is fetched, no script runs, and all
//! text from outside is escaped.

use felix_latency::environment::UDP_BUFFER_ASKED_BYTES;
use felix_latency::outcome::ResultLine;
use felix_latency::units::{count, grouped, memory, size, time, volume};

use super::curves;
use super::html::escape;
use super::tables::{LATENCY, THROUGHPUT, common_batch, name, table};
use crate::cli::Class;

const STYLE: &str = include_str!("page.css");

/// The whole page for the results of one or more runs. `note` says what the results cannot know.
pub(super) fn page(lines: &[ResultLine], note: Option<&str>) -> String {
    let note = note.map_or_else(String::new, |note| {
        format!("<p class=\"about\">{}</p>\n", escape(note))
    });
    let runs: Vec<_> = lines.chunk_by(|one, next| one.session == next.session).collect();
    let title = match runs.as_slice() {
        [run] => format!("Felix benchmark, {}", day(run)),
        runs => format!("Felix benchmark, {} runs", runs.len()),
    };
    let runs: String = runs
        .iter()
        .enumerate()
        .map(|(number, run)| section(run, number))
        .collect();
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n\
         <title>{}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n<main>\n<h1>Felix benchmark</h1>\n{note}{runs}</main>\n\
         </body>\n</html>\n",
        escape(&title)
    )
}

/// One run.
fn section(run: &[ResultLine], number: usize) -> String {
    let latency: Vec<_> = run.iter().filter(|test| test.is_latency()).collect();
    let throughput: Vec<_> = run.iter().filter(|test| !test.is_latency()).collect();
    let parts = [
        about(run),
        verdict(run),
        highlights(&latency, &throughput),
        latency_part(&latency, number),
        throughput_part(&throughput, number),
        environment(run, number),
    ];
    format!("<article>\n{}\n</article>\n", parts.join("\n"))
}

/// When and on what.
fn about(run: &[ResultLine]) -> String {
    let Some(first) = run.first() else {
        return String::new();
    };
    let broker = match first.target.as_str() {
        "embedded" => "a broker in the same process".to_owned(),
        crate::broker::OWN_CLUSTER => "three brokers on the same machine".to_owned(),
        address => format!("the broker at {address}"),
    };
    let machine = &first.environment;
    let class = match first.workload.class {
        Class::Memory => "memory",
        Class::Durable => "durable",
        Class::Quorum => "quorum",
    };
    let text = format!(
        "{}, a {class} stream, with {broker}, on {} × {}",
        day(run),
        machine.cpus,
        machine.cpu_model
    );
    format!(r#"<p class="about">{}</p>"#, escape(&text))
}

/// The day of a run, in UTC.
fn day(run: &[ResultLine]) -> String {
    let started = run
        .iter()
        .map(|test| &test.started_at)
        .find(|started| !started.is_empty());
    let Some(started) = started else {
        return "not started".into();
    };
    let parsed = started.parse::<jiff::Timestamp>();
    parsed.map_or_else(
        |_| started.clone(),
        |time| time.strftime("%-d %B %Y, %H:%M UTC").to_string(),
    )
}

fn verdict(run: &[ResultLine]) -> String {
    let failed = run.iter().filter(|test| !test.result.passed).count();
    let verdict = match (failed, run.len()) {
        (0, 1) => {
            r#"<p class="verdict ok">The test passed: every record arrived once, in order and unchanged.</p>"#
                .into()
        }
        (0, all) => format!(
            r#"<p class="verdict ok">All {all} tests passed: every record arrived once, in order and unchanged.</p>"#
        ),
        (failed, all) => {
            format!(r#"<p class="verdict bad">{failed} of {all} tests failed. The tables say why.</p>"#)
        }
    };
    let debug = run.iter().any(|test| test.environment.profile == "debug");
    let warning = r#"<p class="verdict bad">This was a debug build, which is many times slower than a release build.</p>"#;
    let invalid = match run.iter().filter(|test| test.detail.invalid().is_some()).count() {
        0 => String::new(),
        invalid => format!(
            r#"<p class="verdict bad">Invalid, and left out of figures and charts: {invalid} of {}. The tables say why.</p>"#,
            run.len()
        ),
    };
    format!("{verdict}{invalid}{}", if debug { warning } else { "" })
}

/// The best figures, and what they are about.
fn highlights(latency: &[&ResultLine], throughput: &[&ResultLine]) -> String {
    let (latency, throughput) = (passed(latency), passed(throughput));
    let mut cards = Vec::new();
    if let Some(best) = latency.iter().min_by_key(|test| test.result.p50_nanoseconds) {
        cards.push((
            "Lowest median latency",
            time(best.result.p50_nanoseconds),
            format!(
                "{}. 99 % of them took {} or less.",
                conditions(best),
                time(best.result.p99_nanoseconds)
            ),
        ));
    }
    if let Some(best) = throughput
        .iter()
        .max_by_key(|test| test.result.delivered_per_second)
    {
        cards.push((
            "Most records per second",
            count(best.result.delivered_per_second),
            format!("{}.", conditions(best)),
        ));
    }
    if let Some(best) = throughput
        .iter()
        .max_by_key(|test| test.result.delivered_bytes_per_second)
    {
        cards.push((
            "Most data per second",
            volume(best.result.delivered_bytes_per_second),
            format!("{}.", conditions(best)),
        ));
    }
    let cards: String = cards
        .iter()
        .map(|(name, figure, text)| {
            format!("<div><dt>{name}</dt><dd><strong>{figure}</strong> {text}</dd></div>")
        })
        .collect();
    if cards.is_empty() {
        cards
    } else {
        format!(r#"<dl class="highlights">{cards}</dl>"#)
    }
}

fn passed<'a>(tests: &[&'a ResultLine]) -> Vec<&'a ResultLine> {
    tests.iter().copied().filter(|test| test.is_usable()).collect()
}

/// Describes the conditions under which a figure was measured.
fn conditions(test: &ResultLine) -> String {
    let how = match test.result.batch {
        1 => "published one at a time".to_owned(),
        batch => format!("published in batches of {}", grouped(batch)),
    };
    let whom = match (test.result.fanout, test.result.batch) {
        (1, _) => "one subscriber".to_owned(),
        (many, 1) => format!("{} subscribers", grouped(many)),
        (many, _) => format!("{} subscribers, all deliveries counted", grouped(many)),
    };
    format!("Records of {}, {how}, to {whom}", size(test.workload.value_bytes))
}

fn latency_part(tests: &[&ResultLine], number: usize) -> String {
    if tests.is_empty() {
        return String::new();
    }
    let note = if tests.iter().any(|test| test.workload.rate.is_some()) {
        "Time from publishing a record to its delivery. In tests with a rate it counts from the record's intended send time. In others, \
         the next record is published when the last one is acknowledged."
    } else if tests
        .iter()
        .any(|test| test.workload.pacing == "ack-and-delivery")
    {
        "Time from publishing a record to its delivery. The next record is published when the last one is acknowledged and all \
         subscribers have it."
    } else {
        "Time from publishing a record to its delivery. The next record is published when the last one is acknowledged."
    };
    format!(
        "<section aria-labelledby=\"latency-{number}\">\n<h2 id=\"latency-{number}\">Latency</h2>\n<p>{note}</p>\n{}\n{}\n</section>",
        curves::figure(tests, name).unwrap_or_default(),
        table(tests, &LATENCY)
    )
}

fn throughput_part(tests: &[&ResultLine], number: usize) -> String {
    if tests.is_empty() {
        return String::new();
    }
    let batches = common_batch(tests).map_or_else(
        || "in batches".to_owned(),
        |batch| format!("in batches of {}", grouped(batch)),
    );
    format!(
        "<section aria-labelledby=\"throughput-{number}\">\n<h2 id=\"throughput-{number}\">Throughput</h2>\n\
         <p>Records are published {batches}, as fast as they can be delivered without loss. The rates are those of all subscribers together. \
         Processor time is that of the benchmark, and of the broker if it runs in the same process.</p>\n\
         {}\n</section>",
        table(tests, &THROUGHPUT)
    )
}

fn environment(run: &[ResultLine], number: usize) -> String {
    let Some(last) = run.last() else {
        return String::new();
    };
    let machine = &last.environment;
    let asked = UDP_BUFFER_ASKED_BYTES as u64;
    let granted = |bytes: u64| {
        if bytes >= asked {
            memory(bytes)
        } else {
            format!(
                "{} of the {} that the benchmark asks for",
                memory(bytes),
                memory(asked)
            )
        }
    };
    let limit = match machine.memory_limit_bytes {
        0 => "none".to_owned(),
        bytes => memory(bytes),
    };
    let facts = [
        ("Processors", format!("{} × {}", machine.cpus, machine.cpu_model)),
        ("Memory limit", limit),
        ("Kernel", machine.kernel.clone()),
        ("Node", machine.node.clone()),
        (
            "UDP receive buffer of the client",
            granted(machine.udp_receive_granted_bytes),
        ),
        (
            "UDP send buffer of the client",
            granted(machine.udp_send_granted_bytes),
        ),
        ("Largest QUIC datagram", format!("{} B", grouped(machine.mtu))),
        (
            "felix-bench",
            format!(
                "{} ({}), {} build",
                last.tool.version, last.tool.commit, machine.profile
            ),
        ),
        ("Run", last.session.clone()),
    ];
    let facts: String = facts
        .iter()
        .map(|(name, value)| format!("<div><dt>{name}</dt><dd>{}</dd></div>", escape(value)))
        .collect();
    format!(
        "<section aria-labelledby=\"machine-{number}\">\n<h2 id=\"machine-{number}\">Where it was measured</h2>\n\
         <dl class=\"facts\">{facts}</dl>\n</section>"
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::result;
    use super::*;
    use felix_latency::row;

    #[test]
    fn a_page_stands_alone_and_escapes_what_it_was_given() {
        let mut slow = result("a", 64, true);
        slow.environment.cpu_model = "<script>x</script>".into();
        slow.detail.warnings = vec!["<b>".into()];
        let page = page(&[result("a", 1, true), slow], None);
        for outside in ["<script", "http:", "https:", "url(", "@import"] {
            assert!(!page.contains(outside), "{outside}");
        }
        assert!(page.contains("&lt;script&gt;") && page.contains("&lt;b&gt;"));
        assert!(page.contains("All 2 tests passed"));
    }

    #[test]
    fn the_headline_says_what_it_is_about_in_words() {
        let page = page(&[result("a", 1, true), result("a", 64, true)], None);
        for said in [
            "<strong>20.0 µs</strong> Records of 256 B, published one at a time, to one subscriber. 99 % of them took 40.0 µs or less.",
            "<strong>1,000</strong> Records of 256 B, published in batches of 64, to one subscriber.",
            "<strong>256 kB</strong>",
        ] {
            assert!(page.contains(said), "{said}");
        }
    }

    #[test]
    fn throughput_is_shown_without_latencies_since_these_are_the_time_in_buffers() {
        let mut test = result("a", 64, true);
        test.result.p50_nanoseconds = 1_383_071_700;
        let page = page(&[test], None);
        assert!(!page.contains("1.38 s") && !page.contains("1383"));
    }

    #[test]
    fn a_failed_test_says_why_and_has_no_bar() {
        let mut test = result("a", 64, false);
        test.result.lost = 1300;
        test.detail.failure = Some("nothing arrived for 15 s".into());
        let page = page(&[test], None);
        assert!(page.contains("1 of 1 tests failed"));
        assert!(page.contains("<b>failed</b>: nothing arrived for 15 s; 1,300 lost"));
        assert!(!page.contains("--share:") && !page.contains("highlights\">"));
    }

    #[test]
    fn every_latency_test_of_the_matrix_has_a_curve_of_its_own() {
        let latency = row::preset(row::Preset::Full)
            .into_iter()
            .filter(row::Row::is_latency);
        let tests: Vec<_> = latency
            .map(|row| {
                let mut test = result("a", 1, true);
                test.workload.value_bytes = row.value_bytes() as u64;
                (test.result.fanout, test.result.records) = (row.fanout.into(), row.total);
                test
            })
            .collect();
        let page = page(&tests, None);
        let mut looks: Vec<_> = page
            .split("<polyline ")
            .skip(1)
            .filter_map(|curve| curve.split(" points").next())
            .collect();
        looks.sort_unstable();
        looks.dedup();
        assert_eq!(looks.len(), tests.len());
        for colour in 0..curves::COLOURS {
            assert!(STYLE.contains(&format!(".c{colour} ")), "c{colour}");
        }
    }

    #[test]
    fn the_class_of_the_stream_and_the_note_are_told() {
        let mut test = result("a", 1, true);
        test.workload.class = Class::Quorum;
        let page = page(&[test], Some("3 <brokers>"));
        assert!(page.contains("a quorum stream") && page.contains("3 &lt;brokers&gt;"));
    }

    #[test]
    fn runs_stay_apart() {
        let page = page(&[result("old", 1, true), result("new", 1, true)], None);
        assert_eq!(page.matches("<article>").count(), 2);
        assert!(page.contains("2 runs") && page.contains("id=\"latency-1\""));
    }
}
