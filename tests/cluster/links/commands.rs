//! `thalweg link`: bad input, logins, and what the commands report.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::json;
use thalweg_tests::link::Pair;
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::process::tethered;
use thalweg_tests::{Cli, Node, until_value};

fn login_files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir.join("logs")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("thalweg.link.")).collect()
}

#[test]
fn a_producer_says_why_a_linked_topic_refuses_it_and_succeeds_after_the_promotion() {
    let pair = Pair::start();
    pair.old.ok("topic produce orders --value old");
    pair.link("--topics orders");
    pair.until_copied("orders");
    let line = format!("topic produce orders --value new -b {}", pair.target.addr());
    let mut producer = tethered(binary())
        .env_clear()
        .env("HOME", pair.new.home())
        .args(line.split(' '))
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(producer.stderr.take().unwrap()).lines();
    assert!(said.any(|line| line.unwrap().contains("thalweg link promote")));
    pair.new.ok("link promote old");
    assert!(producer.wait().unwrap().success());
    assert_eq!(pair.new.ok("topic consume orders -e").out, "old\nnew\n");
}

#[test]
fn bad_input_is_refused_with_its_cause_and_a_dry_run_creates_nothing() {
    let pair = Pair::start();
    for (line, code, cause) in [
        (format!("link create old --from {} --topics .*", free_addr()), 1, "cannot connect to the source"),
        (format!("link create old --from {} --topics .*", pair.target.addr()), 1, "cannot link to itself"),
        ("link create old --from 127.0.0.1:0 --topics .*".to_owned(), 1, "is not host:port"),
        ("link create old --topics .*".to_owned(), 2, "--from"),
        (pair.create_line("--topics *"), 1, "not a regular expression"),
        (pair.create_line("--topics .* --groups (a"), 1, "not a regular expression"),
        (pair.create_line("--topics .*").replace(" old ", " a/b "), 1, "a link's name"),
        ("link status old".to_owned(), 3, "does not exist"),
        ("link pause old".to_owned(), 3, "does not exist"),
    ] {
        let ran = pair.new.run(&line);
        assert!(ran.code == code && ran.err.contains(cause), "{line}: {ran:?}");
    }
    assert_eq!(pair.new.json(&pair.create_line("--topics .* --dry-run"))["dry_run"], true);
    assert_eq!(pair.new.json("link list"), json!([]));

    pair.link("--topics a{1,2},b");
    assert!(pair.new.run(&pair.create_line("--topics .*")).err.contains("exists already"));
    let moved = pair.new.run(&format!("link update old --from {}", pair.target.addr()));
    assert!(moved.err.contains("but the link's source is"), "{moved:?}");
    let too_large = pair.new.run(&format!("link update old --groups {}", [r"\pL{30}"; 12].join(",")));
    assert!(too_large.err.contains("do not compile"), "{too_large:?}");
    let said = pair.new.ok("link update old --acls false").err;
    assert!(said.contains("to revert: `thalweg link update --acls=true old"), "{said}");
    pair.new.ok("link pause old");
    let listed = &pair.new.json("link list")[0];
    assert_eq!((&listed["state"], &listed["settings"]["topics"]), (&json!("paused"), &json!(["a{1,2}", "b"])));
    assert_eq!(listed["settings"]["copies_acls"], false);
    assert!(pair.new.json("cluster health")["warnings"].to_string().contains("link old is paused"));
    pair.new.ok("link delete old");
    assert_eq!(pair.new.json("link list"), json!([]));
}

#[test]
fn a_login_is_tried_first_kept_private_and_removed_with_its_link() {
    let (dir, secured) = (tempfile::tempdir().unwrap(), free_addr());
    let source = Node::try_start_listening(dir.path(), &[&format!("SASL_PLAINTEXT://{secured}")], &[]).unwrap();
    let (target, old) = (Node::start(&[]), Cli::at(source.addr()));
    let new = Cli::at(target.addr());
    let file = |name: &str, text: String| {
        std::fs::write(new.home().join(name), text).unwrap();
        new.home().join(name).display().to_string()
    };
    let config = |password: &str| {
        let jaas = format!("a.ScramLoginModule required username=\"link\" password=\"{password}\";");
        file(
            password,
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n"),
        )
    };
    old.ok(&format!("user create link --password-file {}", file("password", PASSWORD.to_owned())));
    let create = format!("link create old --from {secured} --topics .*");
    assert!(new.run(&create).err.contains("needs --source-config"));
    let no_user = file("no-user", "security.protocol=SASL_PLAINTEXT\n".to_owned());
    assert!(new.run(&format!("{create} --command-config {no_user}")).err.contains("a login for the source"));
    let wrong = new.run(&format!("{create} --command-config {}", config("another-password")));
    assert!(wrong.code == 1 && wrong.err.contains("check the user"), "{wrong:?}");
    new.ok(&format!("{create} --command-config {}", config(PASSWORD)));

    let stored = login_files(target.data_dir()).remove(0);
    assert_eq!(stored.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(new.run(&format!("link update old --from {}", source.addr())).err.contains("never sent to a new address"));
    std::fs::remove_file(&stored).unwrap();
    let health = new.run("cluster health");
    assert!(health.code == 1 && format!("{health:?}").contains("lacks the login"), "{health:?}");
    assert!(target.http_get("/metrics").contains("thalweg_link_sources_failing 1"));
    new.ok(&format!("link update old --command-config {}", config(PASSWORD)));
    let status = until_value("the link copies", || new.json("link status old"), |status| status["state"] == "copying");
    assert!(!status.to_string().contains(PASSWORD) && !target.log().contains(PASSWORD));
    new.ok("link delete old");
    until_value("the login files are gone", || login_files(target.data_dir()), Vec::is_empty);
}

const PASSWORD: &str = "the-password-of-the-link";
