//! Reads the memory limit of the process's control group.
//!
//! Source: the kernel's admin-guide/cgroup-v2 and cgroup-v1/memory, cgroups(7) and proc_pid_mountinfo(5).

use std::fs;
use std::path::{Component, Path, PathBuf};
use std::sync::OnceLock;

/// As of the first call. `None` if there is no limit, or it cannot be read.
pub(crate) fn memory_limit_bytes() -> Option<u64> {
    static LIMIT: OnceLock<Option<u64>> = OnceLock::new();
    *LIMIT.get_or_init(|| limit(&|path| Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())))
}

fn limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let (groups, mounts) = (read(Path::new("/proc/self/cgroup"))?, read(Path::new("/proc/self/mountinfo"))?);
    let mut limits: Vec<u64> = Vec::new();
    for mount in mounts.lines().filter_map(Mount::parse) {
        let Some(own) = mount.own_dir(&groups) else { continue };
        for dir in own.ancestors().take_while(|dir| dir.starts_with(&mount.point)) {
            let number = |name| read(&dir.join(name))?.trim().parse::<u64>().ok();
            if mount.is_v2 {
                // Above `memory.high` the kernel throttles the process, which then loses its leases.
                limits.extend(["memory.max", "memory.high"].into_iter().filter_map(number));
            } else if let Some(stat) = read(&dir.join("memory.stat")) {
                // This one includes the ancestors, also those that a container cannot see.
                let inherited =
                    stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok());
                limits.extend(inherited.or_else(|| number("memory.limit_in_bytes")));
                break;
            } else {
                limits.extend(number("memory.limit_in_bytes"));
            }
        }
    }
    limits.into_iter().min().filter(|bytes| *bytes < UNLIMITED_BYTES_MIN)
}

/// A mounted hierarchy that may have the memory controller.
struct Mount {
    is_v2: bool,
    /// The cgroup that is mounted.
    root: PathBuf,
    point: PathBuf,
}

impl Mount {
    fn parse(line: &str) -> Option<Mount> {
        let (place, filesystem) = line.split_once(" - ")?;
        let mut filesystem = filesystem.split(' ');
        let is_v2 = match (filesystem.next()?, filesystem.next_back()?) {
            ("cgroup2", _) => true,
            ("cgroup", options) if has_memory(options) => false,
            _ => return None,
        };
        let mut paths = place.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\").into());
        Some(Mount { is_v2, root: paths.next()?, point: paths.next()? })
    }

    /// The directory of this process's cgroup, if it lies in this mount. `groups` is /proc/self/cgroup.
    fn own_dir(&self, groups: &str) -> Option<PathBuf> {
        let path = groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            if self.is_v2 { controllers.is_empty() } else { has_memory(controllers) }.then_some(path)
        })?;
        let below = Path::new(path).strip_prefix(&self.root).ok()?;
        below.components().all(|part| part != Component::ParentDir).then(|| self.point.join(below))
    }
}

fn has_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

/// Version 1 shows "no limit" as the largest multiple of the page size.
const UNLIMITED_BYTES_MIN: u64 = 1 << 62;

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    fn limit_of(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let files = [&[("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)], files].concat();
        limit(&|path| files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| format!("{text}\n")))
    }

    #[test]
    fn version_2_takes_the_lowest_limit_of_the_group_and_its_ancestors() {
        let files = [("/cg/a/b/memory.max", "max"), ("/cg/a/memory.max", "500"), ("/cg/c/memory.max", "100")];
        assert_eq!(limit_of("0::/a/b", V2, &files), Some(500));
        assert_eq!(limit_of("0::/a/b", V2, &[files[1], ("/cg/a/b/memory.high", "400")]), Some(400));
        assert_eq!(limit_of("0::/a/b", V2, &files[..1]), None);
    }

    #[test]
    fn a_cgroup_namespace_has_its_limit_at_the_mount_point() {
        assert_eq!(limit_of("0::/", V2, &[("/cg/memory.max", "300"), ("/memory.max", "1")]), Some(300));
        assert_eq!(limit_of("0::/../other", V2, &[("/cg/memory.max", "300")]), None);
    }

    #[test]
    fn version_1_is_found_beside_version_2_and_under_a_mounted_subtree() {
        let mounts = format!("{V2}40 36 0:36 /pod\\134x2d1 /v1 rw - cgroup cgroup rw,cpu,memory");
        let of = |files: &[(&str, &str)]| limit_of("5:pids:/\n4:cpu,memory:/pod\\x2d1/node\n0::/", &mounts, files);
        assert_eq!(of(&[("/v1/node/memory.stat", "rss 1\nhierarchical_memory_limit 700")]), Some(700));
        assert_eq!(of(&[("/v1/node/memory.stat", "hierarchical_memory_limit 9223372036854771712")]), None);
        assert_eq!(of(&[("/v1/memory.limit_in_bytes", "800")]), Some(800));
    }
}
