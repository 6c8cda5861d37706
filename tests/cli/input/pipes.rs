//! `-` in place of a file.

use thalweg_tests::{Cli, Node};

use super::shell;

#[test]
fn a_backup_passes_through_pipes_and_never_a_terminal() {
    let Some(mut node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create orders");
    let backup = format!("thalweg cluster backup - -b {}", node.addr());
    let saved = shell(&cli, &format!("{backup} > saved"));
    assert!(saved.code == 0 && saved.err.contains("wrote standard output"), "{saved:?}");
    assert!(!cli.home().join("-").exists());
    node.stop();
    let restore = format!("TMPDIR=/missing thalweg cluster restore - --data-dir {}", node.data_dir().display());
    for (script, code, said) in [
        (format!("{backup} > /dev/ptmx"), 2, "not written to a terminal"),
        (format!("{restore} --yes < /dev/ptmx"), 1, "a terminal cannot pass binary data"),
        (format!("{restore} --yes"), 1, "only with -i"),
        (format!("{restore} --config - < saved"), 2, "cannot both be standard input"),
        (format!("{restore} < saved"), 2, "confirm with --yes"),
        (format!("{restore} --yes < saved"), 0, "topics: 1"),
    ] {
        let ran = shell(&cli, &script);
        assert!(ran.code == code && ran.err.contains(said), "{script}: {ran:?}");
    }
}

#[test]
fn plans_settings_and_segments_come_from_standard_input() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok_with("topic produce t --file -", b"one\n");
    let plan = cli.ok("rebalance plan --out -").out;
    assert!(cli.ok_with("rebalance apply -", plan.as_bytes()).err.contains("moves nothing"));

    let offline = cli.without_brokers();
    let properties = format!("bootstrap.servers={}\n", node.addr());
    assert_eq!(offline.ok_with("topic consume t -e -F -", properties.as_bytes()).out, "one\n");
    let both = offline.run_with("topic produce t -F -", properties.as_bytes());
    assert!(both.code != 0 && both.err.contains("cannot both be standard input"), "{both:?}");
    let ca = cli.run_with("topic list --tls-ca -", b"-----BEGIN CERTIFICATE-----\n");
    let named = cli.home().join("ca.pem");
    std::fs::write(&named, "-----BEGIN CERTIFICATE-----\n").unwrap();
    let expected = cli.run(&format!("topic list --tls-ca {}", named.display())).err;
    assert_eq!(ca.err.splitn(3, ": ").last(), expected.splitn(3, ": ").last());

    let segment = std::fs::read(node.data_dir().join("logs/t-0/00000000000000000000.log")).unwrap();
    assert!(offline.ok_with("log dump - --records", &segment).out.contains("one"));
    let mut damaged = segment.clone();
    *damaged.last_mut().unwrap() ^= 1;
    assert_eq!([&segment, &damaged].map(|bytes| offline.run_with("log verify -", bytes).code), [0, 1]);
    assert!(offline.run_with("log dump -", &segment[..segment.len() - 1]).err.contains("not finished"));
}
