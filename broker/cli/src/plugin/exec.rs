//! Runs a command in the pod through `kubectl exec`, and carries input, output, Ctrl-C and the exit code. `kubectl attach` would
//! lose the first lines.

use std::{convert::Infallible, future::pending, io, process::ExitStatus};

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{Child, ChildStderr, ChildStdin, ChildStdout},
    sync::{Notify, watch},
    time::timeout,
};

use super::{
    job::{CONTAINER, PROGRAM},
    kubectl::cannot_run,
    pod,
    target::Target,
};
use crate::{
    command::{Command, Options, Request},
    escape,
    exit::{Exit, Failure},
    input::{CHUNK_BYTES, Input},
    output, relay,
    stop::Stop,
};

/// What standard error has said about the end of the command.
#[derive(Clone, Copy)]
enum Reported {
    /// `felix` has succeeded, and has written this many bytes to standard output.
    Success(u64),
    Failure(Exit),
    Nothing,
}

pub(super) async fn run(target: &Target, request: &Request, stop: &Stop) -> Result<Exit, Failure> {
    let (mut child, mut stdin, stdout, stderr) = start(target)?;
    let writes = matches!(
        request.command,
        Command::Publish(_) | Command::ResetSubscription(_)
    );
    let unwanted = Notify::new();
    let printed = watch::Sender::new(0);
    let work = async {
        let results = async {
            let copied = copy_output(stdout, &request.command, &unwanted, &printed).await;
            (copied, child.wait().await)
        };
        tokio::join!(results, copy_notes(stderr))
    };
    let mut unreadable = None;
    let sending = async {
        // Without its request, the command in the pod could not even end in order. If the write fails, it has ended and says why.
        stdin.write_all(&relay::first_frame(request)).await.ok();
        tokio::select! {
            Err(failure) = send(stdin, request, printed.subscribe(), stop) => unreadable = (failure.exit != Exit::Interrupted).then_some(failure),
            () = unwanted.notified() => {}
        }
        stop.requested_twice().await;
    };
    let ((copied, status), reported) = tokio::select! {
        ended = work => ended,
        () = sending => return Err(if writes { cut_off(&request.command) } else { Failure::interrupted() }),
    };
    let Some(received) = copied? else {
        // The plugin has stopped the command itself, so only a failure of its own counts.
        return Ok(match reported {
            Reported::Failure(exit) if exit != Exit::Interrupted => exit,
            Reported::Failure(_) | Reported::Success(_) | Reported::Nothing => Exit::Done,
        });
    };
    match (
        outcome(target, request, reported, received, status).await?,
        unreadable,
    ) {
        (Exit::Interrupted, Some(failure)) => Err(failure),
        (exit, _) => Ok(exit),
    }
}

/// Runs a command that takes no input, and returns its output instead of printing it.
pub(super) async fn capture(target: &Target, request: &Request) -> Result<Vec<u8>, Failure> {
    let (mut child, mut stdin, mut stdout, stderr) = start(target)?;
    // If the write fails, the command has ended and says why. `stdin` stays open, since closing it stops the command.
    stdin.write_all(&relay::first_frame(request)).await.ok();
    let mut printed = Vec::new();
    let (read, reported) = tokio::join!(stdout.read_to_end(&mut printed), copy_notes(stderr));
    read.map_err(|_| cut_off(&request.command))?;
    let exit = outcome(
        target,
        request,
        reported,
        printed.len() as u64,
        child.wait().await,
    )
    .await?;
    if exit != Exit::Done {
        return Err(Failure::new(exit, "felix in the pod has failed"));
    }
    Ok(printed)
}

/// The exit code of the command, of whose output the plugin has `received` this many bytes. Fails if it was cut off.
async fn outcome(
    target: &Target,
    request: &Request,
    reported: Reported,
    received: u64,
    kubectl: io::Result<ExitStatus>,
) -> Result<Exit, Failure> {
    let has_succeeded = match reported {
        Reported::Failure(exit) => return Ok(exit),
        Reported::Success(written) => received >= written,
        Reported::Nothing => {
            kubectl.is_ok_and(|status| status.success())
                && may_have_ended(&request.command, received)
                && succeeds_silently(target, request.options).await
        }
    };
    if has_succeeded {
        Ok(Exit::Done)
    } else {
        Err(cut_off(&request.command))
    }
}

/// False for a command that never ends by itself, and for a publish without its summary.
const fn may_have_ended(command: &Command, received: u64) -> bool {
    if let Command::Tail(tail) = command {
        tail.has_end() || tail.count.is_some()
    } else if let Command::Reply(reply) = command {
        reply.count.is_some()
    } else {
        received > 0 || !matches!(command, Command::Publish(_))
    }
}

/// Whether the pod has the `felix` of 0.7.0, which reports no success. It is asked only after the command, when a kubelet that is
/// restarting cannot answer.
async fn succeeds_silently(target: &Target, options: Options) -> bool {
    let version = timeout(
        pod::probe_timeout(options),
        pod::version(&target.kubectl, &target.pod),
    )
    .await;
    matches!(version, Ok(Ok(version)) if version.starts_with("felix 0.7."))
}

