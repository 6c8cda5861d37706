//! The commands of Kafka's tutorials. tests/compat/kafka-scripts compares their whole output with that of Kafka's own tools.

use rustix::process::Signal;
use thalweg_tests::cli::Ran;
use thalweg_tests::{Cli, Node};

struct Scripts {
    node: Node,
    /// Adds no -b.
    user: Cli,
    ours: Cli,
}

impl Scripts {
    fn start(settings: &[&str]) -> Option<Scripts> {
        let node = Node::own(&[settings, &["group.initial.rebalance.delay.ms=0"]].concat())?;
        Some(Scripts { user: Cli::nowhere(), ours: Cli::at(node.addr()), node })
    }

    /// Puts the address in the place of `AT`.
    fn line(&self, line: &str) -> String {
        format!("kafka-{}", line.replacen("AT", &format!("--bootstrap-server {}", self.node.addr()), 1))
    }

    fn run(&self, line: &str, input: &[u8]) -> Ran {
        self.user.run_with(&self.line(line), input)
    }

    #[track_caller]
    fn out(&self, line: &str) -> String {
        self.user.ok(&self.line(line)).out
    }

    #[track_caller]
    fn assert_row(&self, line: &str, row: &str) {
        let out = self.out(line);
        assert!(out.lines().any(|one| one.split_whitespace().eq(row.split(' '))), "{line}: {out}");
    }

    #[track_caller]
    fn assert_fails(&self, line: &str, text: &str) {
        let ran = self.run(line, b"");
        assert!(ran.code == 1 && format!("{}{}", ran.out, ran.err).contains(text), "{line}: {ran:?}");
    }
}

#[test]
fn lines_keep_their_parts_from_the_console_producer_to_the_console_consumer() {
    let Some(scripts) = Scripts::start(&[]) else { return };
    scripts.ours.ok("topic create t -p 1 -c message.timestamp.type=LogAppendTime");
    let produce = "console-producer AT --topic t --property parse.key=true --property key.separator==";
    assert_eq!(scripts.run("console-producer AT --topic t", b"plain\r\n").code, 0);
    assert_eq!(
        scripts
            .run(&format!("{produce} --property parse.headers=true --property null.marker=N"), b"a:1,b:N\tk=N\n")
            .code,
        0
    );
    let stopped = scripts.run(produce, b"k=v=w\nno separator\nlater=x\n");
    assert!(stopped.code == 1 && stopped.err.contains("line 2: the key.separator \"=\" is missing"), "{stopped:?}");

    let all = "console-consumer AT --topic t --from-beginning --max-messages 3";
    let ran = scripts.run(
        &format!("{all} --property print.key=true --property print.headers=true --property print.offset=true"),
        b"",
    );
    assert_eq!(
        ran.out,
        "Offset:0\tNO_HEADERS\tnull\tplain\nOffset:1\ta:1,b:null\tk\tnull\nOffset:2\tNO_HEADERS\tk\tv=w\n"
    );
    assert_eq!(ran.err, "Processed a total of 3 messages\n");
    assert_eq!(scripts.ours.ok("topic consume t --count-only").out, "3\n");
    assert!(scripts.out(&format!("{all} --property print.timestamp=true")).starts_with("LogAppendTime:1"));
    assert_eq!(scripts.out("console-consumer AT --topic t --partition 0 --offset 2 --max-messages 1"), "v=w\n");
    assert_eq!(scripts.out("console-consumer AT --topic t --timeout-ms 1000"), "", "it starts at the end");

    let as_long = "--value-deserializer org.apache.kafka.common.serialization.LongDeserializer";
    scripts.assert_fails(&format!("{all} {as_long}"), "offset 0 of t-0: the deserializer reads 8 bytes");
    scripts.ours.ok_with("topic produce counts", b"\0\0\0\0\0\0\x01\x01\n");
    assert_eq!(
        scripts.out(&format!("console-consumer AT --include c.* --from-beginning --max-messages 1 {as_long}")),
        "257\n"
    );
}

