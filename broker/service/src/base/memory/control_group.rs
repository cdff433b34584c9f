//! Finds the memory limits of the broker's control group, in both versions of control groups.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// A cgroup without a limit reports a huge number, so anything above this counts as no limit.
const NO_LIMIT: u64 = 1 << 50;
/// The files with the limit at which the kernel kills the broker. The last one is that of version 1.
const HARD_LIMITS: &[&str] = &["memory.max", "memory.limit_in_bytes"];
/// Above `memory.high`, the kernel throttles the broker until it all but stands still.
const ALL_LIMITS: &[&str] = &["memory.high", "memory.max", "memory.limit_in_bytes"];

/// Bytes of memory that the control group of this process allows, if there is a limit.
pub(crate) fn limit() -> Option<u64> {
    let lowest = ControlGroups::of_this_process().lowest(HARD_LIMITS);
    lowest.map(|(limit, _)| limit)
}

/// The files with the limits of a control group and of those above it, as far as this process can see them.
#[derive(Debug)]
pub struct ControlGroups(Vec<PathBuf>);

impl ControlGroups {
    /// Finds the control groups that limit this process.
    pub fn of_this_process() -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::new(Path::new("/sys/fs/cgroup"), &own)
    }

    pub(super) fn new(root: &Path, own: &str) -> Self {
        let mut files = Vec::new();
        for line in own.lines() {
            let mut fields = line.splitn(3, ':').skip(1);
            let (Some(controllers @ ("" | "memory")), Some(path)) = (fields.next(), fields.next()) else {
                continue;
            };
            // In a container the path is that of the host, and the container's own group is at the top.
            for group in Path::new(path.trim_start_matches('/')).ancestors() {
                let group = root.join(controllers).join(group);
                files.extend(ALL_LIMITS.iter().map(|name| group.join(name)));
            }
        }
        files.retain(|file| file.exists());
        Self(files)
    }

    /// The lowest limit of any kind at present, and the directory of its group.
    pub(super) fn lowest_limit(&self) -> Option<(u64, PathBuf)> {
        self.lowest(ALL_LIMITS)
    }

    fn lowest(&self, names: &[&str]) -> Option<(u64, PathBuf)> {
        let read = |file: &PathBuf| {
            let limit: u64 = fs::read_to_string(file).ok()?.trim().parse().ok()?;
            (limit < NO_LIMIT).then_some((limit, file.parent()?.to_owned()))
        };
        let is_named = |file: &&PathBuf| names.iter().any(|name| file.ends_with(name));
        self.0.iter().filter(is_named).filter_map(read).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cgroup_limit(root: &Path, own: &str) -> Option<(u64, PathBuf)> {
        ControlGroups::new(root, own).lowest(HARD_LIMITS)
    }

    #[test]
    fn the_lowest_limit_on_the_way_up_counts() {
        let root = tempfile::tempdir().unwrap();
        let inner = root.path().join("pods/broker");
        fs::create_dir_all(&inner).unwrap();
        fs::write(inner.join("memory.max"), "max\n").unwrap();
        fs::write(root.path().join("pods/memory.max"), "1048576\n").unwrap();
        assert_eq!(
            cgroup_limit(root.path(), "0::/pods/broker\n"),
            Some((1 << 20, root.path().join("pods")))
        );
        assert_eq!(cgroup_limit(root.path(), "0::/elsewhere\n"), None);
    }

    #[test]
    fn version_1_has_its_own_tree_and_a_number_for_none() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("memory")).unwrap();
        let file = root.path().join("memory/memory.limit_in_bytes");
        fs::write(&file, "9223372036854771712\n").unwrap();
        assert_eq!(cgroup_limit(root.path(), "4:memory:/host/path\n3:cpu:/x\n"), None);
        fs::write(&file, "536870912\n").unwrap();
        assert_eq!(
            cgroup_limit(root.path(), "4:memory:/host/path\n3:cpu:/x\n"),
            Some((512 << 20, root.path().join("memory")))
        );
    }
}
