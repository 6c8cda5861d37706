//! The gRPC port admits only the callers of the documented table.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use prost::Message;
use thalweg_proto::v1;
use thalweg_security::authority::NewKey;
use thalweg_security::certified::fingerprint;
use thalweg_security::subject::Subject;
use thalweg_tests::{Cli, DEADLINE, until};
use tonic::Code;

use crate::identity::fixture::{Node, Site, WITH_CA, broker, coordinator};
use crate::identity::grpc::Caller;

/// Goal: the table holds for every method. Method: the methods come from the contracts and the rights from the docs.
#[test]
fn every_method_is_denied_without_its_role_and_a_denial_changes_nothing() {
    let site = Site::new();
    let node = site.start("n", &format!("--roles coordinator {WITH_CA}"));
    let certified = |subject| Caller::Certified(site.tls(&subject));
    let callers = [
        ("plain", Caller::Plain, Code::Unauthenticated),
        ("stranger", Caller::Pinned(fingerprint(site.ca.trust().issuer())), Code::Unauthenticated),
        ("client", certified(Subject::client("admin")), Code::PermissionDenied),
        ("broker", certified(broker(0)), Code::PermissionDenied),
        ("coordinator", certified(coordinator(1)), Code::PermissionDenied),
        ("admin", certified(Subject::admin("a")), Code::PermissionDenied),
    ]
    .map(|(name, caller, denial)| (name, caller.connected(&node), denial));
    let methods = methods();
    assert!(methods.len() > 50);
    let cases = || methods.iter().flat_map(|method| callers.iter().map(move |caller| (method, caller)));
    let is_allowed = |allowed: &str, name: &str| allowed.contains(name) || (allowed == "token" && name != "plain");
    let other_node = certified(Subject::node(Some(7), Some(7))).connected(&node);
    // The coordinator closes a stranger's connection after a while, which fails the call in flight.
    let code = |caller: &Caller, method: &str| match caller.call(&node, method, body(method)) {
        Err(status) if std::error::Error::source(&status).is_some() => caller.code(&node, method, body(method)),
        outcome => outcome.map_or_else(|status| status.code(), |_| Code::Ok),
    };

    expect_no_entry(&site, &node, || {
        for ((method, allowed), (name, caller, denial)) in cases() {
            if !is_allowed(allowed, name) {
                assert_eq!(code(caller, method), *denial, "{method} as {name}");
            }
        }
        for method in BOUND_TO_THE_SENDER.split_whitespace() {
            assert_eq!(other_node.code(&node, method, body(method)), Code::PermissionDenied, "{method}");
        }
    });
    assert!(node.log().contains("the request names broker/0"));

    let before = progress(&site, &node);
    for ((method, _), (name, caller, _)) in cases().filter(|((_, allowed), (name, ..))| is_allowed(allowed, name)) {
        let code = code(caller, method);
        let handled = [Code::Ok, Code::InvalidArgument, Code::FailedPrecondition];
        assert!(handled.contains(&code), "{method} as {name}: {code:?}");
    }
    assert_ne!(progress(&site, &node), before, "the same requests write to the log when they are allowed");
    assert_eq!(callers[5].1.code(&node, "Admin/Unknown", Vec::new()), Code::Unimplemented);
}

#[test]
fn only_a_valid_token_with_a_pin_buys_a_certificate() {
    let site = Site::new();
    let node = site.start("n", &format!("--roles coordinator {WITH_CA} --set node.authentication=optional"));
    let enroll = |token: &str| {
        let levels = Some(v1::Levels::ours());
        let join = v1::JoinClusterRequest { token: token.to_owned(), broker: true, levels, ..Default::default() };
        let public_key = NewKey::generate().unwrap().public_key.into();
        let certificate = Some(v1::CertificateRequest { public_key, hosts: Vec::new() });
        let body = v1::EnrollRequest { join: Some(join), certificate }.encode_to_vec();
        let stranger = Caller::Pinned(fingerprint(site.ca.trust().issuer()));
        stranger.response::<v1::EnrollResponse>(&node, "Certificates/Enroll", body).certificate_pem
    };
    let pinned = site.admin(&node, "cluster token create");
    assert!(enroll(&pinned).contains("BEGIN CERTIFICATE"));
    let parts: Vec<&str> = pinned.split('.').collect();
    site.admin(&node, &format!("cluster token revoke {}", parts[2]));
    let open = Cli::nowhere().ok(&format!("cluster token create --coordinators {}", node.grpc)).out;
    let edited = format!("{}.{}", open.rsplit_once('.').unwrap().0.replace("thalweg1", "thalweg2"), parts[4]);
    let edited = format!("{edited}.{:08x}", crc32c::crc32c(edited.as_bytes()));

    expect_no_entry(&site, &node, || {
        for token in [&pinned, &open, &edited, ""] {
            assert_eq!(enroll(token), "", "{token}");
        }
        for (method, _) in methods().iter().filter(|(method, _)| method.starts_with("Certificates/")) {
            assert_eq!(Caller::Plain.code(&node, method, Vec::new()), Code::Unauthenticated, "{method}");
        }
    });
    assert!(!node.log().contains(parts[3]), "the secret is not logged");
}

