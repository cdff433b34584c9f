//! A broker whose standard error cannot be written still starts, serves, reloads certificates and shuts down gracefully.

use std::{
    fs::{self, File},
    io::{ErrorKind, PipeReader, Write},
    path::Path,
    process::Stdio,
};

use crate::support::{
    metric,
    process::{Process, command, start, start_with_unread_log},
    within,
};
use rcgen::{CertificateParams, KeyPair};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};

/// A device on which every write fails with `ENOSPC`.
fn full_device() -> Stdio {
    File::create("/dev/full").unwrap().into()
}

/// A pipe whose reader has gone.
fn broken_pipe() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// A full pipe whose reader is open but reads nothing.
fn stuck_pipe() -> (PipeReader, Stdio) {
    let (reader, mut writer) = std::io::pipe().unwrap();
    let flags = fcntl_getfl(&writer).unwrap();
    fcntl_setfl(&writer, flags | OFlags::NONBLOCK).unwrap();
    while writer.write(&[b'.'; 4096]).is_ok() {}
    assert_eq!(writer.write(b".").unwrap_err().kind(), ErrorKind::WouldBlock);
    fcntl_setfl(&writer, flags).unwrap();
    (reader, writer.into())
}

/// Gives the broker another certificate, and waits until it is in use.
async fn renew(broker: &Process, directory: &Path, last_year: i32) {
    let expiry = async || {
        metric(
            &broker.metrics_text().await,
            "felix_tls_certificate_expiry_seconds",
        )
    };
    let before = expiry().await;
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".into()]).unwrap();
    params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
    fs::write(directory.join("tls/tls.key"), key.serialize_pem()).unwrap();
    let certificate = params.self_signed(&key).unwrap().pem();
    fs::write(directory.join("tls/tls.crt"), certificate).unwrap();
    let year = 365 * 24 * 3600;
    within(async { while expiry().await.unwrap().abs_diff(before.unwrap()) < year {} }).await;
}

async fn works_with(log: Stdio) {
    let directory = tempfile::tempdir().unwrap();
    // A first broker, whose log tells when it serves, makes the CA that the client needs.
    let former = start(directory.path(), None).await;
    let addresses = former.addresses();
    assert!(former.terminate().await.success());
    let broker = start_with_unread_log(directory.path(), addresses, log).await;
    drop(broker.client().await);
    // Each reload logs a line. The second reload would not happen if the first line had ended the task.
    renew(&broker, directory.path(), 2100).await;
    renew(&broker, directory.path(), 2200).await;
    assert_eq!(broker.terminate().await.code(), Some(0));
}

#[tokio::test]
async fn on_a_full_device() {
    works_with(full_device()).await;
}

#[tokio::test]
async fn into_a_pipe_whose_reader_has_gone() {
    works_with(broken_pipe()).await;
}

#[tokio::test]
async fn into_a_pipe_whose_reader_has_stopped() {
    let (_reader, log) = stuck_pipe();
    works_with(log).await;
}

#[tokio::test]
async fn a_fatal_error_exits_with_1_even_if_it_cannot_be_printed() {
    for log in [full_device(), broken_pipe()] {
        let mut refused = command(&["--data-dir".as_ref(), "/proc/felix-data".as_ref()]);
        let status = within(refused.stderr(log).status()).await.unwrap();
        assert_eq!(status.code(), Some(1));
    }
}
