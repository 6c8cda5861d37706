//! What the container image finds around it: files and volumes at the paths of Kafka's images, and the engine's gateway.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use rustix::fs::Access;
use thalweg_common::text_file;

use super::Settings;
use crate::node::config::environment::image_root;

/// The container of this process.
pub(super) struct Image {
    root: PathBuf,
    mount_points: Vec<PathBuf>,
    /// Bitnami's image copies the files of this folder over its own.
    bitnami_config_dir: PathBuf,
}

/// A `server.properties` at one of the paths where Kafka's images read it.
pub(super) struct MountedFile {
    pub path: PathBuf,
    pub settings: io::Result<Settings>,
    /// Bitnami's image ignores its variables if it has such a file. In the others they override the file.
    pub replaces_variables: bool,
}

impl Image {
    /// `None` outside the image, where the same paths belong to an installed Kafka.
    pub(super) fn of(environment: &BTreeMap<String, String>) -> Option<Image> {
        let root = image_root(environment)?;
        let table = fs::read(root.join("proc/self/mountinfo")).unwrap_or_default();
        let table = String::from_utf8_lossy(&table);
        let mounts = table.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(3);
            Some((fields.next()?, fields.next()?))
        });
        let mount_points = mounts
            .filter(|(source, point)| !(SYSTEM_DIRS.contains(point) || (*point == OWN_DIR && is_anonymous(source))))
            .map(|(_, point)| within(&root, &point.replace("\\040", " ")))
            .collect();
        let config_dir = environment.get("KAFKA_MOUNTED_CONF_DIR").map_or("/bitnami/kafka/config", String::as_str);
        Some(Image { bitnami_config_dir: within(&root, config_dir), root, mount_points })
    }

    /// The files that exist, or whose folder cannot be read, in order of precedence.
    pub(super) fn config_files(&self) -> Vec<MountedFile> {
        let bitnami = [self.bitnami_config_dir.clone(), self.root.join("opt/bitnami/kafka/conf")];
        let bitnami = bitnami.map(|dir| (dir.join("server.properties"), true));
        let others = CONFIG_FILES.map(|path| (within(&self.root, path), false));
        let read = |(path, replaces_variables): (PathBuf, bool)| MountedFile {
            settings: text_file::read_properties(&path).map(Settings),
            path,
            replaces_variables,
        };
        bitnami.into_iter().chain(others).filter(|(path, _)| may_exist(path)).map(read).collect()
    }

    /// The JAAS files that Bitnami's image reads without a JVM option.
    pub(super) fn jaas_files(&self) -> Vec<PathBuf> {
        self.bitnami_files("kafka_jaas.conf").collect()
    }

    /// The files of this relative path that Bitnami's image would have in its configuration folder, in order of precedence.
    pub(super) fn bitnami_files(&self, name: &str) -> impl Iterator<Item = PathBuf> {
        let others = BITNAMI_DIRS.into_iter().chain(["/bitnami/kafka/conf"]).map(|dir| self.path(dir));
        let dirs = [self.bitnami_config_dir.clone()].into_iter().chain(others);
        dirs.map(move |dir| dir.join(name)).filter(|path| may_exist(path))
    }

    /// `path`, or the mounted file that Bitnami's image would copy there.
    pub(super) fn locate(&self, path: &Path) -> PathBuf {
        let name = self.in_bitnami(path).and_then(Path::to_str).filter(|_| !may_exist(path));
        name.and_then(|name| self.bitnami_files(name).next()).unwrap_or_else(|| path.to_owned())
    }

    pub(super) fn is_absent_from_bitnami(&self, path: &Path) -> bool {
        self.in_bitnami(path).is_some() && !may_exist(path)
    }

    /// `path` relative to the configuration folder of Bitnami's image.
    fn in_bitnami<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        BITNAMI_DIRS.iter().find_map(|dir| path.strip_prefix(self.path(dir)).ok())
    }

    /// An absolute path of the container.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        within(&self.root, path)
    }

    /// The data directories on volumes that the user mounted: those that Kafka's settings name, those of Kafka's images, and our
    /// own. That is last, because [`is_anonymous`] may miss a volume that the engine removes with the container.
    pub(super) fn volumes(&self, named: impl IntoIterator<Item = PathBuf>) -> Vec<PathBuf> {
        let own = Some(within(&self.root, OWN_DIR)).filter(|dir| self.mount_points.contains(dir));
        let usual = DATA_DIRS.map(|dir| within(&self.root, dir));
        named.into_iter().chain(usual).chain(own).filter(|dir| self.is_on_volume(dir)).collect()
    }

    pub(super) fn is_on_volume(&self, dir: &Path) -> bool {
        self.mount_points.iter().any(|point| dir.starts_with(point))
    }

    /// The mount point of a directory of [`Image::volumes`].
    pub(super) fn mount_point<'a>(&self, dir: &'a Path) -> &'a Path {
        dir.ancestors().find(|path| self.mount_points.iter().any(|point| point == path)).unwrap_or(dir)
    }

    /// A folder with Kafka's data at `dir` or, for wurstmeister's and Debezium's images, beside it.
    pub(super) fn kafka_data(&self, dir: &Path) -> Option<PathBuf> {
        let parent =
            dir.parent().filter(|parent| ["kafka", "kafka/data"].iter().any(|path| *parent == self.root.join(path)));
        let siblings = parent.and_then(|parent| fs::read_dir(parent).ok()).into_iter().flatten().flatten();
        let mut dirs = [dir.to_owned()].into_iter().chain(siblings.map(|entry| entry.path()));
        dirs.find(|dir| dir.join("meta.properties").exists())
    }

    /// The source addresses of connections from the host to a published port. Empty without a default route.
    ///
    /// Docker forwards them from the network's gateway, Docker Desktop also from the gateway of its virtual machine, and
    /// rootless Podman from the container's own address.
    pub(super) fn host_addresses(&self) -> Vec<IpAddr> {
        let routes = fs::read_to_string(self.root.join("proc/net/route")).unwrap_or_default();
        let gateway = routes.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, "00000000", gateway, ..] => u32::from_str_radix(gateway, 16).ok().filter(|bits| *bits != 0),
            _ => None,
        });
        let Some(gateway) = gateway else { return Vec::new() };

        let mut addresses = own_addresses();
        addresses.extend([IpAddr::from(gateway.to_ne_bytes()), DOCKER_DESKTOP_GATEWAY.into()]);
        addresses.sort();
        addresses.dedup();
        addresses
    }
}

