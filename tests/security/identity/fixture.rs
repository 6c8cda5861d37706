//! A CA in a temporary directory, and nodes that use it.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use thalweg_node_tls::NodeTls;
use thalweg_security::authority::{Authority, write_private};
use thalweg_security::certified::Certified;
use thalweg_security::subject::Subject;
use thalweg_tests::cli::Ran;
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::{Cli, tethered, until};

/// `ca/` has the CA with its key. Nodes run in this directory.
pub(super) struct Site {
    dir: TempDir,
    pub ca: Authority,
}

/// Killed when dropped.
pub(super) struct Node {
    pub data: PathBuf,
    pub kafka: String,
    pub grpc: String,
    pub protocol: &'static str,
    child: Option<Child>,
}

impl Site {
    pub(super) fn new() -> Site {
        let site = Site { dir: tempfile::tempdir().unwrap(), ca: Authority::generate("test").unwrap() };
        site.write("ca/ca.pem", &site.ca.certificate_pem());
        site.write("ca/ca.key", site.ca.key_pem().expose());
        site
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        write_private(&path, text).unwrap();
    }

    /// Fills a `node.tls.dir` that has no CA key.
    pub(super) fn provide(&self, dir: &str, certified: &Certified) {
        self.write(&format!("{dir}/ca.pem"), &self.ca.certificate_pem());
        self.write(&format!("{dir}/node.pem"), certified.to_pem().expose());
    }

    pub(super) fn issue(&self, subject: &Subject) -> Certified {
        self.ca.issue(subject, &[], Duration::from_secs(3_600)).unwrap().certified().unwrap()
    }

    pub(super) fn expired(&self, subject: &Subject) -> Certified {
        let certified = self.ca.issue(subject, &[], Duration::ZERO).unwrap().certified().unwrap();
        until("the certificate expires", || self.ca.trust().verify(&certified).is_err());
        certified
    }

    pub(super) fn tls(&self, subject: &Subject) -> Arc<NodeTls> {
        self.presenting(self.issue(subject))
    }

    pub(super) fn presenting(&self, certified: Certified) -> Arc<NodeTls> {
        NodeTls::client(self.ca.trust().clone(), certified)
    }

    /// A node that is not running yet.
    pub(super) fn node(&self, name: &str) -> Node {
        Node { data: self.path(name).into(), kafka: free_addr(), grpc: free_addr(), protocol: "PLAINTEXT", child: None }
    }

    pub(super) fn start(&self, name: &str, flags: &str) -> Node {
        let mut node = self.node(name);
        node.start(flags);
        node
    }

    pub(super) fn try_admin(&self, node: &Node, line: &str) -> Ran {
        Cli::nowhere().run(&format!("{line} --coordinators {} --identity-dir {}", node.grpc, self.path("ca")))
    }

    /// Repeats the command while the coordinators have no leader.
    pub(super) fn admin(&self, node: &Node, line: &str) -> String {
        let mut ran = self.try_admin(node, line);
        until("a coordinator leads", || {
            if ran.code == 4 {
                ran = self.try_admin(node, line);
            }
            ran.code != 4
        });
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        ran.out.trim().to_owned()
    }

    pub(super) fn join_flags(&self, node: &Node) -> String {
        format!("--join {} --token {}", node.grpc, self.admin(node, "cluster token create"))
    }
}

impl Node {
    pub(super) fn spawn(&mut self, flags: &str) {
        let Node { kafka, grpc, protocol, .. } = &self;
        let data = self.data.display();
        let listen = format!("--listen {protocol}://{kafka} --coordinator-listen {grpc} --http 127.0.0.1:0");
        self.spawn_line(&format!("start --data-dir {data} {listen} {flags}"));
    }

    pub(super) fn spawn_line(&mut self, line: &str) {
        let file = |extension| File::create(self.data.with_extension(extension)).unwrap();
        let mut command = tethered(binary());
        command.env_clear().current_dir(self.data.parent().unwrap()).args(line.split_whitespace());
        self.child = Some(command.stdout(file("out")).stderr(file("log")).spawn().unwrap());
    }

    pub(super) fn start(&mut self, flags: &str) {
        self.spawn(flags);
        self.until_ready();
    }

    pub(super) fn until_ready(&mut self) {
        until("the node is ready", || {
            assert!(!self.has_ended(), "the node has ended");
            fs::read_to_string(self.data.with_extension("out")).unwrap().contains("ready")
        });
    }

    pub(super) fn stop(&mut self) {
        kill_process(Pid::from_child(self.child.as_ref().unwrap()), Signal::TERM).unwrap();
        until("the node stops", || self.has_ended());
    }

    pub(super) fn expect_failure(&mut self, message: &str) {
        until("the node fails", || self.has_ended());
        assert!(!self.child.take().unwrap().wait().unwrap().success());
        assert!(self.log().contains(message), "no '{message}' in the log");
    }

    pub(super) fn expect_removal(&mut self, message: &str) {
        until("the node ends", || self.has_ended());
        assert!(self.child.take().unwrap().wait().unwrap().success());
        assert!(self.log().contains(message), "no '{message}' in the log");
    }

    pub(super) fn until_logged(&self, text: &str) {
        until(text, || self.log().contains(text));
    }

    /// Since the last start.
    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.data.with_extension("log")).unwrap_or_default()
    }

    pub(super) fn certificate(&self) -> Certified {
        let pem = fs::read(self.data.join("identity/current.pem")).unwrap();
        Certified::from_pem(&pem, &pem).unwrap()
    }

    pub(super) fn has_ca_key(&self) -> bool {
        self.data.join("identity/ca.key").exists()
    }

    fn has_ended(&mut self) -> bool {
        self.child.as_mut().unwrap().try_wait().unwrap().is_some()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill().and_then(|()| child.wait());
        }
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("{}:\n{}", self.data.display(), lines[lines.len().saturating_sub(15)..].join("\n"));
        }
    }
}

pub(super) fn broker(id: i32) -> Subject {
    Subject::node(Some(id), None)
}

pub(super) fn coordinator(id: u64) -> Subject {
    Subject::node(None, Some(id))
}

pub(super) const WITH_CA: &str = "--set node.tls.dir=ca";
