//! ACLs for the groups that an access token names, on Kafka listeners and on the HTTP ports.

use std::fs;

use serde_json::{Value, json};
use thalweg_client::SaslMechanism;
use thalweg_tests::batch::now_ms;
use thalweg_tests::node::{REGISTRY_VARIABLE, free_addr};
use thalweg_tests::{Cli, Conn, until, variables};

use crate::authentication::fixture::{Files, Secured};
use crate::authentication::oauth::{Issuer, is_admitted, node_with, present};
use crate::authentication::sasl::{handshake, is_served};
use crate::secured::fixture::curl;

/// A node where the group `shop` and the users `billing` and `orders` own the topic `t`, and the group `guests` may not write it.
struct Company {
    issuer: Issuer,
    secured: Secured,
    admin: Cli,
}

impl Company {
    fn start(files: Files, settings: &[&str]) -> Company {
        let (issuer, url) = (Issuer::new(), format!("file://{}", files.path("jwks.json")));
        fs::write(files.path("jwks.json"), issuer.jwks("a")).unwrap();
        let secured =
            node_with(files, &url, &[&["authorizer.enable=true", "super.users=User:ANONYMOUS"], settings].concat());
        let admin = Cli::at(secured.node.addr());
        admin.ok("topic create t");
        admin.ok("acl add --principal Group:shop --operation all --topic t");
        // `orders` logs in with a password, and `billing` with tokens.
        for user in ["billing", "orders"] {
            admin.ok(&format!("acl add --principal {user} --operation all --topic t"));
            admin.ok(&format!("acl add --principal {user} --operation idempotent-write --cluster"));
        }
        admin.ok("acl add --principal Group:guests --deny --operation write --topic t");
        Company { issuer, secured, admin }
    }

    /// Also returns the address of the schema registry.
    fn with_http(settings: &[&str]) -> (Company, String) {
        let (files, registry) = (Files::new(), free_addr());
        variables::store(files.cli.home(), &[(REGISTRY_VARIABLE.to_owned(), registry.clone())]);
        let keystore = format!("http.ssl.keystore.location={}", files.path("server.pem"));
        let key = format!("http.ssl.key.location={}", files.path("server.key"));
        // The console uses the first SASL_SSL listener.
        let console =
            ["listener.name.external.sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.expected.audience=kafka"];
        (Company::start(files, &[&[CLAIM, &keystore, &key, console[0], console[1]], settings].concat()), registry)
    }

    fn token(&self, user: &str, more: Value) -> String {
        let mut claims = json!({"iss": "issuer", "aud": "kafka", "sub": user, "exp": now_ms() / 1_000 + 600});
        claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        self.issuer.sign("RS256", "a", claims)
    }

    fn writes(&self, user: &str, claims: Value) -> bool {
        let file = self.secured.files.path("token");
        fs::write(&file, self.token(user, claims)).unwrap();
        self.writes_with(&format!("-b {} --oauth-token-file {file}", self.secured.sasl))
    }

    fn writes_with(&self, login: &str) -> bool {
        let ran = self.secured.files.cli.run_with(&format!("topic produce t {login}"), b"v\n");
        assert!(ran.code == 0 || ran.err.contains("AUTHORIZATION_FAILED"), "{}", ran.err);
        ran.code == 0
    }
}

