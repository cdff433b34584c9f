//! `felix bench`: runs the quick preset of `felix-bench latency` in this process.

use std::{
    ffi::OsString,
    io::{self, Write},
    process::ExitCode,
};

use clap::Parser;
use hyper::Method;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::{
    admin::AdminApi,
    command::{Bench, Options},
    connection::Connection,
    exit::Failure,
    output,
    stop::Stop,
};

/// The owner of temporary streams in the catalogue.
const OWNER: &str = "felix-bench";

pub(crate) async fn run(
    flags: &Bench,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    if let Some(stream) = &flags.stream {
        return measure(stream, connection, options, stop).await;
    }
    let stream = temporary_name();
    let body = json!({ "owner": OWNER, "spec": { "slowSubscriber": { "allowBlock": true } } });
    let mut api = stop.guard(AdminApi::connect(connection, options)).await?;
    api.call(Method::PUT, &format!("streams/{stream}"), body.to_string())
        .await?;
    let measured = measure(&stream, connection, options, stop).await;
    let deleted = async {
        // The broker has closed the idle connection by now.
        let mut api = AdminApi::connect(connection, options).await?;
        api.call(
            Method::DELETE,
            &format!("streams/{stream}?owner={OWNER}"),
            String::new(),
        )
        .await
    };
    if let Err(failure) = deleted.await {
        output::note(&format!(
            "the stream {stream} was not deleted: {}",
            failure.message
        ));
    }
    measured
}

/// A name for what is created for one run.
pub(crate) fn temporary_name() -> String {
    format!("bench-{:08x}", rand::random::<u32>())
}

async fn measure(
    stream: &str,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    // What would fail every row is told once, with its own exit code.
    let client = stop.guard(connection.client(options)).await?;
    let found = stop.guard(async { Ok(client.metadata(stream).await?) }).await;
    client.close().await;
    found?;

    let token = connection.token.as_deref().map(private_file).transpose();
    let token = token.map_err(|error| {
        Failure::permanent(format!(
            "the token cannot be put into a temporary file: {error}; use --token-file"
        ))
    })?;
    let mut line = [
        "felix-bench",
        "latency",
        "--address",
        &connection.address,
        "--stream",
        stream,
    ]
    .map(OsString::from)
    .to_vec();
    line.extend(["--ca".into(), connection.ca_file().into()]);
    if let Some(name) = &connection.server_name {
        line.extend(["--server-name".into(), name.into()]);
    }
    if let Some(path) = connection
        .token_file
        .as_deref()
        .or_else(|| token.as_ref().map(NamedTempFile::path))
    {
        line.extend(["--token-file".into(), path.into()]);
    }
    if options.json {
        line.extend(["--print-json".into(), "--no-table".into()]);
    }
    let parsed =
        felix_bench::cli::Cli::try_parse_from(line).map_err(|error| Failure::usage(error.to_string()))?;

    // It runs on a worker, since the main thread would be woken across threads for each acknowledgement.
    let mut running = tokio::spawn(felix_bench::run(parsed.command));
    let passed = async {
        match (&mut running).await {
            Ok(code) if code == ExitCode::SUCCESS => Ok(()),
            Ok(_) | Err(_) => Err(Failure::permanent("not every row has passed")),
        }
    };
    let ended = tokio::select! {
        ended = stop.guard(passed) => ended,
        () = output::reader_left() => Ok(()),
    };
    running.abort();
    ended
}

fn private_file(text: &str) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    file.write_all(text.as_bytes())?;
    Ok(file)
}
