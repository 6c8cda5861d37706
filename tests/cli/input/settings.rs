use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Stdio};

use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, Node};

use crate::input::bash;

/// A node that a shell line has started. It is killed when dropped.
pub(super) struct Started {
    child: Child,
    log: PathBuf,
}

impl Started {
    pub(super) fn new(cli: &Cli, line: &str) -> Started {
        let log = cli.home().join("node.log");
        let mut command = bash(cli, &format!("{line} --http 127.0.0.1:0"));
        let child = command.stdout(Stdio::piped()).stderr(File::create(&log).unwrap()).spawn().unwrap();
        let mut node = Started { child, log };
        let is_ready = BufReader::new(node.child.stdout.take().unwrap()).lines().next().is_some();
        assert!(is_ready, "{}", node.log());
        node
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn assert_logs_line(&self, parts: &[&str]) {
        let log = self.log();
        assert!(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{parts:?}: {log}");
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn kafka_settings(address: &str) -> Vec<(String, String)> {
    let controller = free_addr();
    let text = format!(
        "process.roles=broker,controller node.id=7 controller.quorum.voters=7@{controller} log.dirs=kafka \
         listeners=PLAINTEXT://{address},CONTROLLER://{controller} controller.listener.names=CONTROLLER \
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT \
         num.partitions=3 num.network.threads=3 offsets.topic.replication.factor=1"
    );
    text.split(' ').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

fn kafka_variables(address: &str) -> String {
    let variable = |(key, value): &(String, String)| format!("KAFKA_{}={value}", key.to_uppercase().replace('.', "_"));
    kafka_settings(address).iter().map(variable).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_node_starts_from_kafkas_file_or_variables() {
    for uses_file in [true, false] {
        let address = free_addr();
        let cli = Cli::at(&address);
        let lines: Vec<String> = kafka_settings(&address).iter().map(|(key, value)| format!("{key}={value}")).collect();
        fs::write(cli.home().join("server.properties"), format!("\u{feff}{}", lines.join("\r\n"))).unwrap();
        let line = match uses_file {
            true => "thalweg start --config server.properties".to_owned(),
            false => format!("{} thalweg start", kafka_variables(&address)),
        };
        let node = Started::new(&cli, &line);
        assert_eq!(cli.json("broker list")[0]["broker"], 7);
        assert_eq!(cli.json("topic create t")[0]["partitions"], 3);
        assert!(cli.home().join("kafka/logs/meta.properties").exists());
        node.assert_logs_line(&["not needed", "num.network.threads", "offsets.topic.replication.factor"]);
    }
}

#[test]
fn settings_without_effect_are_logged_and_change_nothing() {
    let address = free_addr();
    let cli = Cli::at(&address);
    let text =
        format!("\u{feff}data_dir = '~/d'\n[broker]\nlisten = '{address}'\n[coordinator]\nlisten = 'localhost:0'");
    fs::write(cli.home().join("node.toml"), text).unwrap();
    let variables = kafka_variables(&free_addr()) + " THALWEG_LOG=verbose THALWEG_DATADIR=x";
    let node =
        Started::new(&cli, &format!("{variables} thalweg start --config node.toml --set num.replica.fetchers=2"));
    assert_eq!(cli.json("topic create t")[0]["partitions"], 1);
    assert!(cli.home().join("d/logs").exists() && !cli.home().join("~").exists());
    for name in ["KAFKA_NUM_PARTITIONS", "'verbose'", "THALWEG_DATADIR", "num.replica.fetchers"] {
        node.assert_logs_line(&["WARN", name]);
    }
}

#[test]
fn existing_data_under_a_literal_tilde_stays_in_use() {
    let cli = Cli::nowhere();
    fs::create_dir_all(cli.home().join("~/d")).unwrap();
    let node = Started::new(&cli, "thalweg dev --data-dir '~/d' --listen 127.0.0.1:0");
    assert!(cli.home().join("~/d/logs").exists());
    node.assert_logs_line(&["WARN", "./~/d"]);
}

#[test]
fn a_kafka_setting_is_explained_and_only_a_typo_gets_a_suggestion() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    for (change, reason) in [
        ("log.retention.ms=1d num.network.threads=3", "num.network.threads is a Kafka setting that is not needed"),
        ("--unset num.network.threads", "not needed"),
        ("delete.topic.enable=false", "set it in its configuration file"),
        ("log.retention.hours=48", "set log.retention.ms, in milliseconds (3600000 times"),
    ] {
        let ran = cli.run(&format!("cluster config set {change}"));
        assert!(ran.code == 1 && ran.err.contains(reason) && !ran.err.contains("did you mean"), "{change}: {ran:?}");
    }
    assert!(cli.run("cluster config set log.retention.m=1").err.contains("did you mean 'log.retention.ms'"));
}
