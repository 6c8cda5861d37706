//! Files that the operator provides.

use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use thalweg_security::authority::Authority;
use thalweg_security::subject::{Subject, now};
use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, until};
use tonic::Code;

use crate::identity::fixture::{Site, WITH_CA, broker};
use crate::identity::grpc::Caller;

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

/// Method: the client trusts only the root, so it needs every intermediate from the node.
#[test]
fn listeners_serve_the_intermediates_that_ca_pem_has_now() {
    let site = Site::new();
    let openssl =
        |line: &str| Command::new("openssl").current_dir(site.path("")).args(line.split(' ')).output().unwrap();
    let certify = |name: &str, flags: &str| {
        let ran = openssl(&format!("req -x509 -nodes -subj /CN={name} -out {name}.pem {flags}"));
        assert!(ran.status.success(), "{ran:?}");
        std::fs::read_to_string(site.path(&format!("{name}.pem"))).unwrap()
    };
    let new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout";
    let root = certify("root", &format!("{new_key} root.key"));
    let policy = certify("policy", &format!("{new_key} policy.key -CA root.pem -CAkey root.key"));
    let issuing = certify("issuing", &format!("{new_key} ca/ca.key -days 1 -CA policy.pem -CAkey policy.key"));
    site.write("ca/ca.pem", &format!("{issuing}{policy}{root}"));
    let mut node = site.node("1");
    node.protocol = "SSL";
    node.start(WITH_CA);
    let is_accepted = |in_days: u64| {
        let time = now().duration_since(UNIX_EPOCH).unwrap().as_secs() + in_days * 86_400;
        let line = format!("s_client -connect {} -CAfile root.pem -verify_return_error -attime {time}", node.kafka);
        openssl(&line).status.success()
    };
    assert!(is_accepted(0) && !is_accepted(2));

    let renewed = certify("issuing", "-key ca/ca.key -CA policy.pem -CAkey policy.key");
    site.write("ca/ca.pem", &format!("{root}{policy}{renewed}"));
    until("the renewed CA is served", || is_accepted(2));
    let _joined = site.start("2", &format!("--roles broker {}", site.join_flags(&node)));
}

#[test]
fn a_node_pem_that_is_not_used_shows_in_doctor() {
    let (site, other) = (Site::new(), Site::new());
    let subject = Subject::node(Some(1), Some(1));
    site.provide("own", &site.issue(&subject));
    let node = site.start("1", "--set node.tls.dir=own");
    let is_reported = || Cli::at(&node.kafka).run("doctor").out.contains("node.pem cannot be loaded");
    site.provide("own", &other.issue(&Subject::node(Some(1), Some(1))));
    until("the report", is_reported);
    site.provide("own", &site.issue(&Subject::node(Some(1), Some(1))));
    until("the end of the report", || !is_reported());
}

#[test]
fn a_broker_whose_listener_has_an_expired_certificate_gets_no_partitions() {
    let site = Site::new();
    let provide = |seconds| {
        let issued = site.ca.issue(&Subject::client("a"), &["127.0.0.1".to_owned()], Duration::from_secs(seconds));
        site.write("listener.pem", issued.unwrap().certified().unwrap().to_pem().expose());
    };
    provide(3_600);
    let node = site.start("1", &format!("--listen SSL://{} --set ssl.keystore.location=listener.pem", free_addr()));
    // A loaded machine may miss a short validity.
    let mut provided_at: Option<Instant> = None;
    until("the reload", || {
        let is_reloaded = node.log().contains("tls_reloaded");
        if !is_reloaded && provided_at.is_none_or(|at| at.elapsed() > Duration::from_secs(4)) {
            provide(4);
            provided_at = Some(Instant::now());
        }
        is_reloaded
    });
    let create = || Cli::at(&node.kafka).run(&format!("topic create {}", thalweg_tests::unique("t")));
    until("the refusal", || create().err.contains("broker 1 has an expired certificate"));
    provide(3_600);
    until("the renewal", || create().code == 0);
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
