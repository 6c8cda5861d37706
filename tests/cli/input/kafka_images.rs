//! What was written for Kafka's container images. The user's home stands for the image's root.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::symlink;

use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::{Cli, Node};

use crate::input::settings::Started;
use crate::input::shell;

const IMAGE: &str = "THALWEG_IMAGE_ROOT=$HOME THALWEG_DATA_DIR=$HOME/var/lib/thalweg";

#[test]
fn a_zookeeper_broker_is_ready_with_its_topics() {
    let address = free_addr();
    let cli = Cli::at(&address);
    let variables = format!(
        "KAFKA_ZOOKEEPER_CONNECT=127.0.0.1:1 KAFKA_LISTENERS=PLAINTEXT://{address} KAFKA_CREATE_TOPICS=jobs:3:1:compact \
         KAFKA_AUTO_CREATE_TOPICS_ENABLE=false THALWEG_COORDINATOR_LISTEN=127.0.0.1:0 THALWEG_KAFKA_ENV=true"
    );
    let _node = Started::new(&cli, &format!("{IMAGE} {variables} thalweg start"));
    cli.run_until("topic describe jobs", |ran| ran.out.contains("compact"));
    assert_eq!(cli.json("topic list")[0]["partitions"], 3);
}

#[test]
fn a_failed_first_start_does_not_count_as_a_node_with_data() {
    let cli = Cli::nowhere();
    let start = format!("{IMAGE} THALWEG_COORDINATOR_LISTEN=127.0.0.1:0 THALWEG_LISTEN=127.0.0.1:0 thalweg start");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let failing = format!("{start} --http {}", taken.local_addr().unwrap());
    assert!(shell(&cli, &failing).err.contains("for HTTP"));
    let refused = shell(&cli, &format!("KAFKA_TLS_CLIENT_AUTH=required {failing}"));
    assert!(refused.err.contains("NOT APPLIED") && !refused.err.contains("for HTTP"), "{refused:?}");

    drop(Started::new(&cli, &start));
    assert!(!cli.home().join("var/lib/thalweg/first-start").exists());
}

#[test]
fn a_relative_path_into_a_volume_keeps_its_meaning() {
    let cli = Cli::nowhere();
    for dir in ["home/thalweg", "volume"] {
        fs::create_dir_all(cli.home().join(dir)).unwrap();
    }
    for (dir, expected) in [("volume/pages", "volume/pages"), ("pages", "home/thalweg/pages")] {
        let ran = shell(&cli, &format!("cd home/thalweg; {IMAGE} thalweg man {dir}"));
        assert!(cli.home().join(expected).join("thalweg.1").exists(), "{ran:?}");
    }
    assert!(shell(&cli, &format!("{IMAGE} thalweg bash -c true")).err.contains("tag `shell`"));
}

/// tests/compat/kafka-scripts compares more calls with Kafka's own tools.
#[test]
fn kafkas_scripts_answer_as_in_kafka_or_name_our_command() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    for name in ["kafka-topics.sh", "kafka-broker-api-versions", "kafka-acls", "cub", "nc"] {
        symlink(binary().canonicalize().unwrap(), cli.home().join(name)).unwrap();
    }
    let (topics, open) = (format!("./kafka-topics.sh --bootstrap-server {}", node.addr()), node.addr());
    for (line, code, text) in [
        (format!("{topics} --create --topic a --partitions 2 --config retention.ms=5000"), 0, "Created topic a.\n"),
        (format!("{topics} --create --topic a"), 1, "Topic 'a' already exists."),
        (format!("{topics} --create --topic a --if-not-exists"), 0, ""),
        (format!("{topics} --describe --topic a"), 0, "\tTopic: a\tPartition: 1\tLeader: "),
        (format!("{topics} --describe --topic b"), 1, "does not exist"),
        (format!("{topics} --list --zookeeper z"), 1, "`thalweg topic --help`"),
        (format!("thalweg kafka-topics --list --bootstrap-server={open}"), 0, "a\n"),
        (format!("./kafka-broker-api-versions --bootstrap-server {open}"), 0, "\tMetadata(3): 0 to "),
        (format!("./cub kafka-ready -b {open} 1 60"), 0, ""),
        (format!("./cub kafka-ready -b {open} 2 0"), 1, "found only 1"),
        ("./cub kafka-ready -b 127.0.0.1:1 1 0".to_owned(), 1, "no broker answers"),
        (format!("./nc -z {}", open.replace(':', " ")), 0, ""),
        ("./nc -vz -w 5 127.0.0.1 1".to_owned(), 1, "failed"),
        ("./kafka-acls --list".to_owned(), 1, "`thalweg acl --help`"),
    ] {
        let ran = shell(&cli, &line);
        assert!(ran.code == code && format!("{}{}", ran.out, ran.err).contains(text), "{line}: {ran:?}");
    }
}
