//! One broker cannot read the bucket, or none can.

use thalweg_tests::s3::Faults;
use thalweg_tests::{S3, until, variables};

use super::fixture::{EVICTING, Tiered};

fn restart_with(tiered: &mut Tiered, broker: usize, variables: &[(String, String)]) {
    variables::store(tiered.cluster.log_dir(broker).ancestors().nth(2).unwrap(), variables);
    tiered.restart(broker);
}

fn is_ready(tiered: &Tiered, broker: usize) -> bool {
    tiered.cluster.http_get(broker, "/health/ready").ends_with("\nready\n")
}

#[test]
fn a_broker_with_an_outdated_key_is_not_ready_and_does_not_lead() {
    let s3 = S3::start();
    let mut tiered = Tiered::start(&s3, 2, &[EVICTING]);
    tiered.write_and_evict(0..5);
    let outdated = [s3.variables(), vec![("AWS_ACCESS_KEY_ID".to_owned(), "outdated".to_owned())]].concat();
    restart_with(&mut tiered, 1, &outdated);
    tiered.cluster.until_in_sync("t", 2);
    assert!(!is_ready(&tiered, 1));
    // This succeeds if the broker is still checking.
    tiered.cli.run("partition transfer-leader t --to 2");
    tiered.until_health_says(&["broker 2 is not ready", "HTTP 403", "credentials"]);
    until("the other broker leads", || tiered.cluster.until_led("t") == 0);
    until("a transfer is refused", || {
        tiered.cli.run("partition transfer-leader t --to 2").err.contains("cannot read the bucket")
    });
    assert_eq!([0, 1].map(|broker| is_ready(&tiered, broker)), [true, false]);
    tiered.write_and_evict(5..10);
    tiered.assert_readable(0..10);

    restart_with(&mut tiered, 1, &s3.variables());
    until("the broker is ready", || is_ready(&tiered, 1));
    tiered.elect(1);
    tiered.assert_readable(0..10);
}

#[test]
fn an_outage_for_all_makes_no_broker_unready() {
    let s3 = S3::start();
    let mut tiered = Tiered::start(&s3, 2, &[]);
    s3.set_faults(Faults { is_down: true, ..Faults::default() });
    tiered.restart(0);
    until("the restarted broker is ready", || is_ready(&tiered, 0));
    tiered.until_health_says(&["broker 1 cannot read the bucket"]);
    tiered.until_health_says(&["broker 2 cannot read the bucket"]);
    assert_eq!([0, 1].map(|broker| is_ready(&tiered, broker)), [true; 2]);
    assert_eq!(tiered.cluster.until_led("t"), 1);
}
