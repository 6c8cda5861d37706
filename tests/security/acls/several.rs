//! An Inspect request with several subjects is guarded as one request for each.

use serde_json::json;
use thalweg_inspect::Question;
use thalweg_model::acl::Operation::{Describe, Read};
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_tests::Conn;
use thalweg_tests::link::committed_offset;

use crate::acls::outbound::assert_audited;
use crate::acls::server::Server;

/// The error of the request, and those of its replies.
fn ask(conn: &mut Conn, question: Question, subjects: &[&str]) -> (u8, Vec<i16>) {
    let subject = json!({"kind": question.code(), "subjects": subjects}).to_string();
    assert!(subject.len() < 127, "its length takes one byte");
    let body = [&[Question::Several.code() as u8, subject.len() as u8 + 1][..], subject.as_bytes(), &[0]].concat();
    let id = conn.send_parts(1_000, 0, 2, &body);
    let response = conn.receive_body(1, id);
    let text = String::from_utf8_lossy(&response);
    let codes = text.split(r#""error_code":"#).skip(1).map(|rest| rest.split([',', '}']).next().unwrap().parse());
    (response[5], codes.map(Result::unwrap).collect())
}

#[test]
fn each_subject_is_authorized_and_audited() {
    let server = Server::start(&[]);
    server.grant(&[(Describe, Group, "g")]);
    let (alice, admin) = (&mut server.alice(), &mut server.admin());
    assert_eq!(ask(alice, Question::Queues, &["other", "g", "other"]), (0, vec![30, 69, 30]));

    let deletions = [r#"{"delete":"a"}"#, "malformed", r#"{"delete":"b"}"#];
    assert_eq!(ask(alice, Question::ChangeLimit, &deletions), (0, vec![31]));
    assert_eq!(ask(admin, Question::ChangeLimit, &deletions), (0, vec![0, 42]), "no change follows a refused one");
    assert_audited(&server, &["limit a"]);

    for question in [Question::Several, Question::LedQueues, Question::Diagnostics] {
        assert_eq!(ask(admin, question, &["", ""]), (42, Vec::new()), "{question:?}");
    }
}

#[test]
fn a_seek_needs_the_permissions_of_a_commit() {
    let server = Server::start(&[]);
    server.cli.ok("topic create t u");
    server.grant(&[(Read, Group, "g"), (Describe, Group, "h"), (Read, Topic, "t"), (Describe, Topic, "u")]);
    for (group, topic, refusal) in [("h", "t", "30"), ("g", "u", "29"), ("g", "t", "")] {
        let seek = json!({"group": group, "offsets": {topic: [[0, 7, ""]]}}).to_string();
        let body = [&[Question::Seek.code() as u8, seek.len() as u8 + 1][..], seek.as_bytes(), &[0]].concat();
        let mut alice = server.alice();
        let id = alice.send_parts(1_000, 0, 2, &body);
        let response = String::from_utf8_lossy(&alice.receive_body(1, id)).into_owned();
        let (answer, offset) =
            if refusal.is_empty() { ("null".to_owned(), 7) } else { (format!("\"error_code\":{refusal}"), -1) };
        assert!(response.contains(&answer), "{response}");
        assert_eq!(committed_offset(&mut server.admin(), group, topic).0, offset);
    }
    assert_audited(&server, &["User:alice", "OffsetCommit", "group g", "7"]);
}
