//! Tests of the table, with commands that only print figures.

use std::path::Path;

use serde_json::{Value, json};

use super::against::Against;
use super::commands::{Compared, Group};
use super::figure::Figure;
use super::lines::{Names, Runs};
use super::sides::Sides;
use super::*;
use crate::experiments::judge::Pairs;
use crate::experiments::markdown;
use crate::experiments::rounds::Contender;
use crate::plan::{Target, Transport};
use crate::results::comparison::ComparisonLine;
use crate::results::{self, Header, Line};

fn args(directory: &Path) -> TableArgs {
    TableArgs {
        only: Vec::new(),
        list: false,
        strict: true,
        short: false,
        mtu: vec![loopback::USUAL_MTU],
        pairs: Some(3),
        seconds: 1.0,
        data_dir: directory.into(),
        output: directory.join("table.md"),
        json: directory.join("table.jsonl"),
        broker: None,
        nats_server: None,
        seed: Some(1),
    }
}

fn names(name: &str) -> Names {
    Names {
        name: name.into(),
        section: Section::Patterns,
        title: if name == "x" { "case x" } else { "case y" },
        mtu: loopback::USUAL_MTU,
        transport: Transport::Udp,
        against: Against::target(Target::Nats),
    }
}

fn group(commands: &[&str], compared: &[(&str, Sides)]) -> Group {
    let compared = compared.iter().map(|&(name, sides)| Compared {
        names: names(name),
        figures: vec![(Figure::Bytes, Some(0.8))],
        sides,
    });
    Group {
        contenders: commands.iter().map(|&line| Contender::new(line.into())).collect(),
        compared: compared.collect(),
    }
}

fn text_of(figure: Figure, pairs: &[[Value; 2]]) -> String {
    let runs = Runs {
        pairs: Pairs(pairs.into()),
        ways: Vec::new(),
    };
    markdown::row(&lines::line(Header::new("comparison"), &names("x"), figure, None, Ok(&runs)).1)
}

#[tokio::test]
async fn comparisons_become_lines_with_their_bounds_and_keep_their_runs() {
    let directory = tempfile::tempdir().unwrap();
    let args = args(directory.path());
    let mut table = Table::new(&args, 1);
    let own = r#"echo '{"deliveredBytesPerSecond": 9e8, "cpuSecondsPerGigabyte": 2}'"#;
    let nats = r#"echo '{"deliveredBytesPerSecond": 1e9, "cpuSecondsPerGigabyte": 1}'"#;
    let compared = [
        ("x", Sides::Runs { own: 0, other: 1 }),
        ("y", Sides::Runs { own: 0, other: 2 }),
    ];
    table
        .measure(group(&[own, nats, "exit 1"], &compared), 3)
        .await
        .unwrap();
    let text = std::fs::read_to_string(&args.output).unwrap();
    let line = "| case x | nats | 900 MB/s | 1000 MB/s | 0.900 | 0.900 to 0.900 | 2.000 (2.000 to 2.000) | ≥ 0.80 | yes |";
    assert!(text.contains(line), "{text}");
    assert!(text.contains("| case y | nats | not measured"), "{text}");
    let runs = std::fs::read_to_string(&args.json).unwrap();
    assert_eq!(runs.matches(r#""comparison":"x""#).count(), 3, "{runs}");
    let [x, y] = &result_lines(&args.json)[..] else {
        panic!("{runs}")
    };
    assert_eq!(
        (x.against.as_str(), x.figure.as_str()),
        ("core NATS with TLS", "throughput")
    );
    assert_eq!((x.meets_bound(), y.meets_bound()), (Some(true), None));
    assert!(y.failure.as_ref().unwrap().contains("exit status: 1"));
    let verdict = table.verdict().unwrap_err().to_string();
    assert!(verdict.contains("not measured: y"), "{verdict}");
}

#[tokio::test]
async fn felix_is_divided_by_the_best_way_and_a_way_that_fails_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let args = args(directory.path());
    let mut table = Table::new(&args, 1);
    let log = directory.path().join("log");
    let rate = |rate: u32| {
        format!(
            "echo {rate} >>'{}'; echo '{{\"deliveredBytesPerSecond\": {rate}}}'",
            log.display()
        )
    };
    let best = [(
        "x",
        Sides::Best {
            own: 0,
            first_other: 1,
            ways: &["slow", "fast"],
        },
    )];
    let ways = |second: &str| group(&[&rate(8), &rate(1), second], &best);
    table.measure(ways(&rate(4)), 3).await.unwrap();
    let line = &result_lines(&args.json)[0];
    let measured = line.measured.as_ref().unwrap();
    assert_eq!((measured.ratio, measured.pairs), (2.0, 3));
    assert_eq!(measured.ways, [("fast".into(), 4.0), ("slow".into(), 1.0)]);
    let text = std::fs::read_to_string(&args.output).unwrap();
    assert!(text.contains("| nats (fast) |"), "{text}");
    let runs_of_the_slow_way = std::fs::read_to_string(&log).unwrap().matches('1').count();
    assert_eq!(runs_of_the_slow_way, 2);

    table.measure(ways("exit 1"), 3).await.unwrap();
    let line = result_lines(&args.json).pop().unwrap();
    assert!(line.measured.is_none(), "the way that has failed may be the best");
}

fn result_lines(path: &Path) -> Vec<ComparisonLine> {
    let comparison = |line| {
        let Line::Comparison(line) = line else {
            panic!("{line:?}")
        };
        *line
    };
    results::read(path).unwrap().into_iter().map(comparison).collect()
}

#[test]
fn invalid_pairs_are_left_out_and_warnings_are_shown() {
    let run = |rate: u32, invalid: Value| json!({"deliveredBytesPerSecond": rate, "invalid": invalid, "warnings": ["busy"]});
    let pairs = [
        [run(1, Value::Null), run(1, "late".into())],
        [run(3, Value::Null), run(1, Value::Null)],
    ];
    assert!(text_of(Figure::Bytes, &pairs[..1]).contains("not measured: every pair has an invalid run"));
    let line = text_of(Figure::Bytes, &pairs);
    assert!(
        line.starts_with("| case x (busy) (pairs left out as invalid: 1) |"),
        "{line}"
    );
    assert!(line.contains("| 3.000 | 3.000 to 3.000 |"), "{line}");
}

#[test]
fn invalid_latencies_do_not_spoil_the_processor_time_of_the_broker() {
    let run = |cost: u32| json!({Figure::CostOfPublished.path(): cost, "invalid": "late"});
    let line = text_of(Figure::CostOfPublished, &[[run(1), run(4)]]);
    assert!(
        line.contains("(pairs with invalid latencies: 1)") && line.contains("| 0.250 |"),
        "{line}"
    );
}

#[tokio::test]
async fn a_typing_error_in_only_is_no_table_without_lines() {
    let directory = tempfile::tempdir().unwrap();
    let args = TableArgs {
        only: vec!["layout2,1to1-265".into()],
        ..args(directory.path())
    };
    let error = run(&args).await.unwrap_err().to_string();
    assert!(error.contains("1to1-265") && error.contains("--list"), "{error}");
}

#[tokio::test]
async fn a_missed_bound_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let args = args(directory.path());
    let mut table = Table::new(&args, 1);
    let rate = |rate: u32| format!("echo '{{\"deliveredBytesPerSecond\": {rate}}}'");
    let group = group(&[&rate(7), &rate(10)], &[("x", Sides::Runs { own: 0, other: 1 })]);
    table.measure(group, 3).await.unwrap();
    let text = std::fs::read_to_string(&args.output).unwrap();
    assert!(text.contains("| ≥ 0.80 | no |"), "{text}");
    assert!(table.verdict().is_err());
}

