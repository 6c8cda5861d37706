use thalweg_tests::{Cli, Node};

use crate::input::shell;

/// Goal: a mistyped setting does not reach a terminal or a log. Method: each line fails before it opens a socket.
#[test]
fn an_error_does_not_quote_a_mistyped_secret() {
    let cli = Cli::nowhere();
    for (line, hint) in [
        ("start --data-dir d --set ssl.key.password:hunter2", "KEY=VALUE"),
        ("start --data-dir d --set ssl.key.password:hunter2==", "KEY=VALUE"),
        ("start --data-dir d --set 'ssl.key.password hunter2=='", "KEY=VALUE"),
        ("start --data-dir d --set ssl.key.password hunter2", "unexpected argument"),
        ("start --data-dir d --set 'num.partitions=1 ssl.key.password:hunter2'", "for num.partitions"),
        ("cluster config set ssl.key.password:hunter2", "KEY=VALUE"),
        ("cluster config set ssl.key.password:hunter2 a=b", "KEY=VALUE"),
        ("cluster config set --set log.roll.ms=1,ssl.key.password=hunter2", "for log.roll.ms"),
        ("topic create t -c a:hunter2", "--config"),
        ("topic alter t --append a:hunter2==", "--append"),
        ("topic produce t -H hunter2", "--header"),
        ("topic list -F sasl.password=hunter2", "No such file"),
        ("topic list -X brokers=127.0.0.1:1,pass=hunter2", "-X takes only"),
        ("user create alice hunter2", "unexpected argument"),
    ] {
        let ran = shell(&cli, &format!("thalweg {line}"));
        assert!(ran.code != 0 && ran.err.contains(hint) && !ran.err.contains("hunter2"), "{line}: {ran:?}");
    }
    assert!(shell(&cli, "thalweg start stray").err.contains("'stray'"));
}

#[test]
fn a_brokers_error_does_not_quote_a_password() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    for line in [
        "cluster config set compression.type=zstd,ssl.key.password=hunter2",
        "cluster config set --unset ssl.key.password=hunter2",
        "topic create sasl.password=hunter2",
    ] {
        let ran = cli.run(line);
        assert!(ran.code != 0 && ran.err.contains("password=(hidden)") && !ran.err.contains("hunter2"), "{ran:?}");
    }
}

#[test]
fn the_help_does_not_show_the_properties_of_the_environment() {
    let help = shell(&Cli::nowhere(), "THALWEG_PROPERTIES=ssl.key.password=hunter2 thalweg start --help").out;
    assert!(help.contains("THALWEG_PROPERTIES") && !help.contains("hunter2"), "{help}");
}

#[test]
fn security_init_suggests_a_token_file() {
    let ran = shell(&Cli::nowhere(), "thalweg security init --host 127.0.0.1");
    let text = format!("{}{}", ran.out, ran.err);
    assert!(text.contains("token create --out token ") && text.contains(" --token-file token"), "{text}");
    assert!(!text.contains("--token "), "{text}");
}
