//! The [`Machine`] that is used in production: the real file system and the system's clocks.

use std::{
    fs,
    io::{self, IoSlice},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
    sync::{Arc, LazyLock},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use felix_wire::Nanos;
use rustix::{buffer::spare_capacity, io::retry_on_intr};

use super::{Access, File, FileInfo, Machine, ReadAt, Space};

/// The real file system and the system's clocks.
#[derive(Clone, Copy, Debug)]
pub struct RealMachine;

impl Machine for RealMachine {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        if access == Access::Direct {
            #[cfg(target_os = "linux")]
            options.custom_flags(rustix::fs::OFlags::DIRECT.bits().cast_signed());
            #[cfg(not(target_os = "linux"))]
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let file = options
            .read(true)
            .write(access != Access::Read)
            .create(matches!(access, Access::Create | Access::CreateIfMissing))
            .truncate(access == Access::Create)
            .mode(0o600)
            .open(path)?;
        // Readers scan forwards, and this doubles the kernel's read-ahead. An error is ignored: reads are then only slower.
        #[cfg(target_os = "linux")]
        if access == Access::Read {
            rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::Sequential).ok();
        }
        Ok(Arc::new(file))
    }

    fn info(&self, path: &Path) -> io::Result<FileInfo> {
        let metadata = fs::metadata(path)?;
        if metadata.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        Ok(FileInfo {
            length: metadata.len(),
            modified: since_1970(metadata.modified()?),
        })
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(folder)?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        match fs::DirBuilder::new().recursive(true).mode(0o700).create(folder) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(io::Error::new(
                error.kind(),
                "the name belongs to a file, or to a link whose target is missing",
            )),
            created => created,
        }
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        fs::File::open(folder)?.sync_all()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        fs::remove_dir_all(folder)
    }

    fn space(&self, folder: &Path) -> io::Result<Space> {
        let system = rustix::fs::statvfs(folder)?;
        Ok(Space {
            size: system.f_blocks.saturating_mul(system.f_frsize),
            free: system.f_bavail.saturating_mul(system.f_frsize),
        })
    }

    fn wall_time(&self) -> Nanos {
        since_1970(SystemTime::now())
    }

    fn monotonic_time(&self) -> Duration {
        static FIRST_CALL: LazyLock<Instant> = LazyLock::new(Instant::now);
        FIRST_CALL.elapsed()
    }

    fn random(&self) -> u64 {
        rand::random()
    }
}

fn since_1970(time: SystemTime) -> Nanos {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Nanos(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

impl ReadAt for fs::File {
    fn read_at(&self, position: u64, length: usize) -> io::Result<Bytes> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let next = position + bytes.len() as u64;
            if retry_on_intr(|| rustix::io::pread(self, spare_capacity(&mut bytes), next))? == 0 {
                break;
            }
        }
        bytes.truncate(length);
        Ok(bytes.into())
    }
}

impl File for fs::File {
    /// An error is ignored: reads are then only slower.
    fn prefetch(&self, position: u64, length: u64) {
        #[cfg(target_os = "linux")]
        {
            // The kernel takes no more than its read-ahead for one call.
            const PIECE: u64 = 128 << 10;
            for skipped in (0..length).step_by(PIECE as usize) {
                let piece = std::num::NonZero::new(PIECE.min(length - skipped));
                rustix::fs::fadvise(self, position + skipped, piece, rustix::fs::Advice::WillNeed).ok();
            }
        }
        #[cfg(not(target_os = "linux"))]
        let _ = (position, length);
    }

    /// An error is ignored: the kernel drops the pages by itself when it needs them.
    fn evict(&self, position: u64, length: u64) {
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(
            self,
            position,
            std::num::NonZero::new(length),
            rustix::fs::Advice::DontNeed,
        )
        .ok();
        #[cfg(not(target_os = "linux"))]
        let _ = (position, length);
    }

    fn write_at(&self, mut position: u64, mut parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        while !parts.is_empty() {
            let written = retry_on_intr(|| rustix::io::pwritev(self, parts, position))?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            position += written as u64;
            IoSlice::advance_slices(&mut parts, written);
        }
        Ok(())
    }

    /// On a file system without `fallocate`, only the margin of free space protects later writes.
    fn reserve(&self, position: u64, length: u64) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        match retry_on_intr(|| {
            rustix::fs::fallocate(self, rustix::fs::FallocateFlags::KEEP_SIZE, position, length)
        }) {
            Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => {}
            Err(error) => return Err(error.into()),
        }
        #[cfg(not(target_os = "linux"))]
        let _ = (position, length);
        Ok(())
    }

    fn punch(&self, position: u64, length: u64) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        {
            let flags = rustix::fs::FallocateFlags::PUNCH_HOLE | rustix::fs::FallocateFlags::KEEP_SIZE;
            match retry_on_intr(|| rustix::fs::fallocate(self, flags, position, length)) {
                Err(rustix::io::Errno::OPNOTSUPP) => {}
                punched => return Ok(punched?),
            }
        }
        #[cfg(not(target_os = "linux"))]
        let _ = (position, length);
        Err(io::ErrorKind::Unsupported.into())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn set_modified(&self, time: Nanos) -> io::Result<()> {
        Self::set_modified(self, UNIX_EPOCH + Duration::from_nanos(time.0))
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}
