//! MirrorMaker 2 in its dedicated mode, with defaults but for what lets it run between two single nodes.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::kafka::{HEAP, QUIET};
use super::software::Found;
use super::spawned::Spawned;

#[derive(Debug)]
pub struct MirrorMaker;

impl MirrorMaker {
    /// Copies the topics that match `topics`, under their own names.
    pub fn start(software: &Found, folder: &Path, [from, to]: [SocketAddr; 2], topics: &str) -> Result<Spawned> {
        // The long session lets the process be stopped with a signal while a backlog is written.
        let mut text = format!(
            "clusters=from,to\nfrom.bootstrap.servers={from}\nto.bootstrap.servers={to}\nfrom->to.enabled=true\n\
             to->from.emit.heartbeats.enabled=false\ntopics={topics}\nto.session.timeout.ms=120000\n\
             replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n"
        );
        let internal = ["checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic."];
        for prefix in ["", "offset.storage.", "status.storage.", "config.storage."].into_iter().chain(internal) {
            text += &format!("{prefix}replication.factor=1\n");
        }
        let file = folder.join("mirror-maker.properties");
        fs::write(&file, text)?;
        let mut command = Command::new("java");
        command.args(HEAP).args(QUIET).args(["-cp", &software.place, "org.apache.kafka.connect.mirror.MirrorMaker"]);
        command.arg(file);
        Spawned::start(command, &folder.join("mirror-maker.log"))
    }
}
