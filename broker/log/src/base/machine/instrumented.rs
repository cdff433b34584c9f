//! A wrapper around a [`Machine`] that adds the file's name to each error, and times each file operation.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use felix_wire::Nanos;

use super::{Access, File, FileInfo, Machine, OUT_OF_FILES, ReadAt, Space, is_out_of_files};
use crate::base::lock;

#[derive(Clone, Debug)]
pub(crate) struct Instrumented {
    machine: Arc<dyn Machine>,
    running: Arc<Mutex<Running>>,
}

/// The operations in progress. Each thread has at most one.
#[derive(Debug, Default)]
struct Running {
    last_number: u64,
    began: BTreeMap<u64, Duration>,
}

impl Instrumented {
    pub(crate) fn new(machine: Arc<dyn Machine>) -> Self {
        Self {
            machine,
            running: Arc::default(),
        }
    }

    /// How long the oldest operation in progress has been running.
    pub(crate) fn longest_operation(&self) -> Duration {
        let oldest = lock(&self.running).began.values().next().copied();
        oldest.map_or(Duration::ZERO, |began| {
            self.monotonic_time().saturating_sub(began)
        })
    }

    fn run<T>(&self, verb: &str, path: &Path, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let now = self.monotonic_time();
        let mut running = lock(&self.running);
        running.last_number += 1;
        let number = running.last_number;
        running.began.insert(number, now);
        drop(running);
        let result = operation();
        lock(&self.running).began.remove(&number);
        result.map_err(|error| name(&error, verb, path))
    }
}

fn name(error: &io::Error, verb: &str, path: &Path) -> io::Error {
    let (kind, remedy): (ErrorKind, _) = if is_out_of_files(error) {
        (OUT_OF_FILES, "; raise the limit of open files")
    } else {
        (error.kind(), "")
    };
    io::Error::new(kind, format!("cannot {verb} {}: {error}{remedy}", path.display()))
}

impl Machine for Instrumented {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(InstrumentedFile {
            file: self.run("open", path, || self.machine.open(path, access))?,
            path: path.to_owned(),
            machine: self.clone(),
        }))
    }

    fn info(&self, path: &Path) -> io::Result<FileInfo> {
        self.run("stat", path, || self.machine.info(path))
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        self.run("list", folder, || self.machine.list(folder))
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        self.run("create", folder, || self.machine.create_folder(folder))
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        self.run("sync", folder, || self.machine.sync_folder(folder))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run("replace", to, || self.machine.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.run("remove", path, || self.machine.remove(path))
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        self.run("remove", folder, || self.machine.remove_folder(folder))
    }

    fn space(&self, folder: &Path) -> io::Result<Space> {
        self.run("get the free space of", folder, || self.machine.space(folder))
    }

    fn wall_time(&self) -> Nanos {
        self.machine.wall_time()
    }

    fn monotonic_time(&self) -> Duration {
        self.machine.monotonic_time()
    }

    fn random(&self) -> u64 {
        self.machine.random()
    }
}

#[derive(Debug)]
struct InstrumentedFile {
    file: Arc<dyn File>,
    path: PathBuf,
    machine: Instrumented,
}

impl InstrumentedFile {
    fn run<T>(&self, verb: &str, operation: impl FnOnce(&dyn File) -> io::Result<T>) -> io::Result<T> {
        self.machine.run(verb, &self.path, || operation(&*self.file))
    }
}

impl ReadAt for InstrumentedFile {
    fn read_at(&self, position: u64, length: usize) -> io::Result<Bytes> {
        self.run("read", |file| file.read_at(position, length))
    }
}

impl File for InstrumentedFile {
    fn prefetch(&self, position: u64, length: u64) {
        self.file.prefetch(position, length);
    }

    fn evict(&self, position: u64, length: u64) {
        self.file.evict(position, length);
    }

    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        self.run("write", |file| file.write_at(position, parts))
    }

    fn reserve(&self, position: u64, length: u64) -> io::Result<()> {
        self.run("reserve space in", |file| file.reserve(position, length))
    }

    fn punch(&self, position: u64, length: u64) -> io::Result<()> {
        self.run("punch a hole into", |file| file.punch(position, length))
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.run("truncate", |file| file.truncate(length))
    }

    fn set_modified(&self, time: Nanos) -> io::Result<()> {
        self.run("set the time of", |file| file.set_modified(time))
    }

    fn sync(&self) -> io::Result<()> {
        self.run("sync", |file| file.sync())
    }
}
