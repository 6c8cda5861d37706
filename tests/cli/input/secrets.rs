use thalweg_tests::node::free_addr;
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

/// Method: each line fails before it opens a socket. A secret that starts with `$`, `~` or `--` takes another way to its error.
#[test]
fn an_error_does_not_quote_a_secret_in_the_place_of_its_file() {
    let cli = Cli::nowhere();
    for line in [
        "thalweg user create ann -b 127.0.0.1:1 --password-file SECRET",
        "thalweg user create ann -b 127.0.0.1:1 --password-stdin=SECRET",
        "thalweg security reset-password ann --coordinators 127.0.0.1:1 --password-file SECRET",
        "thalweg topic list -b 127.0.0.1:1 --sasl-user ann --sasl-password-file SECRET",
        "thalweg topic list -b 127.0.0.1:1 --oauth-token-file SECRET",
        "THALWEG_SASL_PASSWORD_FILE=SECRET thalweg topic list -b 127.0.0.1:1 --sasl-user ann",
        "THALWEG_OAUTH_TOKEN_FILE=SECRET thalweg topic list -b 127.0.0.1:1",
        "thalweg profile create p -b 127.0.0.1:1 --sasl-user ann --sasl-password-file SECRET",
        "thalweg schema list --schema-registry http://127.0.0.1:1 --schema-registry-user ann --schema-registry-password-file SECRET",
    ] {
        for secret in ["hunter2", "'$hunter2'", "'~hunter2'", "--hunter2", "/a/hunter2"] {
            let ran = shell(&cli, &line.replace("SECRET", secret));
            let is_explained = ran.err.contains("(hidden)") || ran.err.contains("a secret's file");
            assert!(ran.code != 0 && is_explained && !ran.err.contains("hunter2"), "{line} {secret}: {ran:?}");
        }
    }
    let help = shell(&cli, "THALWEG_CONSOLE_SCHEMA_REGISTRY_PASSWORD_FILE=hunter2 thalweg start --help").out;
    assert!(help.contains("PASSWORD_FILE") && !help.contains("hunter2"), "{help}");
}

#[test]
fn definitions_do_not_quote_a_password_in_the_place_of_its_file_or_variable() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    let file = cli.home().join("users.yaml");
    for user in [
        "{password-file: hunter2}",
        "{password-file: $hunter2}",
        "{password-variable: hunter2}",
        "{password: hunter2}",
        "hunter2",
    ] {
        std::fs::write(&file, format!("users: {{ann: {user}}}")).unwrap();
        let ran = cli.run(&format!("definitions apply --yes {}", file.display()));
        assert!(ran.code != 0 && ran.err.contains("users.yaml:1") && !ran.err.contains("hunter2"), "{user}: {ran:?}");
    }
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
fn a_broker_does_not_describe_a_password_in_the_place_of_its_file() {
    let Some(mut node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok_with("user create ann --password-stdin", b"secret");
    node.stop();
    let dir = node.data_dir().to_owned();
    let restarted = Node::try_start_in(&dir, &["security.bootstrap.password.file=hunter2"]).unwrap();
    let shown = Cli::at(restarted.addr()).ok("broker describe 1").out;
    assert!(shown.contains("security.bootstrap.password.file") && !shown.contains("hunter2"), "{shown}");
}

/// Method: each node waits for its token, or refuses it, before it calls the other.
#[test]
fn a_joining_node_does_not_quote_a_secret_in_the_place_of_its_token_file() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::nowhere();
    let start = format!("start --data-dir {}/data --join {} --token-file", cli.home().display(), free_addr());
    let token = Cli::at(node.addr()).ok_when_answered("cluster token create").out;
    let ran = cli.run(&format!("{start} {}", token.trim()));
    assert!(ran.err.contains("got a token") && !ran.err.contains(token.trim()), "{ran:?}");

    let waiting =
        format!("thalweg {start} hunter2 2>log & while kill -0 $! && ! grep -q 'waiting for' log; do sleep 0.1; done");
    shell(&cli, &format!("{waiting}; kill $!; wait"));
    let logged = std::fs::read_to_string(cli.home().join("log")).unwrap();
    assert!(logged.contains("(hidden)") && !logged.contains("hunter2"), "{logged}");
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
