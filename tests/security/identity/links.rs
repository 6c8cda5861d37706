//! Brokers with certificates pass the logins of links to each other.

use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, Node, until_value};

use crate::identity::fixture::{Site, WITH_CA};

#[test]
fn a_broker_that_joins_later_gets_the_login_of_a_link() {
    let (site, dir, secured) = (Site::new(), tempfile::tempdir().unwrap(), free_addr());
    let source = Node::try_start_listening(dir.path(), &[&format!("SASL_PLAINTEXT://{secured}")], &[]).unwrap();
    let acls = "--set authorizer.enable=true --set super.users=User:ANONYMOUS";
    let first = site.start("1", &format!("{WITH_CA} {acls}"));
    let (old, new) = (Cli::at(source.addr()), Cli::at(&first.kafka));
    site.write("password", PASSWORD);
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=link";
    site.write("old.properties", &format!("{sasl}\nsasl.password={PASSWORD}\n"));
    old.ok(&format!("user create link --password-file {}", site.path("password")));
    new.ok(&format!("link create old --from {secured} --topics .* --command-config {}", site.path("old.properties")));

    let second = site.start("2", &format!("--roles broker {acls} {}", site.join_flags(&first)));
    // Each broker then leads a partition.
    old.ok("topic create orders -p 2");
    until_value(
        "the topic is copied",
        || new.json("link status old"),
        |status| status["topic_count"] == 1 && status["lag_records"] == 0,
    );
    second.until_logged("passed on the login");
    assert!(!first.log().contains(PASSWORD) && !second.log().contains(PASSWORD));
}

const PASSWORD: &str = "the-password-of-the-link";
