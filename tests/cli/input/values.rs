use thalweg_tests::{Cli, Node};

use crate::input::{paste, shell};

#[test]
fn durations_sizes_and_times_arrive_as_the_right_numbers() {
    let Some(node) = Node::own(&["log.segment.bytes=16 MiB"]) else { return };
    let cli = Cli::at(&format!("PLAINTEXT://{}", node.addr()));
    cli.ok("cluster config set log.roll.ms=1h30m message.max.bytes=2MB");
    cli.ok("cluster config set log.retention.bytes -1");
    cli.ok("topic create t -c retention.ms=7d --timeout 1m");
    let topic = cli.json("topic describe t");
    for (key, value) in [
        ("retention.ms", "604800000"),
        ("segment.bytes", "16777216"),
        ("segment.ms", "5400000"),
        ("max.message.bytes", "2000000"),
    ] {
        let entry = topic[0]["configs"].as_array().unwrap().iter().find(|entry| entry["name"] == key);
        assert_eq!(entry.unwrap()["value"], value, "{key}");
    }
    cli.ok_with("topic produce t", b"a\nb\n");
    for start in ["2h", "2020-01-31T12:00:00.5+01:00"] {
        assert_eq!(cli.ok(&format!("topic consume t -n 1 -o {start}")).out, "a\n");
    }
}

#[test]
fn a_number_that_may_be_a_time_is_not_guessed() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok_with("topic produce t", b"a\n");
    let export = format!("export t -G g --dir {} --to 1700000000", cli.home().display());
    for line in ["topic consume t -e -o 1700000000000", "group seek g -t t --to @1700000000", &export] {
        let ran = cli.run(line);
        assert!(ran.code != 0 && ran.err.contains("@1700000000000"), "{line}: {ran:?}");
    }
    let beyond = cli.ok("topic consume t -e -o 5");
    assert!(beyond.out.is_empty() && beyond.err.contains("beyond the end"), "{beyond:?}");
}

#[test]
fn produce_warns_once_of_windows_text_and_strips_it_on_request() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    let input = "\u{feff}a\r\nb\r\n";
    assert_eq!(cli.ok_with("topic produce t", input.as_bytes()).err.matches("--strip").count(), 1);
    assert_eq!(cli.ok_with("topic produce t --strip", input.as_bytes()).err, "");
    cli.ok("topic produce t --value c\nd");
    assert_eq!(cli.ok("topic consume t -e -f %s|").out, "\u{feff}a\r|b\r|a|b|c\nd|");
}

#[test]
fn a_refused_record_names_the_fix() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -c cleanup.policy=compact -c max.message.bytes=200");
    assert!(cli.run_with("topic produce t", b"a\n").err.contains("-K"));
    paste(&cli, &cli.run_with("topic produce t -k k", &[b'x'; 300]).err);
    // The input stays open, so the line never ends.
    let mut endless = cli.start("topic produce t --max-record-bytes 1kB");
    endless.feed(&[0; 2_000]);
    let ran = endless.end();
    assert!(ran.code == 1 && ran.err.contains("line 1") && ran.err.contains("--max-record-bytes"), "{ran:?}");
}

#[test]
fn client_properties_give_the_address_the_login_and_the_group() {
    let (cli, secured) = (Cli::nowhere(), thalweg_tests::node::free_addr());
    let listener = format!("SASL_PLAINTEXT://{secured}");
    let node = Node::try_start_listening(&cli.home().join("data"), &[&listener], &[]).unwrap();
    Cli::at(node.addr()).ok_with("user create al --password-stdin", b"p w");
    let text = format!(
        "\u{feff}bootstrap.servers={secured}\r\nsecurity.protocol=SASL_PLAINTEXT\r\ngroup.id=app\r\nretries=5\r\n\
         sasl.jaas.config=a.ScramLoginModule required \\\r\n  username=\"al\" password=\"p w\";\r\n"
    );
    std::fs::write(cli.home().join("client.properties"), text).unwrap();
    paste(&cli, &shell(&cli, "thalweg topic describe t --command-config client.properties").err);
    cli.ok("profile create p -F ~/client.properties");
    cli.ok_with("topic produce t", b"a\n");
    assert!(cli.ok("topic consume t -e -F ~/client.properties").err.ends_with("not used by this command: retries\n"));
    assert_eq!(cli.json("group list")[0]["group"], "app");
    for (protocol, code) in [("SASL_PLAINTEXT", 2), ("http", 2)] {
        assert_eq!(cli.run(&format!("topic list -b {protocol}://{}", node.addr())).code, code);
    }
    assert_ne!(cli.run(&format!("topic list --timeout 1 -b SSL://{}", node.addr())).code, 0);
}
