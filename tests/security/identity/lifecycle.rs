//! Joining, renewal, removal and recovery.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use thalweg_security::subject::now;
use thalweg_tests::{Cli, until};
use tonic::Code;

use crate::identity::fixture::{Site, WITH_CA, broker, coordinator};
use crate::identity::grpc::Caller;

#[test]
fn the_printed_join_line_works_and_a_foreign_token_is_not_sent() {
    let (site, other) = (Site::new(), Site::new());
    let (first, foreign) = (site.start("1", WITH_CA), other.start("1", WITH_CA));
    let created = site.try_admin(&first, "cluster token create");
    let mut second = site.node("2");
    second.spawn(&format!("--join {} --token {}", foreign.grpc, created.out));
    second.expect_failure("the CA that the token pins");
    assert!(!foreign.log().contains("denied"));

    assert!(!created.err.contains(created.out.trim()), "{}", created.err);
    std::fs::write(second.data.with_file_name("token"), &created.out).unwrap();
    second.spawn_line(created.err.split_once("run: thalweg ").unwrap().1);
    second.until_ready();
    second.until_logged("protocol=SASL_SSL");
}

#[test]
fn a_broker_renews_through_the_coordinators_and_a_revocation_covers_the_renewal() {
    let site = Site::new();
    let mut first = site.start("1", WITH_CA);
    let subject = broker(2);
    // It lacks the node's host names, so it is renewed at once.
    let provided = site.issue(&subject);
    site.provide("second", &provided);
    let flags = format!("--roles broker --coordinators {} --set node.tls.dir=second", first.grpc);
    let mut second = site.start("2", &flags);
    until("the renewal", || second.certificate().claims.not_after > provided.claims.not_after);
    assert_eq!(second.certificate().claims.subject, subject);

    site.admin(&first, "security revoke --broker-id 2 --yes");
    second.expect_failure("is revoked");
    first.stop();
    first.start(WITH_CA);
    second.spawn(&flags);
    second.expect_failure("is revoked");
    site.provide("second", &site.issue(&broker(2)));
    second.start(&flags);
}

#[test]
fn a_node_with_the_ca_key_renews_by_age_and_after_its_expiry() {
    let site = Site::new();
    let subject = thalweg_security::subject::Subject::node(Some(1), Some(1));
    site.write("1/identity/current.pem", site.expired(&subject).to_pem().expose());
    let node = site.start("1", &format!("{WITH_CA} --set node.certificate.lifetime.ms=4000"));
    let first = node.certificate().claims;
    assert!(first.not_after <= now() + Duration::from_secs(4));
    until("the renewal", || node.certificate().claims.not_after > first.not_after);
    assert_eq!(node.certificate().claims.subject, subject);
}

#[test]
fn a_leader_whose_certificate_expires_gives_up_the_lead() {
    let site = Site::new();
    let mut nodes = [1, 2, 3].map(|id| (id, site.node(&id.to_string())));
    let peers = nodes.each_ref().map(|(id, node)| format!("{id}@{}", node.grpc)).join(",");
    for (id, node) in &mut nodes {
        site.provide(&format!("tls{id}"), &site.issue(&coordinator(*id)));
        node.spawn(&format!(
            "--roles coordinator --coordinator-id {id} --coordinator-peers {peers} --set node.tls.dir=tls{id}"
        ));
    }
    nodes.iter_mut().for_each(|(_, node)| node.until_ready());
    let transfer = |id| site.try_admin(&nodes[0].1, &format!("coordinator transfer {id}")).code == 0;
    until("node 3 leads", || transfer(3));
    // A loaded machine may miss a short validity.
    let (validity, mut provided_at) = (Duration::from_secs(4), None::<Instant>);
    until("the expiry", || {
        let expires_at = nodes[2].1.certificate().claims.not_after;
        if expires_at > now() + 2 * validity && provided_at.is_none_or(|at| at.elapsed() > validity) {
            site.provide("tls3", &site.ca.issue(&coordinator(3), &[], validity).unwrap().certified().unwrap());
            provided_at = Some(Instant::now());
        }
        expires_at + Duration::from_secs(1) < now()
    });
    until("a leader accepts connections", || transfer(1));
}

#[test]
fn promoted_coordinators_get_the_ca_key_and_outlast_the_removed_founder() {
    let site = Site::new();
    let mut first = site.start("1", &format!("--roles coordinator {WITH_CA}"));
    let flags = format!("--roles coordinator {}", site.join_flags(&first));
    let second = site.start("2", &flags);
    let spare = Caller::Certified(site.presenting(second.certificate()));
    assert_eq!(spare.code(&first, "Certificates/FetchCaKey", Vec::new()), Code::PermissionDenied);
    let third = site.start("3", &flags);
    let key = site.ca.key_pem();
    for node in [&second, &third] {
        node.until_logged("node_tls_reloaded");
        assert!(node.has_ca_key() && !node.log().contains(key.expose().lines().nth(2).unwrap()));
        for file in fs::read_dir(node.data.join("identity")).unwrap() {
            assert_eq!(file.unwrap().metadata().unwrap().mode() & 0o777, 0o600);
        }
    }

    let founder = Caller::Certified(site.presenting(first.certificate()));
    site.admin(&first, "coordinator remove 1");
    first.expect_removal("coordinator 1 was removed");
    for node in [&second, &third] {
        until("the lockout", || founder.code(node, "Raft/Identify", Vec::new()) == Code::PermissionDenied);
    }
    let _joined = site.start("4", &format!("--roles broker {}", site.join_flags(&second)));
}

#[test]
fn a_restore_keeps_revocations_and_does_not_overlook_a_secured_coordinator() {
    let site = Site::new();
    let flags = format!("--roles coordinator {WITH_CA}");
    let mut first = site.start("1", &flags);
    let revoked = Caller::Certified(site.tls(&broker(0)));
    site.admin(&first, "security revoke --broker-id 0 --yes");
    let backup = site.path("backup");
    site.admin(&first, &format!("cluster backup {backup}"));

    let node = format!("--data-dir {} --coordinator-id 2 --coordinator-peers 1@{}", site.path("2"), first.grpc);
    let restore = format!("cluster restore {backup} {node} --yes");
    let other = Site::new();
    // The client trusts the server, and the server does not trust the client.
    other.write("half/ca.pem", &(other.ca.certificate_pem() + &site.ca.certificate_pem()));
    other.write("half/ca.key", other.ca.key_pem().expose());
    let with = |dir: String| format!("{restore} --identity-dir {dir}");
    for (line, message) in [
        (restore.clone(), "cannot be queried"),
        (with(other.path("ca")), "cannot be queried"),
        (with(other.path("half")), "cannot be queried"),
        (with(site.path("ca")), "working majority"),
    ] {
        let ran = Cli::nowhere().run(&line);
        assert!(ran.code == 1 && ran.err.contains(message), "{line}: {ran:?}");
    }
    first.stop();
    Cli::nowhere().ok(&restore);
    let second = site.start("2", &format!("{flags} --coordinator-id 2"));
    assert_eq!(revoked.code(&second, "Admin/DescribeCoordinators", Vec::new()), Code::PermissionDenied);
    site.admin(&second, "coordinator list");
}
