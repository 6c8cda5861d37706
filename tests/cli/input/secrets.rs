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
        ("topic list -X brokers=127.0.0.1:1,pass=hunter2", "-X takes one of"),
        ("user create alice hunter2", "unexpected argument"),
        ("topic list -b al:hunter2@127.0.0.1", "--sasl-user"),
        ("topic list -b SASL_SSL://al:a,hunter2@127.0.0.1:1", "--sasl-user"),
        ("topic list -b 127.0.0.1:1 --sasl-user al:hunter2", "al:(hidden)"),
        ("profile create p -b al:hunter2@127.0.0.1:1", "--sasl-user"),
        ("link create l --topics t --from al:hunter2@127.0.0.1:1 -b 127.0.0.1:1", "--command-config"),
        ("coordinator list --coordinators al:hunter2@127.0.0.1:1", "HOST:PORT"),
        ("start --data-dir d --roles broker --coordinators al:hunter2@127.0.0.1:1", "HOST:PORT"),
        ("start --data-dir d --join al:hunter2@127.0.0.1", "al:(hidden)@"),
        ("start --data-dir d --advertised al:hunter2@127.0.0.1", "al:(hidden)@"),
        ("topic list -F https://al:hunter2@127.0.0.1/", "al:(hidden)@"),
        ("topic list -b 127.0.0.1:1 --oauth-token-file eyJhbGciOiJ9.eyJzdWIiOiJ9.hunter2", "(hidden)"),
        ("start --data-dir d thalweg1.A234567890123456789012.0000000a.hunter2.0", ".0000000a.(hidden)"),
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
    let help = shell(&Cli::nowhere(), "THALWEG_JOIN=al:hunter2@a thalweg start --help").out;
    assert!(help.contains("THALWEG_JOIN]") && !help.contains("hunter2"), "{help}");
}

#[test]
fn security_init_suggests_a_token_file() {
    let ran = shell(&Cli::nowhere(), "thalweg security init --host 127.0.0.1");
    let text = format!("{}{}", ran.out, ran.err);
    assert!(text.contains("token create --out token ") && text.contains(" --token-file token"), "{text}");
    assert!(!text.contains("--token "), "{text}");
}

#[test]
fn a_token_does_not_replace_a_pipe_or_standard_output() {
    for prepare in ["mkfifo out", "ln -s /proc/self/fd/1 out"] {
        let ran = shell(&Cli::nowhere(), &format!("{prepare} && thalweg cluster token create --out out >printed"));
        assert!(ran.err.contains("out is not a regular file"), "{}", ran.err);
    }
}

#[test]
fn security_init_does_not_guess_the_grpc_port() {
    let cli = Cli::nowhere();
    let init = |flags: &str| shell(&cli, &format!("thalweg security init --host 127.0.0.1 --no-profile {flags}")).out;
    assert!(init("--dir a").contains("--join 127.0.0.1:9093 "));
    assert!(init("--dir b --port 9094").contains("--join 127.0.0.1:GRPC_PORT "));
    assert!(init("--dir b").contains("--join 127.0.0.1:GRPC_PORT "), "the kept configuration has another port");
}
