//! `felix-experiments compare`: did a change make Felix slower? Runs cases with the programs of two builds, in pairs and in random order.

mod output;
mod sample;
mod verdicts;

use std::io::IsTerminal;
use std::path::Path;

use anyhow::{Context, ensure};
use felix_logging::{eprint, eprintln, println};
use rand::{SeedableRng, rngs::StdRng};

use super::shell::{self, quoted};
use crate::cli::exit::{FAILED, Failure, bad_input};
use crate::experiments::cli::{CompareArgs, CompareCase};
use crate::experiments::rounds::{Contender, Rounds};
use crate::results::change::{Change, ChangeLine, KIND, Verdict};
use crate::results::printed;
use crate::results::{self, Header};
use sample::Sample;

/// Exit code where a figure is worse.
const WORSE: u8 = 3;

/// Exit code where nothing is worse, but a figure has too little data.
const TOO_LITTLE_DATA: u8 = 4;

/// Seconds that a run needs to start and stop its processes.
const AROUND_A_RUN: f64 = 0.07;

/// The shortest warm-up that `case` takes, in seconds.
const WARMUP_MIN: f64 = 0.05;

/// The programs of one build.
struct Build {
    /// Its `felix-bench` and `felix-broker`, quoted for the shell.
    programs: [String; 2],
    /// Version and commit.
    version: String,
}

/// Compares two builds, and returns the exit code that tells the verdict.
pub(crate) async fn run(args: &CompareArgs) -> Result<u8, Failure> {
    let builds = prepare(args).await.map_err(bad_input)?;
    Ok(compare(args, &builds).await?)
}

/// Checks folders and files before anything is measured.
async fn prepare(args: &CompareArgs) -> anyhow::Result<[Build; 2]> {
    let builds = [
        Build::find(&args.baseline).await?,
        Build::find(&args.candidate).await?,
    ];
    if let Some(path) = &args.json {
        felix_latency::open_json_file(path)?;
    }
    write_markdown(args, "")?;
    Ok(builds)
}

async fn compare(args: &CompareArgs, builds: &[Build; 2]) -> anyhow::Result<u8> {
    let header = Header::new(KIND);
    let seed = args.seed.unwrap_or_else(rand::random);
    let changes = verdicts::judge(&measure(args, builds, seed).await);
    let [baseline, candidate] = builds.each_ref().map(|build| &build.version);
    let conditions = format!(
        "Baseline {baseline}, candidate {candidate}; {} pairs of {} s, seed {seed}; {} x {}.",
        args.pairs, args.seconds, header.environment.cpus, header.environment.cpu_model
    );
    println!("{}", output::text(&changes, &conditions));
    write_markdown(args, &output::markdown(&changes, &conditions))?;
    if let Some(path) = &args.json {
        for change in &changes {
            let line = ChangeLine {
                header: header.clone(),
                baseline: baseline.clone(),
                candidate: candidate.clone(),
                change: change.clone(),
            };
            results::append(path, &line)?;
        }
    }
    Ok(exit_code(&changes))
}

/// The cases take turns too, so that a slow phase of the machine does not fall on one of them alone.
async fn measure(args: &CompareArgs, builds: &[Build; 2], seed: u64) -> Vec<Sample> {
    let warmup = (args.seconds / 2.0).max(WARMUP_MIN);
    let start = |case| {
        let contenders = builds
            .iter()
            .map(|build| build.contender(case, warmup, args.seconds));
        (Sample::new(case), Rounds::of(contenders.collect()))
    };
    let mut cases: Vec<_> = args.cases().into_iter().map(start).collect();
    let runs = 2 * args.pairs * cases.len();
    eprintln!(
        "felix-experiments: {runs} runs, about {:.0} s",
        (runs as f64 * (warmup + args.seconds + AROUND_A_RUN)).ceil()
    );
    let mut random = StdRng::seed_from_u64(seed);
    let shows_progress = std::io::stderr().is_terminal();
    for number in 1..=args.pairs {
        if shows_progress {
            eprint!("pair {number} of {}\r", args.pairs);
        }
        for (sample, rounds) in cases.iter_mut().filter(|(_, rounds)| rounds.can_go_on()) {
            let round = rounds.run_one(&mut random).await;
            if let [Some(baseline), Some(candidate)] = &round.objects[..] {
                sample.add([baseline, candidate]);
            }
            for (index, side) in sample::SIDES.iter().enumerate() {
                if let Some(why) = rounds.failure(index) {
                    sample.failure = Some(format!("a run of the {side} failed: {why}"));
                }
            }
        }
    }
    if shows_progress {
        eprint!("\x1b[2K");
    }
    cases.into_iter().map(|(sample, _)| sample).collect()
}

fn write_markdown(args: &CompareArgs, text: &str) -> anyhow::Result<()> {
    let Some(path) = &args.markdown else { return Ok(()) };
    std::fs::write(path, text).with_context(|| format!("writing --markdown {}", path.display()))
}

fn exit_code(changes: &[Change]) -> u8 {
    let any = |verdict| changes.iter().any(|change| change.verdict == verdict);
    if changes.iter().any(|change| change.failure.is_some()) {
        FAILED
    } else if any(Verdict::Worse) {
        WORSE
    } else if any(Verdict::TooLittleData) {
        TOO_LITTLE_DATA
    } else {
        0
    }
}

impl Build {
    async fn find(folder: &Path) -> anyhow::Result<Self> {
        let program = |name: &str| {
            let path = folder.join(name);
            ensure!(
                path.is_file(),
                "{} does not exist: name a folder with felix-bench and felix-broker, such as target/release",
                path.display()
            );
            Ok(quoted(&std::path::absolute(path)?))
        };
        let programs = [program("felix-bench")?, program("felix-broker")?];
        let version = shell::run(&format!("{} --version", programs[0])).await?;
        Ok(Self {
            version: version.trim().trim_start_matches("felix-bench ").to_owned(),
            programs,
        })
    }

    /// Each build measures itself, since the clients are part of it.
    fn contender(&self, case: CompareCase, warmup: f64, seconds: f64) -> Contender {
        let [bench, broker] = &self.programs;
        let flags = sample::flags(case);
        Contender {
            // The exit code is ignored, because `case` also fails for an empty window, which only makes the run invalid. `read` finds losses.
            command: format!(
                "{bench} case --target felix --broker {broker} {flags} --warmup {warmup} --seconds {seconds} || true"
            ),
            read: |output| {
                let run = printed::last_object(output)?;
                ensure!(
                    run["verified"] == true,
                    "records were lost or damaged: {}",
                    run["faults"]
                );
                Ok(run)
            },
        }
    }
}
