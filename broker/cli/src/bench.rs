//! `felix bench`: runs the quick preset of the latency benchmark in this process, on a temporary stream.

mod spec;
mod temporary;

use felix_admin::{Client, StreamClass, StreamSpec};
use felix_latency::{Target, run_latency};

use crate::{
    admin::no_such_stream,
    command::{Bench, Options},
    connection::Connection,
    exit::Failure,
    output,
    stop::Stop,
};

pub(crate) async fn run(
    flags: &Bench,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    if flags.output.is_some() {
        return Err(Failure::usage(
            "only kubectl felix takes --output; here, save the lines of --json and give them to felix-bench report",
        ));
    }
    if let Some(stream) = &flags.stream
        && flags.write_into_stream
    {
        return measure(stream, connection, options, stop).await;
    }
    // A terminal that closes must not leave the stream behind.
    stop.count_hangups()?;
    let api = connection.admin(options)?;
    let spec = stop.guard(plan(&api, flags)).await?;
    temporary::with_stream(&api, spec, async |stream| {
        measure(stream, connection, options, stop).await
    })
    .await
}

/// The spec of the temporary stream.
async fn plan(api: &Client, flags: &Bench) -> Result<StreamSpec, Failure> {
    let model = match &flags.stream {
        Some(name) => {
            api.stream(name)
                .await?
                .ok_or_else(|| no_such_stream(name))?
                .stream
                .spec
        }
        None => StreamSpec {
            class: flags.class.clone().unwrap_or(StreamClass::Memory),
            shards: flags.shards.unwrap_or(1),
            ..StreamSpec::default()
        },
    };
    temporary::remove_abandoned(api).await?;
    let room = api.room().await?.ok_or_else(|| {
        Failure::permanent(
            "a broker of 0.7.0 does not say what it has free, so a benchmark could evict the records of applications; upgrade the broker first",
        )
    })?;
    spec::like(model, room)
}

async fn measure(
    stream: &str,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    // A missing broker, right or stream would fail every row. It is reported once, with its own exit code.
    let client = stop.guard(connection.client(options)).await?;
    let found = stop.guard(async { Ok(client.metadata(stream).await?) }).await;
    client.abort().await;
    found?;

    let target = Target {
        name: connection.address.clone(),
        client: connection.builder()?,
    };
    // The benchmark runs on a worker, since the main thread would be woken across threads for each ack.
    let mut running = tokio::spawn(run_latency(felix_latency::Options {
        print_table: !options.json,
        print_json: options.json,
        ..felix_latency::Options::quick(target, stream)
    }));
    let passed = async {
        match (&mut running).await {
            Ok(results) if results.rows.iter().all(|row| row.passed) => Ok(()),
            Ok(_) | Err(_) => Err(Failure::permanent("the benchmark has failed in at least one row")),
        }
    };
    let ended = tokio::select! {
        ended = stop.guard(passed) => ended,
        () = output::reader_left() => Ok(()),
    };
    running.abort();
    ended
}
