//! A file system in a temporary file, on a disk that can lose power. It is ext4, or XFS with `FILE_SYSTEM=xfs`.
//!
//! The file lies in a second file system, which plays the disk. Once that is shut down, what it had not flushed is lost, as in
//! the cache of a real disk, and the broker can still write but no longer sync. So an ack that does not wait for its sync shows,
//! however quick syncs are on this machine.

use std::{
    env,
    fs::{self, File},
    io::{self, Read},
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::PathBuf,
    process::Command,
};

use tempfile::TempDir;

/// The file and the mount point of each file system, in the temporary folder.
const DISK: [&str; 2] = ["image", "./disk"];
const VOLUME: [&str; 2] = ["disk/image", "./top"];

struct FileSystem {
    name: &'static str,
    mkfs_flags: &'static [&'static str],
    mount_options: &'static str,
    smallest_bytes: u64,
}

const EXT4: FileSystem = FileSystem {
    name: "ext4",
    // No blocks are kept for root, as which the broker runs here.
    mkfs_flags: &["-b4096", "-m0", "-Enodiscard,lazy_journal_init"],
    mount_options: "loop,errors=remount-ro",
    smallest_bytes: 0,
};

const XFS: FileSystem = FileSystem {
    name: "xfs",
    mkfs_flags: &["-K"],
    mount_options: "loop",
    smallest_bytes: 300 << 20,
};

/// The file system that the broker writes to.
fn file_system() -> FileSystem {
    match env::var("FILE_SYSTEM").as_deref() {
        Ok("ext4") | Err(_) => EXT4,
        Ok("xfs") => XFS,
        Ok(other) => panic!("FILE_SYSTEM is '{other}'; set it to ext4 or xfs"),
    }
}

/// It is mounted until it is dropped.
pub(crate) struct Image(TempDir);

impl Image {
    /// An image of this size, or the smallest that the file system allows.
    pub(crate) fn new(bytes: u64) -> Self {
        let bytes = bytes.max(file_system().smallest_bytes);
        let image = Self(tempfile::tempdir().unwrap());
        File::create(image.path(DISK[0]))
            .unwrap()
            .set_len(2 * bytes)
            .unwrap();
        image.format(DISK, &EXT4);
        // A disk has all its blocks from the beginning.
        let mut file = File::create(image.path(VOLUME[0])).unwrap();
        io::copy(&mut io::repeat(0).take(bytes), &mut file).unwrap();
        file.sync_all().unwrap();
        image.format(VOLUME, &file_system());
        image
    }

    pub(crate) fn bytes(&self) -> u64 {
        fs::metadata(self.path(VOLUME[0])).unwrap().len()
    }

    /// Where it is mounted.
    pub(crate) fn top(&self) -> PathBuf {
        self.path(VOLUME[1])
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.top().join("data")
    }

    /// From now on nothing reaches the disk.
    pub(crate) fn lose_power(&self) {
        self.shut_down(DISK);
    }

    /// Forgets all that is in memory. No process may have a file open.
    pub(crate) fn mount_again(&self) {
        self.shut_down(VOLUME);
        self.run("umount", &[VOLUME[1]]);
        // The loop device lets go of its file a moment later if udev has it open.
        let began = std::time::Instant::now();
        while !self
            .command("umount", &[DISK[1]])
            .output()
            .unwrap()
            .status
            .success()
        {
            assert!(
                began.elapsed() < crate::support::TIMEOUT,
                "the disk cannot be unmounted"
            );
        }
        self.mount(DISK, &EXT4);
        self.mount(VOLUME, &file_system());
    }

    /// The file system writes nothing more: neither the pages of files nor its own journal.
    #[allow(unsafe_code, reason = "no library has this ioctl")]
    fn shut_down(&self, [_, mount_point]: [&str; 2]) {
        // XFS has the same call, as XFS_IOC_GOINGDOWN.
        const EXT4_IOC_SHUTDOWN: rustix::ioctl::Opcode = rustix::ioctl::opcode::read::<u32>(b'X', 125);
        const NO_LOG_FLUSH: u32 = 2;
        let opened = File::open(self.path(mount_point)).and_then(|top| Ok((top.metadata()?.dev(), top)));
        let (device, top) = match opened {
            // XFS shuts itself down when its disk fails.
            Err(error) if error.raw_os_error() == Some(libc::EIO) => return,
            opened => opened.unwrap(),
        };
        let outside = fs::metadata(&self.0).unwrap();
        assert_ne!(
            device,
            outside.dev(),
            "the image is not mounted, and no other file system may be shut down"
        );
        // SAFETY: the descriptor is open, and the kernel only reads one u32 through the pointer.
        let result = unsafe { libc::ioctl(top.as_raw_fd(), EXT4_IOC_SHUTDOWN as _, &NO_LOG_FLUSH) };
        assert_eq!(result, 0, "{}", io::Error::last_os_error());
    }

    fn format(&self, [file, mount_point]: [&str; 2], system: &FileSystem) {
        fs::create_dir(self.path(mount_point)).unwrap();
        self.run(
            &format!("mkfs.{}", system.name),
            &[&["-q"], system.mkfs_flags, &[file]].concat(),
        );
        self.mount([file, mount_point], system);
    }

    fn mount(&self, [file, mount_point]: [&str; 2], system: &FileSystem) {
        self.run(
            "mount",
            &["-t", system.name, "-o", system.mount_options, file, mount_point],
        );
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(&self.0);
        command
    }

    fn run(&self, program: &str, arguments: &[&str]) {
        let status = self.command(program, arguments).status();
        assert!(
            status.as_ref().is_ok_and(|status| status.success()),
            "{program} {arguments:?}: {status:?}"
        );
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        // A broker that was just killed may still have files open.
        self.command("umount", &["--lazy", VOLUME[1], DISK[1]])
            .status()
            .ok();
    }
}
