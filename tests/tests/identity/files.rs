//! Files that the operator provides.

use std::process::Command;

use thalweg_security::authority::Authority;
use thalweg_security::subject::Subject;
use thalweg_tests::Cli;
use tonic::Code;

use crate::fixture::{Site, WITH_CA, broker, until};
use crate::grpc::Caller;

#[test]
fn unusable_files_stop_the_start_and_the_printed_remedy_works() {
    let (site, other) = (Site::new(), Site::new());
    let subject = Subject::node(Some(1), Some(1));
    site.provide("foreign", &other.issue(&subject));
    site.provide("role", &site.issue(&broker(1)));
    for name in ["node", "ca"] {
        site.provide(&format!("{name}-key"), &site.issue(&subject));
        site.write(&format!("{name}-key/{name}.key"), other.ca.key_pem().expose());
    }
    site.provide("expired", &site.expired(&subject));
    let mut node = site.node("1");
    for (dir, message) in [
        ("missing", "needs the cluster's CA"),
        ("foreign", "not issued by a trusted CA"),
        ("role", "is for broker/1, and this node is broker/1+coordinator/1"),
        ("node-key", "does not match the certificate"),
        ("ca-key", "does not match the first certificate"),
        ("expired", "has expired"),
    ] {
        node.spawn(&format!("--set node.tls.dir={dir}"));
        node.expect_failure(message);
    }
    let remedy = node.log().split_once("`thalweg ").unwrap().1.split_once("new`").unwrap().0.to_owned();
    Cli::nowhere().ok(&(remedy.replace("CA_DIR", &site.path("ca")) + &site.path("new")));
    node.start("--set node.tls.dir=new");
    node.stop();
    node.spawn("");
    node.expect_failure("needs the cluster's CA");
}

#[test]
fn a_ca_from_openssl_works_with_and_without_its_key() {
    let site = Site::new();
    let openssl = |flags: &str| {
        let line = format!("req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-384 {flags}");
        let ran = Command::new("openssl").current_dir(site.path("")).args(line.split(' ')).output().unwrap();
        assert!(ran.status.success(), "{ran:?}");
    };
    openssl("-subj /CN=root -keyout root.key -out root.pem");
    openssl("-subj /O=Example/CN=cluster -keyout ca/ca.key -out ca/ca.pem -CA root.pem -CAkey root.key");
    site.write("own/ca.pem", &std::fs::read_to_string(site.path("ca/ca.pem")).unwrap());
    let issue = |name: &str| {
        openssl(&format!(
            "-subj /CN={name} -keyout own/node.key -out own/node.pem -CA ca/ca.pem -CAkey ca/ca.key -addext \
             basicConstraints=CA:FALSE -addext subjectAltName=URI:thalweg://broker/5,URI:thalweg://coordinator/1"
        ));
    };
    issue("before");
    let mut node = site.start("1", "--set node.tls.dir=own");
    assert!(site.try_admin(&node, "cluster token create").err.contains("no ca.key"));
    issue("after");
    until("the reload", || node.certificate().claims.subject.name == "after");

    node.stop();
    node.protocol = "SSL";
    node.start(WITH_CA);
    Cli::at(&node.kafka).ok(&format!("topic list --tls-ca {}", site.path("root.pem")));
    let _joined = site.start("2", &format!("--roles broker {}", site.join_flags(&node)));
}

#[test]
fn the_ca_is_replaced_without_a_restart() {
    let mut site = Site::new();
    let first = site.start("1", WITH_CA);
    let second = site.start("2", &format!("--roles broker {}", site.join_flags(&first)));
    let old_admin = site.issue(&Subject::admin("a"));
    let old = std::mem::replace(&mut site.ca, Authority::generate("new").unwrap()).certificate_pem();
    let trust = |pem: String| ["ca/ca.pem", "2/identity/ca.pem"].iter().for_each(|name| site.write(name, &pem));
    trust(site.ca.certificate_pem() + &old);
    site.write("ca/ca.key", site.ca.key_pem().expose());
    for node in [&first, &second] {
        until("a certificate of the new CA", || site.ca.trust().verify(&node.certificate()).is_ok());
    }
    let old_admin = Caller::Certified(site.presenting(old_admin));
    assert_eq!(old_admin.code(&first, "Nodes/ListTokens", Vec::new()), Code::Ok);
    trust(site.ca.certificate_pem());
    until("the old CA is refused", || old_admin.code(&first, "Nodes/ListTokens", Vec::new()) != Code::Ok);
    site.admin(&first, "cluster token list");
}