#[test]
fn the_flags_of_runbooks_have_their_effect() {
    let Some(scripts) = Scripts::start(&[]) else { return };
    scripts.assert_fails("topics AT --create --topic t --replica-assignment 1,7", "7");
    scripts.out("topics AT --create --topic t --replica-assignment 1,1 --config min.insync.replicas=2");
    let overrides = scripts.out("topics AT --describe --topic t --topics-with-overrides");
    assert!(overrides.contains("PartitionCount: 2") && overrides.lines().count() == 1, "{overrides}");
    assert_eq!(scripts.out("topics AT --describe --under-min-isr-partitions"), "", "its only replica is enough");

    scripts.ours.ok("topic create u -p 1");
    let produce = "console-producer AT --topic u --batch-size 1 --timeout 60000 --message-send-max-retries 5";
    assert!(scripts.run(produce, b"odd\n\0\x07\n").err.contains("has no effect"));
    let segment = scripts.node.data_dir().join("logs/u-0/00000000000000000000.log");
    let log = std::fs::read(segment).unwrap();
    assert_eq!(log[57..61], 1_i32.to_be_bytes(), "the number of records in the first batch");

    let as_short = "--value-deserializer org.apache.kafka.common.serialization.ShortDeserializer";
    let consume = "console-consumer AT --topic u --from-beginning --max-messages 2 --group peek";
    let flags = "--skip-message-on-error --property print.offset=true --consumer-property enable.auto.commit=false";
    for _ in 0..2 {
        let ran = scripts.run(&format!("{consume} {as_short} {flags}"), b"");
        assert!(ran.code == 0 && ran.out == "Offset:1\t7\n" && ran.err.contains("skipped offset 0 of u-0"), "{ran:?}");
    }

    let reset = "consumer-groups AT --reset-offsets --topic u --export --group g";
    assert_eq!(scripts.out(&format!("{reset} --to-current --dry-run")), "u,0,2\n\n");
    scripts.out(&format!("{reset} --to-offset 1 --execute"));
    assert_eq!(scripts.out(&format!("{reset} --group a,b --to-current")), "g,u,0,1\n\"a,b\",u,0,2\n\n");
}

/// Tutorials start the consumer first.
#[test]
fn the_console_consumer_waits_for_its_topic() {
    let Some(scripts) = Scripts::start(&["auto.create.topics.enable=false"]) else { return };
    let gave_up = scripts.run("console-consumer AT --topic late --timeout-ms 100", b"");
    assert!(gave_up.code == 0 && gave_up.err.contains("waiting for topic late"), "{gave_up:?}");

    let mut consumer = scripts.user.start(&scripts.line("console-consumer AT --topic late --from-beginning"));
    scripts.ours.ok("topic create late");
    scripts.ours.ok_with("topic produce late", b"first\n");
    assert_eq!(consumer.line(), "first");
    consumer.signal(Signal::INT);
    assert!(consumer.end().err.ends_with("Processed a total of 1 messages\n"));
}

#[test]
fn a_group_is_described_reset_and_deleted() {
    let Some(scripts) = Scripts::start(&[]) else { return };
    scripts.ours.ok("topic create t -p 1");
    scripts.ours.ok_with("topic produce t", b"a\nb\nc\n");
    scripts.ours.ok("group seek queue --share -t t --to earliest");
    let describe = "consumer-groups AT --describe --group g";
    assert_eq!(scripts.out("console-consumer AT --topic t --group g --from-beginning --max-messages 2"), "a\nb\n");
    assert_eq!(scripts.out("consumer-groups AT --list"), "g\n");
    assert_eq!(scripts.out("consumer-groups AT --list --all-groups"), "g\n");
    scripts.assert_row(&format!("{describe} --all-topics"), "g t 0 2 3 1 - - -");

    let reset = "consumer-groups AT --reset-offsets --group g --all-topics --shift-by -1";
    scripts.assert_row(reset, "g t 0 1");
    scripts.assert_row(describe, "g t 0 2 3 1 - - -");
    scripts.assert_row(&format!("{reset} --execute"), "g t 0 1");
    scripts.assert_fails(
        "consumer-groups AT --reset-offsets --group queue --topic t --to-latest --execute",
        "is a share group",
    );

    let mut member = scripts.user.start(&scripts.line("console-consumer AT --topic t --group g"));
    assert_eq!([member.line(), member.line()], ["b", "c"]);
    assert!(scripts.out(&format!("{describe} --members --verbose")).contains(" console-consumer 1 "));
    scripts.assert_row("consumer-groups AT --list --state stable", "g Stable");
    scripts.assert_fails(&format!("{reset} --execute"), "can only be reset if the group 'g' is inactive");
    scripts.assert_fails("consumer-groups AT --delete --group g", "has members");
    member.signal(Signal::INT);
    member.end();

    scripts.out("consumer-groups AT --delete --all-groups");
    scripts.assert_fails(describe, "Consumer group 'g' does not exist.");
    scripts.ours.ok("group describe queue");
}

