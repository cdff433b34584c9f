//! A fake [`Machine`] for fault injection: its operations fail when a test says so, and its clocks move only when a test moves
//! them.

use std::{
    fmt,
    io::{self, ErrorKind, IoSlice},
    path::Path,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use felix_log::{Access, File, FileInfo, Machine, ReadAt, Space};
use felix_wire::Nanos;

use crate::{
    dice::Dice,
    file_system::{BLOCK, FileSystem, Loss, parent},
};

/// Bytes of the volume, unless a test fills it.
pub(crate) const VOLUME: u64 = 16 << 20;

/// A planned failure of an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    /// The fault matches only operations whose name has this prefix.
    pub(crate) operation: &'static str,
    /// The fault matches only paths that contain this text.
    pub(crate) path: &'static str,
    /// The number of matching operations that succeed first.
    pub(crate) after: u64,
    pub(crate) kind: FaultKind,
    /// What is lost if the operation is a sync.
    pub(crate) loss: Loss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    Once,
    /// This many matching operations fail because the resource is exhausted.
    Exhausted(Resource, u32),
    /// All later matching operations fail too.
    Permanent,
    /// The process ends here, so nothing that it does later has an effect.
    Crash,
}

/// What a machine can run out of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Space,
    Quota,
    Files,
    SystemFiles,
    Memory,
}

impl Resource {
    pub(crate) fn random_fault(dice: &mut Dice) -> FaultKind {
        let all = [
            Self::Space,
            Self::Quota,
            Self::Files,
            Self::SystemFiles,
            Self::Memory,
        ];
        FaultKind::Exhausted(dice.pick(&all), dice.pick(&[1, 1, 3, 20]))
    }

    fn error(self) -> io::Error {
        match self {
            Self::Space => ErrorKind::StorageFull.into(),
            Self::Quota => ErrorKind::QuotaExceeded.into(),
            // `ErrorKind` has no variants for EMFILE and ENFILE.
            Self::Files => io::Error::from_raw_os_error(24),
            Self::SystemFiles => io::Error::from_raw_os_error(23),
            Self::Memory => ErrorKind::OutOfMemory.into(),
        }
    }
}

/// What the file system does about `O_DIRECT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DirectIo {
    Works,
    RefusedAtOpen,
    RefusedAtWrite,
}

impl DirectIo {
    pub(crate) fn pick(dice: &mut Dice) -> Self {
        dice.pick(&[
            Self::Works,
            Self::Works,
            Self::Works,
            Self::Works,
            Self::RefusedAtOpen,
            Self::RefusedAtWrite,
        ])
    }
}

pub(crate) struct State {
    pub(crate) files: FileSystem,
    pub(crate) fault: Option<Fault>,
    /// The number of operations of this process that a fault has hit, not counting exhausted resources.
    pub(crate) failures: u64,
    /// The number of operations that have failed because a resource was exhausted.
    pub(crate) exhausted_calls: u64,
    pub(crate) has_crashed: bool,
    /// The space that other programs' files leave for the logs, in bytes.
    pub(crate) capacity: u64,
    wall_time: Nanos,
    pub(crate) clock_has_jumped: bool,
    pub(crate) monotonic_time: Duration,
    pub(crate) direct_io: DirectIo,
    pub(crate) direct_writes: usize,
    pub(crate) direct_refusals: usize,
    /// Whether the file system can punch holes, and how many it has punched.
    pub(crate) can_punch: bool,
    pub(crate) punched_holes: usize,
    /// The path of a file, and the number of a block in it that cannot be read.
    pub(crate) bad_block: Option<(String, usize)>,
    pub(crate) written_bytes: usize,
    pub(crate) syncs: u64,
    pub(crate) read_bytes: usize,
    pub(crate) most_open_files: usize,
    pub(crate) open_files: usize,
    pub(crate) file_limit: usize,
    /// Called before each operation, to simulate what other threads do while one waits for the disk.
    pub(crate) meanwhile: Option<Arc<dyn Fn() + Send + Sync>>,
    /// Whether each operation is printed.
    pub(crate) traces: bool,
    /// If this is set, it collects the name and the path of each operation.
    pub(crate) operations: Option<Vec<(String, String)>>,
    dice: Dice,
}

