//! `felix bench`: runs the quick preset of the latency benchmark in this process.

use felix_admin::{PutStream, StreamClass, StreamSpec};
use felix_latency::{Target, run_latency};

use crate::{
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
    if flags.output.is_some() {
        return Err(Failure::usage(
            "only kubectl felix takes --output; here, save the lines of --json and give them to felix-bench report",
        ));
    }
    if let Some(stream) = &flags.stream {
        return measure(stream, connection, options, stop).await;
    }
    let stream = temporary_name();
    let mut request = PutStream {
        owner: OWNER.to_owned(),
        catalogue_version: None,
        spec: StreamSpec::default(),
    };
    request.spec.class = StreamClass::Memory;
    request.spec.slow_subscriber.allow_block = true;
    let api = connection.admin(options)?;
    // Ctrl-C does not cancel this request, which could leave the stream behind.
    api.put_stream(&stream, &request).await?;
    let measured = measure(&stream, connection, options, stop).await;
    if let Err(error) = api.delete_stream(&stream, OWNER, None).await {
        output::note(&format!(
            "the stream {stream} was not deleted: {}",
            Failure::from(error).message
        ));
    }
    measured
}

/// A random name for the stream or FelixBenchmark of one run.
pub(crate) fn temporary_name() -> String {
    format!("bench-{:08x}", rand::random::<u32>())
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
