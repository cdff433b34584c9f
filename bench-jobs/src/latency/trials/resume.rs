//! Which run `--resume` continues, and whether it may. Pure.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use felix_latency::environment::{Environment, Tool};
use felix_latency::outcome::{ResultLine, RunIdentity};

use crate::results::Header;

/// The lines of the latest run with trials.
pub(super) fn latest_run<'a>(lines: impl Iterator<Item = &'a ResultLine>) -> Vec<ResultLine> {
    let lines: Vec<_> = lines.filter(|line| line.run.is_some()).collect();
    let latest = lines.last().map(|line| &line.session);
    let of_latest = lines.iter().filter(|line| Some(&line.session) == latest);
    of_latest.map(|line| (*line).clone()).collect()
}

/// Fails with all that differs between the run of `line` and this invocation.
pub(super) fn check(line: &ResultLine, header: &Header, now: &RunIdentity) -> anyhow::Result<()> {
    let then = line.run.as_ref().context("the run has no trials")?;
    let mut differences = Vec::new();
    let mut compare = |what: &str, was: String, is: String| {
        if was != is {
            differences.push(format!("{what} was {was} and is {is}"));
        }
    };
    let build = |tool: &Tool, run: &RunIdentity| format!("{} (commit {})", run.build, tool.commit);
    compare("the build", build(&line.tool, then), build(&header.tool, now));
    let machine = |machine: &Environment| format!("{} ({})", machine.node, machine.line());
    compare(
        "the machine",
        machine(&line.environment),
        machine(&header.environment),
    );
    let flags: BTreeSet<_> = then.settings.keys().chain(now.settings.keys()).collect();
    for flag in flags {
        let value = |run: &RunIdentity| {
            run.settings
                .get(flag)
                .map_or("the default", String::as_str)
                .to_owned()
        };
        compare(&format!("--{flag}"), value(then), value(now));
    }
    ensure!(
        differences.is_empty(),
        "--resume cannot continue run {}: {}. Leave out --resume to start a new run",
        line.session,
        differences.join("; ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::row;

    fn identity(build: &str, settings: &[(&str, &str)]) -> RunIdentity {
        let settings = settings.iter().map(|&(flag, value)| (flag.into(), value.into()));
        RunIdentity {
            build: build.into(),
            settings: settings.collect(),
        }
    }

    fn trial(session: &str) -> ResultLine {
        ResultLine {
            run: Some(identity("aa", &[("trials", "5"), ("class", "durable")])),
            ..row(session)
        }
    }

    #[test]
    fn the_latest_run_with_trials_is_continued() {
        let lines = [
            trial("old"),
            trial("new"),
            row("single"),
            trial("new"),
            row("single"),
        ];
        let sessions: Vec<_> = latest_run(lines.iter())
            .into_iter()
            .map(|line| line.session)
            .collect();
        assert_eq!(sessions, ["new", "new"]);
    }

    #[test]
    fn everything_that_differs_is_named() {
        let line = trial("a");
        let mut header = Header {
            environment: line.environment.clone(),
            ..Header::new("latency")
        };
        check(&line, &header, line.run.as_ref().unwrap()).unwrap();
        header.environment.cpus = 64;
        let other = identity("bb", &[("trials", "5"), ("total", "10")]);
        let error = check(&line, &header, &other).unwrap_err().to_string();
        for named in [
            "the build was aa",
            "the machine was",
            "--class was durable and is the default",
            "--total was the default and is 10",
        ] {
            assert!(error.contains(named), "{error}");
        }
        assert!(!error.contains("--trials"), "{error}");
    }
}