impl State {
    pub(crate) fn lose_power(&mut self, loss: Loss) {
        self.files.lose_power(loss, &mut self.dice);
    }

    /// Lets the repetitions of a scenario lose different pages.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.dice = Dice::new(seed ^ self.dice.any());
    }

    pub(crate) fn pass(&mut self, time: Duration) {
        self.monotonic_time += time;
        self.wall_time.0 += time.as_nanos() as u64;
    }

    pub(crate) fn jump_clock(&mut self, seconds: i64) {
        self.clock_has_jumped = true;
        self.wall_time.0 = self.wall_time.0.saturating_add_signed(seconds * 1_000_000_000);
    }

    fn attempt(&mut self, operation: &str, path: &str) -> io::Result<()> {
        if self.has_crashed {
            return Err(io::Error::other("the process has crashed"));
        }
        if self.traces {
            println!("    {operation} {path}");
        }
        if let Some(operations) = &mut self.operations {
            operations.push((operation.to_owned(), path.to_owned()));
        }
        let counts = |fault: &&mut Fault| operation.starts_with(fault.operation) && path.contains(fault.path);
        let Some(fault) = self.fault.as_mut().filter(counts) else {
            return Ok(());
        };
        if fault.after > 0 {
            fault.after -= 1;
            return Ok(());
        }
        let kind = fault.kind;
        if self.traces {
            println!("    fails: {kind:?}");
        }
        if let FaultKind::Exhausted(resource, calls) = kind {
            fault.kind = FaultKind::Exhausted(resource, calls - 1);
            self.fault.take_if(|_| calls == 1);
            self.exhausted_calls += 1;
            return Err(resource.error());
        }
        self.failures += 1;
        self.has_crashed = kind == FaultKind::Crash;
        self.fault.take_if(|_| kind != FaultKind::Permanent);
        Err(io::Error::other("the disk has failed"))
    }

    pub(crate) fn end_exhaustion(&mut self) {
        self.fault
            .take_if(|fault| matches!(fault.kind, FaultKind::Exhausted(..)));
    }

    fn refuse_direct_io_if(&mut self, when: DirectIo) -> io::Result<()> {
        if self.direct_io != when {
            return Ok(());
        }
        self.direct_refusals += 1;
        Err(ErrorKind::InvalidInput.into())
    }

    fn begin_direct_write(&mut self, inode: usize, position: usize, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.refuse_direct_io_if(DirectIo::RefusedAtWrite)?;
        let mut numbers = parts
            .iter()
            .flat_map(|part| [position, part.len(), part.as_ptr().addr()]);
        assert!(
            numbers.all(|number| number.is_multiple_of(BLOCK)),
            "a direct write is not aligned"
        );
        let end = position + parts.iter().map(|part| part.len()).sum::<usize>();
        let inode = &mut self.files.inodes[inode];
        assert!(
            end as u64 <= inode.allocated,
            "a direct write has no reserved space"
        );
        inode.direct_blocks.extend(position / BLOCK..end / BLOCK);
        self.direct_writes += 1;
        Ok(())
    }

    fn find(&self, path: &str) -> io::Result<usize> {
        Ok(*self.files.names.get(path).ok_or(ErrorKind::NotFound)?)
    }

    fn free(&self) -> u64 {
        self.capacity.saturating_sub(self.files.used())
    }

    fn allocate(&mut self, inode: usize, end: u64) -> io::Result<()> {
        let more = end.saturating_sub(self.files.inodes[inode].allocated);
        if more > 0 && more > self.free() {
            return Err(ErrorKind::StorageFull.into());
        }
        self.files.inodes[inode].allocated += more;
        self.files.inodes[inode].modified = self.wall_time;
        Ok(())
    }

    fn cut(&mut self, inode: usize, length: u64) {
        self.files.inodes[inode].cut(length as usize);
        self.files.inodes[inode].modified = self.wall_time;
    }
}