#[test]
fn a_token_has_the_rights_of_its_groups() {
    let company = Company::start(Files::new(), &[CLAIM]);
    let Company { secured, admin, .. } = &company;
    assert!(company.writes("ann", json!({"groups": ["other", "shop"]})));
    assert!(!company.writes("ann", json!({})));
    assert!(!company.writes("shop", json!({"groups": ["billing"]})));
    assert!(company.writes("billing", json!({})));
    assert!(!company.writes("billing", json!({"groups": ["shop", "guests"]})));
    assert!(company.writes_with(&secured.login_flags()));
    secured.until_logged(r#"groups="Group:other,Group:shop""#);

    for (claims, cause) in [
        (json!({"groups": ["shop", 7]}), "the claim groups must list"),
        (json!({"_claim_names": {"groups": "src1"}}), "left the claim groups out"),
    ] {
        assert!(!is_admitted(&secured.sasl, &company.token("billing", claims)));
        secured.until_logged(cause);
    }

    let explain = |groups| admin.run(&format!("acl explain --principal ann --operation write --topic t {groups}"));
    assert!(explain("--member-of shop").out.starts_with("allowed"));
    assert!(explain("--member-of shop --member-of Group:guests").out.contains("ACL: Deny Group:guests"));
    assert!(explain("--member-of other").out.contains("no ACL allows it"));
    assert!(admin.run("acl explain --principal Group:shop --operation write --topic t").out.starts_with("allowed"));
    assert!(!admin.run("doctor").out.contains(UNREAD));
    assert!(!admin.run("acl add --principal Group:other --operation read --topic t").err.contains(UNREAD));

    assert!(admin.run("quota set --user Group:shop --produce 1MiB").err.contains("quotas take no groups"));
    let created = admin.run(&format!("user create Group:shop --password-file {}", secured.files.path("token")));
    assert!(created.err.contains("has a meaning in ACLs"), "{}", created.err);
}

#[test]
fn a_denial_finds_its_group_below_a_key_with_a_dot_and_within_a_text() {
    let company = Company::start(Files::new(), &["sasl.oauthbearer.groups.claim.name=access.kafka.shop.roles"]);
    let writes = |user, roles: Value| company.writes(user, json!({"access": {"kafka.shop": {"roles": roles}}}));
    assert!(writes("ann", json!(["shop"])));
    assert!(!writes("billing", json!(["guests"])));
    assert!(writes("billing", json!("")));
    assert!(writes("billing", json!("Shop Readers")));
    assert!(!writes("billing", json!("staff guests")));
    assert!(!writes("ann", json!("shop staff")));
}

#[test]
fn doctor_warns_of_a_denial_until_a_token_has_had_the_claim() {
    let company = Company::start(Files::new(), &[CLAIM]);
    assert!(company.writes("billing", json!({"roles": ["guests"]})));
    assert!(company.admin.run("doctor").out.contains("has had the claim groups"));
    assert!(company.writes("billing", json!({"groups": []})));
    assert!(!company.admin.run("doctor").out.contains("has had the claim"));
}

/// Method: the headers have the sizes that oauth2-proxy sends for Entra's tokens with 200 groups.
#[test]
fn the_http_ports_take_the_headers_of_a_login_proxy_for_200_groups() {
    let (company, registry) = Company::with_http(&[]);
    let groups = Vec::from_iter((0..200).map(|number| format!("{number:036}")));
    let token = company.token("ann", json!({ "groups": groups }));
    let headers = format!(
        "-H X-Forwarded-Access-Token:{token} -H X-Forwarded-Groups:{} -H Cookie:_oauth2_proxy_0={}",
        groups.join(","),
        "c".repeat(50_000)
    );
    let (ca, http) = (company.secured.files.path("ca.pem"), company.secured.node.http_addr());
    for url in [format!("{http}/api/v1/topic/list"), format!("{registry}/subjects")] {
        let status = || curl(&format!("--cacert {ca} https://{url} {headers}")).0;
        until(&url, || status() != 503);
        assert_eq!(status(), 200, "{url}");
    }
}

#[test]
fn a_connection_ends_without_a_refusal_when_its_groups_change() {
    let company = Company::start(Files::new(), &[CLAIM]);
    let token = |groups: &[&str]| company.token("ann", json!({ "groups": groups }));
    let mut conn = Conn::open(&company.secured.sasl);
    for groups in [["shop", "other"], ["other", "shop"]] {
        assert_eq!(present(&mut conn, &token(&groups)).error_code, 0);
        assert!(is_served(&mut conn));
    }

    handshake(&mut conn, 1, SaslMechanism::OAuthBearer.name());
    let message = format!("n,,\x01auth=Bearer {}\x01\x01", token(&["other"]));
    conn.send(2, &kafka_protocol::messages::SaslAuthenticateRequest::default().with_auth_bytes(message.into()));
    assert!(conn.receive_frame().is_none());
    assert!(!company.secured.node.log().contains("login_failed"));
}

#[test]
fn a_broker_that_reads_no_groups_applies_their_denials_to_every_token() {
    let company = Company::start(Files::new(), &[]);
    assert!(!company.writes("billing", json!({"groups": ["shop"]})));
    company.secured.until_logged("until sasl.oauthbearer.groups.claim.name is set");
    assert!(company.writes_with(&company.secured.login_flags()));

    let explain = |who| company.admin.run(&format!("acl explain --operation write --topic t --principal {who}")).out;
    assert!(explain("billing --member-of shop").starts_with("denied"));
    assert!(explain("billing").starts_with("allowed"));

    company.admin.ok("acl delete --principal Group:guests --deny --yes");
    for who in ["ann --member-of shop", "Group:shop"] {
        assert!(explain(who).starts_with("denied") && explain(who).contains("reads no groups"), "{who}");
    }
    assert!(company.admin.run("doctor").out.contains(UNREAD));
    assert!(company.admin.run("acl add --principal Group:other --operation read --topic t").err.contains(UNREAD));
    assert!(company.writes("billing", json!({"groups": 7})));
    assert!(!company.writes("ann", json!({"groups": ["shop"]})));
}

#[test]
fn a_token_takes_the_name_of_another_login_only_if_the_operator_allows_it() {
    for is_allowed in [false, true] {
        let (company, registry) = Company::with_http(&[
            "super.users=User:ANONYMOUS;User:admin;User:robot",
            "ssl.client.auth=requested",
            "http.metrics.principals=User:CN=metrics",
            &format!("sasl.oauthbearer.allow.reserved.names={is_allowed}"),
        ]);
        let (ca, http) = (company.secured.files.path("ca.pem"), company.secured.node.http_addr());
        let urls = [format!("{http}/metrics"), format!("{http}/api/v1/topic/list"), format!("{registry}/subjects")];
        for user in ["orders", "CN=orders"] {
            company.admin.ok(&format!("acl add --principal {user} --operation describe --cluster"));
        }
        // `orders` has a password, and `robot` has only its tokens.
        for (user, is_accepted) in [
            ("robot", true),
            ("admin", is_allowed),
            ("orders", is_allowed),
            ("CN=metrics", is_allowed),
            ("CN=orders", is_allowed),
        ] {
            let token = company.token(user, json!({}));
            assert_eq!(is_admitted(&company.secured.sasl, &token), is_accepted, "{user}");
            for url in &urls {
                let status = || curl(&format!("--cacert {ca} https://{url} --oauth2-bearer {token}")).0;
                until(url, || status() != 503);
                assert_eq!(status(), if is_accepted { 200 } else { 401 }, "{user} at {url}");
            }
        }
        if !is_allowed {
            company.secured.until_logged("set sasl.oauthbearer.allow.reserved.names=true");
        }
    }
}

#[test]
fn every_http_route_takes_a_token_and_no_header_that_only_names_a_user() {
    let (company, registry) = Company::with_http(&[]);
    company.admin.ok("acl add --principal Group:shop --operation describe --cluster");
    company.admin.ok("acl add --principal Group:guests --deny --operation describe --cluster");
    let (ca, http) = (company.secured.files.path("ca.pem"), company.secured.node.http_addr());

    let member = company.token("ann", json!({"groups": ["shop"]}));
    let guest = company.token("ann", json!({"groups": ["shop", "guests"]}));
    let expired = company.token("ann", json!({"groups": ["shop"], "exp": 1}));
    let partial = company.token("ann", json!({"groups": ["shop"], "hasgroups": true}));
    for request in [
        format!("https://{http}/metrics"),
        format!(r#"https://{http}/api/v1/topic/produce --json {{"topic":"t","value":"v"}}"#),
        format!(r#"https://{http}/api/v1/ingest/t --json {{"a":1}}"#),
        format!(r#"https://{http}/api/v1/schema/register --json {{"subject":"t-key","schema":"\"int\""}}"#),
        format!(r#"https://{registry}/subjects/t-value/versions --json {{"schema":"\"int\""}}"#),
    ] {
        let status = |login: &str| curl(&format!("--cacert {ca} {request} {login}")).0;
        until(&request, || status(&format!("--oauth2-bearer {member}")) == 200);
        for (token, expected) in [(&member, 200), (&guest, 403), (&expired, 401), (&partial, 401)] {
            assert_eq!(status(&format!("--oauth2-bearer {token}")), expected, "{request}");
            assert_eq!(status(&format!("-H X-Forwarded-Access-Token:{token}")), expected, "{request}");
        }
        assert_eq!(status("-H X-Forwarded-User:billing -H X-Forwarded-Groups:shop"), 401, "{request}");
        if !request.ends_with("/metrics") {
            assert_eq!(status(&format!("--oauth2-bearer {member} -H Origin:https://other.example")), 403, "{request}");
        }
    }
    assert!(member.split('.').all(|part| !company.secured.node.log().contains(part)));
}

const UNREAD: &str = "sasl.oauthbearer.groups.claim.name is not set";
const CLAIM: &str = "sasl.oauthbearer.groups.claim.name=groups";