fn start(target: &Target) -> Result<(Child, ChildStdin, ChildStdout, ChildStderr), Failure> {
    let mut command = target.kubectl.command(&[
        "exec",
        "--stdin",
        &target.pod,
        "--container",
        CONTAINER,
        "--",
        PROGRAM,
        "relay",
    ]);
    if let Some(addresses) = &target.admin_apis {
        command.arg(format!("--admin-api={addresses}"));
    }
    // In a process group of its own kubectl outlives Ctrl-C, and can still deliver the summary of what was acknowledged.
    let mut child = command.process_group(0).spawn().map_err(cannot_run)?;
    let (Some(stdin), Some(stdout), Some(stderr)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        unreachable!("the standard streams of kubectl are pipes")
    };
    Ok((child, stdin, stdout, stderr))
}

/// The failure of a command whose result has not arrived.
fn cut_off(command: &Command) -> Failure {
    if matches!(command, Command::Publish(_)) {
        Failure::new(
            Exit::Unknown,
            "felix in the pod gave no result, so it is unknown which records were stored",
        )
    } else if matches!(command, Command::Request(_)) {
        Failure::new(
            Exit::Unknown,
            "felix in the pod gave no result, so it is unknown whether the request was carried out",
        )
    } else if matches!(command, Command::ResetSubscription(_)) {
        Failure::retry(
            "felix in the pod gave no result, so the subscription may be missing or at wrong offsets; repeat the command with --create",
        )
    } else {
        Failure::retry(
            "the pod has ended, as it does after an hour, or the connection to it broke; run the command again",
        )
    }
}

/// Sends the request's input, and then holds `stdin` open: dropping it stops the command.
async fn send(
    mut stdin: ChildStdin,
    request: &Request,
    mut printed: watch::Receiver<u64>,
    stop: &Stop,
) -> Result<Infallible, Failure> {
    // If a write fails, the command has ended and says why.
    let mut write = async |frame: Vec<u8>| stdin.write_all(&frame).await.map_err(|_| Failure::interrupted());
    stop.guard(async {
        if request.command.reads_input() {
            let mut input = Input::stdin();
            while let Some(chunk) = input.next(stop).await? {
                write(relay::frame(&chunk)).await?;
            }
            write(relay::frame(&[])).await?;
        }
        if matches!(&request.command, Command::Tail(tail) if tail.name.is_some() || tail.group.is_some()) {
            while printed.changed().await.is_ok() {
                let bytes = *printed.borrow_and_update();
                write(relay::frame(&bytes.to_be_bytes())).await?;
            }
        }
        pending().await
    })
    .await
}

/// Returns the number of bytes that have arrived, or `None` if the command only prints records, and was stopped because their reader has
/// left. The rest is then still read, so that the command in the pod can end. `printed` counts the bytes that were written.
async fn copy_output(
    mut stdout: ChildStdout,
    command: &Command,
    unwanted: &Notify,
    printed: &watch::Sender<u64>,
) -> Result<Option<u64>, Failure> {
    let publishes = matches!(command, Command::Publish(_));
    let ends_with_reader = matches!(command, Command::Tail(_) | Command::Table(_) | Command::Reply(_));
    let copy = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut received = 0;
        while let Ok(length @ 1..) = stdout.read(&mut buffer).await {
            received += length as u64;
            match output::write(&buffer[..length]).await {
                Ok(true) => printed.send_modify(|bytes| *bytes += length as u64),
                Ok(false) | Err(_) if publishes => {
                    output::note(String::from_utf8_lossy(&buffer[..length]).trim_end())
                }
                Ok(false) if ends_with_reader => return Ok(None),
                Ok(false) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(Some(received))
    };
    let copied = tokio::select! {
        copied = copy => copied,
        () = output::reader_left(), if ends_with_reader => Ok(None),
    };
    unwanted.notify_one();
    tokio::io::copy(&mut stdout, &mut tokio::io::sink()).await.ok();
    copied
}

/// Prints all lines but those about the command's end. kubectl's own exit code cannot tell that end from a broken connection.
async fn copy_notes(stderr: ChildStderr) -> Reported {
    let mut lines = BufReader::new(stderr).split(b'\n');
    let mut reported = Reported::Nothing;
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = escape::text(line);
        if let Some(written) = relay::parse_success(&line) {
            reported = Reported::Success(written);
            continue;
        }
        if let Some(code) = line.strip_prefix("command terminated with exit code ") {
            // kubectl never reports 0, so that is a line of success that was cut.
            let exit = code
                .parse()
                .ok()
                .filter(|code| *code != 0)
                .and_then(Exit::from_code);
            reported = exit.map_or(Reported::Nothing, Reported::Failure);
            continue;
        }
        // 0.7.0 would advise its own plugin, which lacks these options too.
        if line.contains("unknown variant `FilteredClients`") {
            output::note(
                "--lost and --stream need brokers of 0.8.0; leave them out, and look at the column LAG",
            );
            continue;
        }
        if line.contains("cannot create resource \"pods/exec\"") {
            reported = Reported::Failure(Exit::Final);
        }
        felix_logging::eprintln!("{line}");
    }
    reported
}