#[derive(Clone)]
pub(crate) struct FakeMachine(Arc<Mutex<State>>);

impl FakeMachine {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            files: FileSystem::default(),
            fault: None,
            failures: 0,
            exhausted_calls: 0,
            has_crashed: false,
            capacity: VOLUME,
            wall_time: Nanos(1 << 60),
            clock_has_jumped: false,
            monotonic_time: Duration::ZERO,
            direct_io: DirectIo::Works,
            direct_writes: 0,
            direct_refusals: 0,
            can_punch: true,
            punched_holes: 0,
            bad_block: None,
            written_bytes: 0,
            syncs: 0,
            read_bytes: 0,
            most_open_files: 0,
            open_files: 0,
            file_limit: usize::MAX,
            meanwhile: None,
            traces: false,
            operations: None,
            dice: Dice::new(seed),
        })))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the simulated other threads, and then locks the state.
    fn wait(&self) -> MutexGuard<'_, State> {
        let meanwhile = self.state().meanwhile.clone();
        if let Some(meanwhile) = meanwhile {
            meanwhile();
        }
        self.state()
    }

    fn begin(&self, operation: &str, path: &str) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.wait();
        state.attempt(operation, path)?;
        Ok(state)
    }
}

impl fmt::Debug for FakeMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FakeMachine")
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

impl Machine for FakeMachine {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let path = text(path).to_owned();
        let mut state = self.begin("open", &path)?;
        if state.open_files >= state.file_limit {
            state.exhausted_calls += 1;
            return Err(Resource::Files.error());
        }
        if access == Access::Direct {
            state.refuse_direct_io_if(DirectIo::RefusedAtOpen)?;
        }
        if access == Access::Create || (access == Access::CreateIfMissing && !state.files.has(&path)) {
            state.find(parent(&path))?;
            let inode = state.files.create(&path);
            state.cut(inode, 0);
        }
        let inode = state.find(&path)?;
        state.open_files += 1;
        state.most_open_files = state.most_open_files.max(state.open_files);
        Ok(Arc::new(FakeFile {
            machine: self.clone(),
            path,
            inode,
            is_direct: access == Access::Direct,
            known_failures: state.files.inodes[inode].failed_write_backs.into(),
        }))
    }

    fn info(&self, path: &Path) -> io::Result<FileInfo> {
        let state = self.begin("info", text(path))?;
        let inode = &state.files.inodes[state.find(text(path))?];
        Ok(FileInfo {
            length: inode.cached.len() as u64,
            modified: inode.modified,
        })
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        let state = self.begin("list", text(folder))?;
        state.find(text(folder))?;
        // Reverse the names, because the log must not rely on their order.
        Ok(state.files.list(text(folder)).into_iter().rev().collect())
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        self.begin("create folder", text(folder))?
            .files
            .create(text(folder));
        Ok(())
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        let mut state = self.begin("sync folder", text(folder))?;
        if !state.files.has(text(folder)) {
            return Err(ErrorKind::NotFound.into());
        }
        state.syncs += 1;
        state.files.sync_folder(text(folder));
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.begin("rename to", text(to))?;
        let inode = state.find(text(from))?;
        state.files.change(vec![
            (text(from).to_owned(), None),
            (text(to).to_owned(), Some(inode)),
        ]);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.begin("remove", text(path))?;
        state.find(text(path))?;
        state.files.change(vec![(text(path).to_owned(), None)]);
        Ok(())
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        for name in self.list(folder)? {
            self.remove(&folder.join(name))?;
        }
        self.remove(folder)
    }

    fn space(&self, folder: &Path) -> io::Result<Space> {
        let free = self.begin("space", text(folder))?.free();
        Ok(Space { size: VOLUME, free })
    }

    fn wall_time(&self) -> Nanos {
        self.state().wall_time
    }

    fn monotonic_time(&self) -> Duration {
        self.state().monotonic_time
    }

    fn random(&self) -> u64 {
        self.state().dice.any()
    }
}

