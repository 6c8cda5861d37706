//! A secured development node, and helpers.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use thalweg_tests::Cli;
use thalweg_tests::cli::Running;
use thalweg_tests::node::free_addr;

pub(crate) struct Dev {
    node: Running,
    /// Logs in as the administrator.
    pub cli: Cli,
    pub banner: Vec<String>,
    pub dir: String,
    pub http: String,
}

impl Dev {
    /// Each of `flags` follows a space.
    pub(crate) fn start(cli: Cli, flags: &str) -> Dev {
        let (data, http) = (format!("{}/data", cli.home().display()), free_addr());
        let mut node =
            ready(cli.start(&format!("dev --secure --data-dir {data} --listen {} --http {http}{flags}", free_addr())));
        let banner = (0..100).map(|_| node.line()).take_while(|line| !line.starts_with("Ctrl-C")).collect();
        cli.ok("profile use dev-secure");
        Dev { node, cli, banner, dir: format!("{data}/security"), http }
    }

    /// Returns the flags that log in as this user.
    pub(crate) fn create_user(&self, name: &str, password: &str) -> String {
        let file = format!("{}/{name}.password", self.cli.home().display());
        fs::write(&file, password).unwrap();
        self.cli.ok(&format!("user create {name} --password-file {file}"));
        format!("--sasl-user {name} --sasl-password-file {file}")
    }

    pub(crate) fn get(&self, path: &str, flags: &str) -> (u16, String) {
        curl(&format!("--cacert {}/ca.pem https://{}{path} {flags}", self.dir, self.http))
    }

    /// Also returns the log.
    pub(crate) fn stop(self) -> (Cli, String) {
        let log = stop(self.node);
        (self.cli, log)
    }
}

pub(crate) fn ready(mut node: Running) -> Running {
    assert!(node.line().contains(" ready"), "{:?}", node.end());
    node
}

/// Returns the log.
pub(crate) fn stop(node: Running) -> String {
    node.signal(Signal::TERM);
    node.end().err
}

/// The status and the body. The status is 0 without a response.
pub(crate) fn curl(words: &str) -> (u16, String) {
    let options = ["-s", "--noproxy", "*", "--path-as-is", "-m", "60", "-w", "%{http_code}"];
    let output = Command::new("curl").args(options).args(words.split_whitespace()).output().unwrap();
    let mut body = String::from_utf8(output.stdout).unwrap();
    (body.split_off(body.len() - 3).parse().unwrap(), body)
}

/// Every regular file below `dir`, with its mode and contents.
pub(crate) fn files(dir: &Path) -> Vec<(PathBuf, u32, String)> {
    let mut found = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let metadata = path.metadata().unwrap();
        if metadata.is_dir() {
            found.extend(files(&path));
        } else if metadata.is_file() && metadata.len() < 1 << 20 {
            let text = String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned();
            found.push((path, metadata.permissions().mode() & 0o777, text));
        }
    }
    found.sort();
    found
}
