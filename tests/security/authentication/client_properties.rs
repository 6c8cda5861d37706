//! Commands, profiles and links with the `client.properties` of an old cluster.

use std::fs;

use thalweg_tests::{Cli, Node, until};

use crate::authentication::fixture::{Files, Secured};

#[test]
fn a_file_with_a_binary_store_and_pem_text_serves_commands_profiles_and_links() {
    let files = Files::new();
    files.openssl("req -x509 -key server.key -subj /CN=elsewhere -out server.pem");
    files.issue("client", "/CN=client", "ca", 2);
    files.openssl("pkcs12 -export -in client.pem -inkey client.key -passout pass:hunter2 -out client.p12");
    let source = Secured::start_with(files, &["ssl.client.auth=required"]);
    let (files, cli) = (&source.files, &source.files.cli);
    let (path, store) = (files.path("client.properties"), files.path("client.p12"));
    let trusted = fs::read_to_string(files.path("server.pem")).unwrap().trim().replace('\n', " \\\n  ");
    let strict = format!(
        "bootstrap.servers={}\nsecurity.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.certificates={trusted}\n\
         ssl.keystore.location={store}\nssl.keystore.password=hunter2\nssl.enabled.protocols=TLSv1.2,TLSv1.1\n",
        source.ssl
    );
    fs::write(&path, &strict).unwrap();
    let refused = cli.run(&format!("topic list -F {path}"));
    assert!(refused.err.contains("only valid for CN=elsewhere"), "{refused:?}");

    fs::write(&path, strict + "ssl.endpoint.identification.algorithm=\n").unwrap();
    assert!(!cli.ok(&format!("topic create t -F {path}")).err.contains("not used"));
    cli.ok(&format!("profile create old -F {path}"));
    assert!(!cli.ok("profile show old").out.contains("hunter2"));
    cli.ok_with("topic produce t --profile old", b"a\n");

    let node = Node::try_start_listening(files.path("target").as_ref(), &[], &[]).unwrap();
    let target = Cli::at(node.addr());
    target.ok(&format!("link create old --topics t --command-config {path}"));
    until("the record is copied", || target.run("topic consume t -e").out == "a\n");
}
