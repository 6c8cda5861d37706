//! Data from before the previous release serves only after the cluster has raised itself to level 16.

use kafka_protocol::messages::{InitProducerIdRequest, TransactionalId};
use thalweg_tests::node::free_addr;
use thalweg_tests::{Conn, registry, until, until_value};

use crate::data::cluster::{Released, string};
use crate::data::{FIRST, SIXTH};

#[test]
fn the_oldest_data_has_the_later_features_without_finalize() {
    let (mut cluster, address) = (Released::unpack(FIRST, "one-node-stopped"), free_addr());
    cluster.flags.push(format!("--schema-registry={address}"));
    cluster.start();

    let mut conn = Conn::open(string(&cluster.expected["broker"]));
    for transactional_id in [None, Some(TransactionalId("id".into()))] {
        let request =
            InitProducerIdRequest::default().with_transactional_id(transactional_id).with_transaction_timeout_ms(1000);
        let response = until_value("a producer id", || conn.call(4, &request), |response| response.error_code == 0);
        assert!(response.producer_id.0 >= thalweg_proto::OWN_PRODUCER_ID_MIN, "{response:?}");
    }

    cluster.cli.ok("topic create keyed -p 1 -c cleanup.policy=compact");
    cluster.cli.ok_with("topic produce keyed -k a", b"1\n2\n");
    cluster.until_ok("topic compact keyed");
    assert_eq!(cluster.cli.ok("topic consume keyed -e").out, "2\n");
    assert_eq!(registry::register(&address, "s", "R"), 1);
    cluster.cli.ok("limit set shop --prefix shop. --partitions 1");
    assert_eq!(cluster.level(), 16);
}

/// Method: follows the remedy in the log. The broker then returns, and still has its records.
#[test]
fn a_broker_that_is_down_is_awaited_until_the_operator_goes_on_without_it() {
    let mut cluster = Released::unpack(SIXTH, "three-nodes-stopped");
    cluster.start_first(2);
    until("the remedy", || cluster.log().contains("finalize --without-brokers 3`"));
    let finalize = format!("cluster upgrade finalize --coordinators {}", cluster.coordinator());
    for flags in ["", " --level 16", " --without-brokers 2"] {
        cluster.cli.run_until(&format!("{finalize}{flags}"), |ran| {
            assert_ne!(ran.code, 0, "{ran:?}");
            ran.err.contains("start brokers 3.")
        });
    }
    cluster.until_ok(&format!("{finalize} --without-brokers 3 --dry-run"));
    assert_eq!(cluster.level(), 15);

    cluster.until_ok(&format!("{finalize} --without-brokers 3"));
    cluster.until_ok("topic create without-one -p 1 -r 2");
    cluster.until_ok("topic delete without-one --yes");
    assert_eq!(cluster.level(), 16);

    cluster.kill();
    cluster.start();
    cluster.check();
    cluster.until_ok("cluster upgrade finalize");
}

/// Goal: below the level of ACLs, the authorizer admitted only super users, and the raise must not admit everyone instead.
#[test]
fn data_without_acls_stays_locked_while_a_broker_would_admit_everyone() {
    let mut cluster = Released::unpack(FIRST, "one-node-stopped");
    cluster
        .flags
        .extend(["--set=authorizer.enable=true", "--set=allow.everyone.if.no.acl.found=true"].map(str::to_owned));
    cluster.start_first(1);
    until("the remedy", || cluster.log().contains("restart brokers 1 without that setting"));
    let finalize = format!("cluster upgrade finalize --coordinators {} --without-brokers 1", cluster.coordinator());
    cluster.cli.run_until(&finalize, |ran| ran.code == 1 && ran.err.contains("allow.everyone.if.no.acl.found"));
    assert_eq!(cluster.level(), FIRST.level);

    cluster.kill();
    cluster.flags[1] = "--set=super.users=User:ANONYMOUS".to_owned();
    cluster.start();
    assert_eq!(cluster.level(), 16);
}
