use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, Node};

use crate::input::paste;
use crate::input::settings::Started;

#[test]
fn a_group_id_stays_text_in_tables_yaml_logs_and_commands() {
    let address = free_addr();
    let cli = Cli::at(&address);
    let logged_key = r"$'confluent.\e\nSECOND\x7f=1'";
    let node = Started::new(&cli, &format!("thalweg dev --log-level info --listen {address} --set {logged_key}"));
    let id = "a\x1b[31m\nSECOND\x7f;`false`";
    cli.ok_with("topic produce t", b"x\n");
    let mut member = cli.start(&format!("topic consume t -G {id}"));
    assert_eq!(member.line(), "x");
    let refusal = cli.run(&format!("group delete {id}")).err;
    let seek = cli.run(&format!("group seek {id} --to 0")).err;
    let lists = ["table", "yaml"].map(|format| cli.ok(&format!("group list --format {format}")).out);
    for text in [paste(&cli, &refusal).out, refusal, seek, node.log()].iter().chain(&lists) {
        assert!(text.contains("SECOND") && !text.contains("\nSECOND") && !text.contains(['\x1b', '\x7f']), "{text:?}");
    }
    assert_eq!(cli.json("group list")[0]["group"], id);
}

#[test]
fn suggested_commands_reach_the_same_cluster() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    for line in
        ["topic describe t", "topic create t", "group describe g", "cluster config get x", "rebalance apply ~/x"]
    {
        paste(&cli, &cli.run(line).err);
    }
    let refusal = cli.run(&format!("broker remove {}", cli.json("broker list")[0]["broker"])).err;
    assert!(refusal.starts_with("thalweg: broker ") && !refusal.contains("malformed"), "{refusal}");
}

#[test]
fn topics_with_the_longest_names_are_exported_to_separate_files() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    for (length, last) in [(249, 'a'), (249, 'b'), (204, 'c')] {
        let topic = format!("{}{last}", "t".repeat(length - 1));
        cli.ok_with(&format!("topic produce {topic}"), b"x\n");
        let export = format!("export {topic} --dir {} --format json -G {last}", cli.home().display());
        let file = cli.ok(&export).out;
        assert!(std::fs::read_to_string(file.trim_end()).unwrap().contains(&topic));
        assert_eq!(file.contains(&topic), length == 204, "a name that fits is not shortened");
        assert!(cli.run(&format!("{export}2")).err.contains("by another export"));
    }
}
