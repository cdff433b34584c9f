//! Running `felix-bench case`, and what every measurement must show.

use std::path::Path;
use std::process::{Command, Output};
use std::time::SystemTime;

use serde_json::Value;

/// Duration of the first attempt, in seconds. It is short, because these tests check correctness, not speed.
pub(crate) const SECONDS: f64 = 0.3;

/// Maximum duration, for a machine so busy that nothing arrives in a shorter time.
const SECONDS_MAX: f64 = 20.0;

/// Runs `felix-bench case`.
pub(crate) fn case(flags: &str, seconds: f64) -> Output {
    Command::new(env!("CARGO_BIN_EXE_felix-bench"))
        .arg("case")
        .args(flags.split(' '))
        .args(["--warmup", "0.1", "--seconds", &seconds.to_string()])
        .output()
        .unwrap()
}

/// Runs a case and checks what every one must show.
#[track_caller]
pub(crate) fn measured(flags: &str) -> Value {
    let mut seconds = SECONDS;
    let mut output = case(flags, seconds);
    while seconds < SECONDS_MAX && String::from_utf8_lossy(&output.stderr).contains("measure for longer") {
        seconds *= 2.0;
        output = case(flags, seconds);
    }
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{flags}\n{out}\n{err}");
    let object: Value = serde_json::from_str(out.trim()).unwrap();
    assert_eq!(
        (&object["verified"], &object["dropped"]),
        (&true.into(), &0.into()),
        "{object}"
    );
    let number = |name| object[name].as_u64().unwrap();
    let subscribers_of_a_record = match object["pattern"].as_str().unwrap() {
        "broadcast" => number("fanout"),
        "topics" => number("fanout") / number("topics"),
        _ => 1,
    };
    assert_eq!(
        number("delivered"),
        number("published") * subscribers_of_a_record,
        "{object}"
    );
    for figure in ["deliveredBytesPerSecond", "deliveriesPerSecond"] {
        assert!(object[figure].as_f64().unwrap() > 0.0, "{figure} in {object}");
    }
    object
}

/// The lines of a result file.
pub(crate) fn lines(file: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// When the newest file below a folder was changed, apart from tests.
fn newest(folder: &Path) -> SystemTime {
    let entries = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| !path.ends_with("tests"));
    let changed = entries.map(|path| {
        if path.is_dir() {
            newest(&path)
        } else {
            path.metadata().unwrap().modified().unwrap()
        }
    });
    changed.max().unwrap_or(SystemTime::UNIX_EPOCH)
}

/// The broker's program beside this one, built if only this package was, or if it is older than its sources.
pub(crate) fn broker() -> String {
    let own = Path::new(env!("CARGO_BIN_EXE_felix-bench"));
    let broker = own.with_file_name("felix-broker");
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../broker");
    let built = broker.metadata().and_then(|file| file.modified());
    if built.is_ok_and(|built| built > newest(&sources)) {
        return broker.display().to_string();
    }
    let mut build = Command::new(env!("CARGO"));
    build.args([
        "build",
        "--quiet",
        "--locked",
        "-p",
        "felix-broker",
        "--bin",
        "felix-broker",
    ]);
    if !cfg!(debug_assertions) {
        build.arg("--release");
    }
    assert!(build.status().unwrap().success(), "building felix-broker");
    broker.display().to_string()
}

/// Runs a command of `felix-bench` with a folder for its data, which it must leave empty. Returns the object that it prints.
#[track_caller]
pub(crate) fn run_in_folder(line: &str) -> Value {
    run_program_in_folder(env!("CARGO_BIN_EXE_felix-bench"), line)
}

/// The same for any program.
#[track_caller]
pub(crate) fn run_program_in_folder(program: &str, line: &str) -> Value {
    let folder = tempfile::tempdir().unwrap();
    let object = printed_by(program, &format!("{line} --data-dir {}", folder.path().display()));
    assert_eq!(folder.path().read_dir().unwrap().count(), 0, "{line}");
    object
}

/// Runs a command of `felix-bench`, which must succeed. Returns the object that it prints.
#[track_caller]
pub(crate) fn printed(line: &str) -> Value {
    printed_by(env!("CARGO_BIN_EXE_felix-bench"), line)
}

/// The same for any program.
#[track_caller]
pub(crate) fn printed_by(program: &str, line: &str) -> Value {
    let output = Command::new(program).args(line.split(' ')).output().unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}\n{out}\n{err}");
    out.lines()
        .find_map(|line| serde_json::from_str(line).ok())
        .unwrap()
}