#[test]
fn settings_quotas_and_passwords_are_changed_for_the_named_entity() {
    let Some(scripts) = Scripts::start(&[]) else { return };
    scripts.ours.ok("topic create t");
    for (entity, change, line) in [
        (
            "--entity-type topics --entity-name t",
            "retention.ms=5000,cleanup.policy=[compact,delete]",
            "  cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:",
        ),
        ("--broker-defaults", "log.retention.ms=7000", "  log.retention.ms=7000 "),
        ("--group g", "consumer.session.timeout.ms=50000", "  consumer.session.timeout.ms=50000 "),
        ("--user al", "SCRAM-SHA-512=[iterations=8192,password=p]", "'al' are SCRAM-SHA-512=iterations=8192\n"),
        (
            "--entity-type users --entity-default --entity-type clients --entity-name app",
            "producer_byte_rate=10485760",
            "the default user-principal, client-id 'app' are producer_byte_rate=1.048576E7\n",
        ),
    ] {
        assert!(
            scripts
                .out(&format!("configs AT --alter {entity} --add-config {change}"))
                .starts_with("Completed updating ")
        );
        let describe = scripts.line(&format!("configs AT --describe {entity}"));
        scripts.user.run_until(&describe, |ran| ran.out.contains(line));
    }

    scripts.out("configs AT --alter --user al --delete-config SCRAM-SHA-512");
    scripts.user.run_until(&scripts.line("configs AT --describe --entity-type users"), |ran| {
        ran.code == 0 && ran.out.is_empty()
    });
    let needless = scripts.run("configs AT --alter --broker-defaults --add-config num.network.threads=2", b"");
    assert!(needless.code == 0 && needless.err.contains("no effect"), "{needless:?}");
}

#[test]
fn the_probes_name_the_cluster_and_its_leader() {
    let Some(scripts) = Scripts::start(&[]) else { return };
    let info = scripts.ours.json("cluster info");
    let id = info["cluster_id"].as_str().unwrap();
    assert_eq!(scripts.out("cluster cluster-id AT"), format!("Cluster ID: {id}\n"));
    scripts.assert_row("metadata-quorum AT describe --status", &format!("ClusterId: {id}"));
    scripts.assert_row("metadata-quorum AT describe --status", "LeaderId: 1");
    assert!(scripts.out("metadata-quorum AT describe --replication").ends_with("\tLeader\t\n"));
    assert!(scripts.out("topics --version").starts_with("4.4.0 (Thalweg "));
}

/// Method: nothing listens at the advertised address, as inside a container whose port is published under another number.
#[test]
fn commands_in_a_container_reach_its_node_and_take_only_its_zookeeper_for_it() {
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let node = Node::start_with_variables(&[], &[owned(("THALWEG_ADVERTISED", "127.0.0.1:1"))]);
    let variables =
        [("THALWEG_IMAGE_ROOT", "/none"), ("THALWEG_HTTP", node.http_addr()), ("KAFKA_ZOOKEEPER_CONNECT", "a:1,b:1")];
    let cli = Cli::nowhere().with_variables(variables.map(owned).to_vec());

    cli.ok("kafka-topics --zookeeper b:1 --create --topic t");
    for other in ["c:1", "a:1/other"] {
        let ran = cli.run(&format!("kafka-topics --zookeeper {other} --delete --topic t"));
        assert!(ran.code == 1 && ran.out.contains("replace --zookeeper"), "{ran:?}");
    }
    cli.ok_with("topic produce t", b"a\n");
    assert_eq!(cli.ok("topic consume t -e").out, "a\n");
}

#[test]
fn unsupported_input_is_refused_without_showing_a_password() {
    let Some(scripts) = Scripts::start(&[]) else { return };
    for (line, text) in [
        ("console-consumer AT --topic t --formatter a.Formatter", "`thalweg topic consume TOPIC`"),
        ("console-consumer AT --topic t --value-deserializer a.Avro", "--decode"),
        ("console-consumer AT --topic t --offset 1", "--partition"),
        ("console-producer AT --topic t --line-reader a.Reader", "'--line-reader'"),
        ("console-producer AT --topic t --producer.config none", "none: "),
        ("console-producer AT --topic t --producer-property security.protocol=SASL_PLAINTEXT", "needs a login"),
        ("consumer-groups AT --reset-offsets --group g --all-topics", "--to-earliest"),
        ("consumer-groups AT --delete --group g --dry-run", "--dry-run"),
        ("consumer-groups AT --delete --group g --topic t", "--topic"),
        ("configs AT --alter --entity-type brokers --add-config a=1", "--entity-name"),
        ("configs AT --alter --entity-type brokers --entity-name= --add-config a=1", "is empty"),
        ("configs AT --alter --user al --add-config SCRAM-SHA-256=[pass=hunter2]", "write a credential as"),
        ("configs AT --alter --user al SCRAM-SHA-256=[password=hunter2]", "unexpected argument"),
        ("metadata-quorum --bootstrap-controller a:1 describe --status", "--bootstrap-server"),
        ("cluster unregister AT --id 1", "'unregister'"),
    ] {
        let ran = scripts.run(line, b"");
        assert!(ran.code == 1 && ran.err.contains(text) && !ran.err.contains("hunter2"), "{line}: {ran:?}");
    }
}