/// The IPv4 addresses besides loopback. A container on the host's network also has that of the engine's bridge.
pub(super) fn own_addresses() -> Vec<IpAddr> {
    let addresses = thalweg_broker::interfaces().into_iter().map(|interface| interface.address);
    addresses.filter(|address| address.is_ipv4() && !address.is_loopback()).collect()
}

/// Fails if this user can neither write to `dir` nor create it. Kafka's images run as other users than ours.
pub(super) fn check_writable(dir: &Path) -> Result<()> {
    let Some((existing, metadata)) = dir.ancestors().find_map(|path| Some((path, path.metadata().ok()?))) else {
        return Ok(());
    };
    if rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK) == Err(rustix::io::Errno::ACCESS) {
        let (user, owner) = (rustix::process::geteuid().as_raw(), metadata.uid());
        bail!(
            "this container runs as user {user} and cannot write to {}, which belongs to user {owner}; add `user: \
             \"{owner}\"` to the service, or --user {owner} to docker run",
            existing.display()
        );
    }
    Ok(())
}

/// Whether the source of a mount is a volume that the engine made for the image's `VOLUME`. Docker names those with 64
/// hexadecimal digits.
fn is_anonymous(source: &str) -> bool {
    let is_id = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    source.trim_end_matches("/_data").rsplit('/').next().is_some_and(is_id)
}

fn within(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

fn may_exist(path: &Path) -> bool {
    !path.symlink_metadata().is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory))
}

/// `VOLUME` of deploy/Dockerfile.
const OWN_DIR: &str = "/var/lib/thalweg";

/// deploy/rootfs creates them, so that a new volume is writable. wurstmeister's image has a folder per container in /kafka,
/// and Debezium's one per broker in /kafka/data.
const DATA_DIRS: [&str; 6] = [
    "/var/lib/kafka/data",
    "/bitnami/kafka/data",
    "/kafka/thalweg",
    "/kafka/data/thalweg",
    "/tmp/kraft-combined-logs",
    "/tmp/kafka-logs",
];

/// A mount at one of these is not meant for Kafka's data.
const SYSTEM_DIRS: [&str; 2] = ["/", "/tmp"];

const BITNAMI_DIRS: [&str; 2] = ["/opt/bitnami/kafka/config", "/opt/bitnami/kafka/conf"];

const CONFIG_FILES: [&str; 9] = [
    "/mnt/shared/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/kraft/server.properties",
    "/opt/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/etc/kafka/kafka.properties",
    "/etc/kafka/server.properties",
    "/etc/kafka/kraft/server.properties",
    "/etc/kafka/docker/server.properties",
];

const DOCKER_DESKTOP_GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 65, 1);
