//! The command line's login at the registry of a secured node.

use thalweg_tests::Cli;
use thalweg_tests::node::free_addr;

use crate::secured::fixture::Dev;

#[test]
fn only_the_clusters_own_registry_is_trusted_with_its_ca_and_login() {
    let address = free_addr();
    let dev = Dev::start(Cli::nowhere(), &format!(" --schema-registry {address}"));
    let brokers = dev.cli.json("profile show")["brokers"].as_str().unwrap().to_owned();
    let login = format!("--tls-ca {}/ca.pem {}", dev.dir, dev.create_user("alice", "secret"));
    let list = |flags: String| Cli::at(&brokers).run(&format!("schema list {login} --schema-registry {flags}"));

    assert_eq!(list(format!("https://{address}")).code, 0);
    assert_eq!(list(format!("https://{}", address.replace("127.0.0.1", "localhost"))).code, 0);
    let with_own_ca = list(format!("https://{address} --schema-registry-ca {}/ca.pem", dev.dir));
    assert!(with_own_ca.code == 1 && with_own_ca.err.contains("needs a valid login"), "{with_own_ca:?}");
    // The HTTP port has the same host and CA, and does not report the cluster's id. It would answer with a status.
    let other = list(format!("https://{}", dev.http));
    assert!(other.code != 0 && other.err.contains("CA") && !other.err.contains("status"), "{other:?}");
}
