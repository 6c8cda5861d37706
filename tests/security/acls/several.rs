//! An Inspect request with several subjects is guarded as one request for each.

use serde_json::json;
use thalweg_inspect::Question;
use thalweg_model::acl::Operation::Describe;
use thalweg_model::acl::ResourceType::Group;
use thalweg_tests::Conn;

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