#[derive(Debug)]
struct FakeFile {
    machine: FakeMachine,
    path: String,
    inode: usize,
    is_direct: bool,
    /// The failed write-backs of the inode that this open file will not report any more.
    known_failures: AtomicU64,
}

fn copy_of(error: &io::Error) -> io::Error {
    error
        .raw_os_error()
        .map_or_else(|| error.kind().into(), io::Error::from_raw_os_error)
}

impl ReadAt for FakeFile {
    fn read_at(&self, position: u64, length: usize) -> io::Result<Bytes> {
        let mut state = self.machine.begin("read", &self.path)?;
        let blocks = position as usize / BLOCK..(position as usize + length).div_ceil(BLOCK);
        if let Some((path, block)) = &state.bad_block
            && *path == self.path
            && blocks.contains(block)
        {
            return Err(io::Error::other("the block cannot be read"));
        }
        let rest = state.files.inodes[self.inode]
            .cached
            .get(position as usize..)
            .unwrap_or_default();
        let bytes = Bytes::copy_from_slice(&rest[..length.min(rest.len())]);
        state.read_bytes += bytes.len();
        Ok(bytes)
    }
}

impl File for FakeFile {
    fn prefetch(&self, _position: u64, _length: u64) {}

    fn evict(&self, _position: u64, _length: u64) {}

    fn punch(&self, position: u64, length: u64) -> io::Result<()> {
        let mut state = self.machine.begin("punch", &self.path)?;
        if !state.can_punch {
            return Err(ErrorKind::Unsupported.into());
        }
        state.punched_holes += 1;
        state.files.inodes[self.inode].punch(position as usize, length as usize);
        Ok(())
    }

    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut state = self.machine.wait();
        let had_crashed = state.has_crashed;
        if self.is_direct && !had_crashed {
            state.begin_direct_write(self.inode, position as usize, parts)?;
        }
        let attempt = state.attempt("write", &self.path);
        if !had_crashed {
            let mut bytes = Vec::new();
            parts.iter().for_each(|part| bytes.extend_from_slice(part));
            if attempt.is_err() {
                bytes.truncate(state.dice.index(bytes.len() + 1));
            }
            state.allocate(self.inode, position + bytes.len() as u64)?;
            state.written_bytes += bytes.len();
            state.files.inodes[self.inode].write(position as usize, &bytes);
        }
        attempt
    }

    fn reserve(&self, position: u64, length: u64) -> io::Result<()> {
        self.machine
            .begin("reserve", &self.path)?
            .allocate(self.inode, position + length)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.machine.begin("cut", &self.path)?.cut(self.inode, length);
        Ok(())
    }

    fn set_modified(&self, time: Nanos) -> io::Result<()> {
        self.machine.begin("set time", &self.path)?.files.inodes[self.inode].modified = time;
        Ok(())
    }

    /// As in Linux, a failed write-back is reported once to each file that was open at that time.
    fn sync(&self) -> io::Result<()> {
        let state = &mut *self.machine.wait();
        let fault = state.fault;
        let attempt = state.attempt("sync file", &self.path);
        if !state.has_crashed {
            let loss = fault
                .filter(|_| attempt.is_err())
                .map_or(Loss::Nothing, |fault| fault.loss);
            state.syncs += 1;
            state.files.inodes[self.inode].write_back(loss, &mut state.dice);
        }
        let inode = &mut state.files.inodes[self.inode];
        if let Err(error) = &attempt {
            inode.failed_write_backs += 1;
            inode.last_error = Some(copy_of(error));
        }
        let is_new = self.known_failures.swap(inode.failed_write_backs, Relaxed) < inode.failed_write_backs;
        let unreported = inode.last_error.as_ref().filter(|_| is_new);
        attempt.and_then(|()| unreported.map_or(Ok(()), |error| Err(copy_of(error))))
    }
}

impl Drop for FakeFile {
    fn drop(&mut self) {
        self.machine.state().open_files -= 1;
    }
}