#[tokio::test]
async fn all_transports_are_divided_by_the_same_runs_of_nats() {
    let directory = tempfile::tempdir().unwrap();
    let args = args(directory.path());
    let log = directory.path().join("log");
    let program = directory.path().join("program");
    let script = format!(
        r#"echo "$3" >>'{}'; case $* in *tcp*) rate=8 ;; *auto*) rate=6 ;; *felix\ *) rate=4 ;; *) rate=2 ;; esac
        echo "{{\"deliveredBytesPerSecond\": $rate, \"cpuSecondsPerGigabyte\": 1}}""#,
        log.display()
    );
    std::fs::write(&program, script).unwrap();
    let selection = Selection {
        only: &["1to1-1024/nats/".into()],
        short: false,
        packets: vec![loopback::ETHERNET_MTU],
    };
    let commands = Commands {
        args: &args,
        bench: format!("sh {}", quoted(&program)),
        experiments: String::new(),
    };
    let group = commands.case(&selection.comparisons());
    Table::new(&args, 1).measure(group, 3).await.unwrap();
    let of = |line: &ComparisonLine| (line.transport, line.measured.as_ref().unwrap().ratio, line.bound);
    assert_eq!(
        Vec::from_iter(result_lines(&args.json).iter().map(of)),
        [
            (Transport::Udp, 2.0, None),
            (Transport::Tcp, 4.0, Some(3.0)),
            (Transport::Auto, 3.0, None)
        ]
    );
    let log = std::fs::read_to_string(log).unwrap();
    assert_eq!(
        (log.matches("felix").count(), log.matches("nats").count()),
        (9, 6)
    );
}

#[test]
fn the_short_table_takes_some_twelve_minutes() {
    let directory = tempfile::tempdir().unwrap();
    let args = TableArgs {
        pairs: None,
        short: true,
        ..args(directory.path())
    };
    let selection = Selection {
        only: &[],
        short: true,
        packets: vec![loopback::ETHERNET_MTU, loopback::USUAL_MTU],
    };
    let minutes = minutes(&selection.comparisons(), &selection.rows(), &args);
    assert!((10.0..12.5).contains(&minutes), "{minutes}");
}

#[test]
fn the_table_says_which_udp_buffers_were_granted() {
    let directory = tempfile::tempdir().unwrap();
    let said = describe_run(&args(directory.path()), 1);
    assert!(said.contains("UDP buffers granted"), "{said}");
}

#[test]
fn programs_are_one_word_for_the_shell() {
    assert_eq!(quoted(Path::new("a b'c")), r"'a b'\''c'");
}