#[test]
fn bad_certificates_and_stalled_handshakes_are_refused_while_admins_get_in() {
    let site = Site::new();
    let node = site.start("n", &format!("--roles coordinator {WITH_CA}"));
    let admin = Subject::admin("a");
    for (certified, cause) in [(Site::new().issue(&admin), "BadSignature"), (site.expired(&admin), "expired")] {
        assert_ne!(Caller::Certified(site.presenting(certified)).code(&node, "Nodes/ListTokens", Vec::new()), Code::Ok);
        node.until_logged(cause);
    }

    let stall = |_| {
        let mut stream = TcpStream::connect(&node.grpc).unwrap();
        stream.write_all(&[0x16, 3, 1]).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream
    };
    let mut stalled: Vec<TcpStream> = (0..540).map(stall).collect();
    assert_eq!(site.try_admin(&node, "cluster token list").code, 0);
    for stream in &mut stalled[..20] {
        assert!(matches!(stream.read(&mut [0]).map_err(|error| error.kind()), Ok(0) | Err(ErrorKind::ConnectionReset)));
    }
    node.until_logged("did not finish in time");

    let stranger = Cli::nowhere().run(&format!("cluster backup {} --coordinators {}", site.path("b"), node.grpc));
    assert!(stranger.code == 1 && stranger.err.contains("--identity-dir"), "{stranger:?}");
    let old = Caller::Certified(site.tls(&admin));
    assert_eq!(old.code(&node, "Nodes/ListTokens", Vec::new()), Code::Ok);
    site.admin(&node, "security revoke --admin a --yes");
    until("the admin is locked out", || old.code(&node, "Nodes/ListTokens", Vec::new()) == Code::PermissionDenied);
    assert_eq!(Caller::Certified(site.tls(&Subject::admin("a"))).code(&node, "Nodes/ListTokens", Vec::new()), Code::Ok);
}

/// The leader writes a few entries of its own, so `requests` may be repeated.
fn expect_no_entry(site: &Site, node: &Node, requests: impl Fn()) {
    assert!((0..3).any(|_| {
        let before = progress(site, node);
        requests();
        progress(site, node) == before
    }));
}

fn progress(site: &Site, node: &Node) -> v1::DescribeCoordinatorsResponse {
    let admin = Caller::Certified(site.tls(&Subject::admin("a")));
    let described = admin.response(node, "Admin/DescribeCoordinators", Vec::new());
    v1::DescribeCoordinatorsResponse { silent_ms: Default::default(), ..described }
}

/// Each `SERVICE/METHOD` with its documented callers.
fn methods() -> Vec<(String, String)> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("..");
    let docs = fs::read_to_string(root.join("docs/internals/grpc-permissions.md")).unwrap();
    let rows: Vec<Vec<&str>> = docs.lines().map(|line| line.split('|').map(str::trim).collect()).collect();
    let lists = |cell: &str, name: &str| cell == "all" || cell.split(", ").any(|listed| listed == name);
    let mut methods = Vec::new();
    for file in fs::read_dir(root.join("proto/proto/thalweg/v1")).unwrap() {
        let (contract, mut service) = (fs::read_to_string(file.unwrap().path()).unwrap(), "");
        for line in contract.lines() {
            match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => {
                    let row = rows.iter().find(|row| row.len() == 5 && lists(row[1], service) && lists(row[2], name));
                    let row =
                        row.unwrap_or_else(|| panic!("{service}/{name} is not in docs/internals/grpc-permissions.md"));
                    methods.push((format!("{service}/{name}"), row[3].to_owned()));
                }
                _ => {}
            }
        }
    }
    methods.sort();
    methods
}

/// A request in the name of broker 0 or coordinator 1.
fn body(method: &str) -> Vec<u8> {
    let parties = Some(v1::RaftParties { from: 1, ..Default::default() });
    match method {
        "Raft/Append" => v1::RaftAppendRequest { parties, ..Default::default() }.encode_to_vec(),
        "Raft/Vote" => v1::RaftVoteRequest { parties, ..Default::default() }.encode_to_vec(),
        "Raft/TransferLeader" => v1::RaftTransferRequest { parties, ..Default::default() }.encode_to_vec(),
        "Raft/InstallSnapshot" => {
            let start = Some(v1::RaftSnapshotStart { parties, ..Default::default() });
            v1::RaftSnapshotPart { start, bytes: None }.encode_to_vec()
        }
        "Shares/Write" => {
            let partitions = vec![v1::SharePartitionRecord { writer: Some(0), ..Default::default() }];
            v1::ShareWrites { partitions }.encode_to_vec()
        }
        "Nodes/Offer" => v1::OfferRequest { id: 1, address: String::new() }.encode_to_vec(),
        "Admin/AddCoordinator" => v1::AddCoordinatorRequest { id: 1, address: String::new() }.encode_to_vec(),
        "Nodes/CreateToken" => v1::CreateTokenRequest { ttl_ms: 60_000 }.encode_to_vec(),
        "Recovery/ReportLogs" => {
            let report = Some(v1::LogReport { broker: Some(Default::default()), ..Default::default() });
            v1::ReportLogsRequest { report, ..Default::default() }.encode_to_vec()
        }
        _ => Vec::new(),
    }
}

const BOUND_TO_THE_SENDER: &str = "Raft/Append Raft/Vote Raft/TransferLeader Raft/InstallSnapshot Nodes/Offer \
    Rebalancing/ReportDisk GroupDiagnoses/Report RetentionGroups/FetchReadOffsets \
    Admin/AddCoordinator Certificates/FetchCaKey Recovery/ReportLogs Replicas/WithdrawReplicas Transactions/WatchMarkers \
    Registry/RegisterBroker Registry/BrokerHeartbeat Registry/Feed Registry/AllocateProducerIds Registry/AlterIsr \
    Registry/ReportUnreachable Shares/Write Shares/ListPendingDeadLetters ShareRetention/ListOverdue \
    ShareRetention/ReportDrained Tiering/CommitHeads Links/ChangeLink";
