use QuotaKey::{ConsumerByteRate, ProducerByteRate, RequestPercentage};

use super::*;

/// `USER/CLIENT_ID`, where `*` is the default and `-` leaves a part out.
fn set(table: &mut QuotaTable, entity: &str, key: QuotaKey, value: Option<f64>) {
    let (user, client_id) = entity.split_once('/').unwrap();
    let name = |name: &str| (name != "-").then(|| name.replace('*', ""));
    table.apply(&QuotaRecord { user: name(user), client_id: name(client_id), key: key.name().to_owned(), value });
}

fn with(entity: &str, key: QuotaKey, value: f64) -> (QuotaTable, QuotaBuckets) {
    let mut table = QuotaTable::default();
    set(&mut table, entity, key, Some(value));
    (table, QuotaBuckets::new(SECOND, &[7; 16]))
}

#[test]
fn the_most_specific_value_of_each_key_applies() {
    let order = ["u/c", "u/*", "u/-", "*/c", "*/*", "*/-", "-/c", "-/*"];
    let (mut table, _) = with("-/*", ConsumerByteRate, 99.0);
    for (rank, entity) in (1..).zip(order) {
        set(&mut table, entity, ProducerByteRate, Some(f64::from(rank)));
    }
    assert_eq!(table.entries().count(), 8);
    for (rank, entity) in (1..).zip(order) {
        assert_eq!(table.limit(ProducerByteRate, "u", "c").unwrap().per_second, f64::from(rank), "{entity}");
        assert_eq!(table.limit(ConsumerByteRate, "u", "").unwrap().per_second, 99.0);
        set(&mut table, entity, ProducerByteRate, None);
    }
    assert!(table.limit(ProducerByteRate, "u", "c").is_none() && !table.is_empty());
    set(&mut table, "-/*", ConsumerByteRate, None);
    assert!(table.is_empty());
}

#[test]
fn clients_share_a_bucket_if_they_differ_only_in_a_part_that_the_quota_leaves_out() {
    for (entity, shares) in [("*/*", [false, false]), ("*/-", [false, true]), ("-/*", [true, false])] {
        let (table, mut buckets) = with(entity, ProducerByteRate, 100.0);
        let mut is_throttled = |user, client_id| {
            !buckets.charge(START, table.limit(ProducerByteRate, user, client_id).unwrap(), 100.0).is_zero()
        };
        assert!(!is_throttled("u", "c"));
        assert_eq!([is_throttled("other", "c"), is_throttled("u", "other")], shares, "{entity}");
    }
}

/// Method: connections send again as soon as their pause ends, for 200 s.
#[test]
fn the_rate_holds_for_any_request_size_and_connection_count() {
    for (bytes, connection_count) in [(10.0, 1), (2_500.0, 1), (100.0, 20)] {
        let (table, mut buckets) = with("u/-", ProducerByteRate, 1_000.0);
        let limit = table.limit(ProducerByteRate, "u", "").unwrap();
        let (mut due, mut total) = (vec![START; connection_count], 0.0);
        while let Some(at) = due.iter_mut().min().filter(|at| at.since(START) < 200 * SECOND) {
            *at = at.plus(buckets.charge(*at, limit, bytes)).plus_ms(1);
            total += bytes;
        }
        assert!((200_000.0..204_000.0).contains(&total), "{total} with {connection_count} x {bytes}");
    }
}

#[test]
fn an_idle_client_saves_one_window_and_a_raised_quota_shortens_the_pause() {
    let (mut table, mut buckets) = with("u/-", ConsumerByteRate, 100.0);
    let (limit, later) = (table.limit(ConsumerByteRate, "u", "").unwrap(), START.plus(5 * SECOND));
    buckets.charge(START, limit, 1.0);
    assert_eq!(buckets.allowance(later, limit), 125);
    assert_eq!(buckets.charge(later, limit, 2_000.0), 19 * SECOND);
    assert_eq!(buckets.allowance(later, limit), 25);
    set(&mut table, "u/-", ConsumerByteRate, Some(1_000.0));
    assert_eq!(buckets.charge(later, table.limit(ConsumerByteRate, "u", "").unwrap(), 0.0), SECOND);
}

#[test]
fn request_time_pauses_for_at_most_a_window_and_a_stall_is_forgotten() {
    for percent in [50.0, f64::MIN_POSITIVE] {
        let (table, mut buckets) = with("u/-", RequestPercentage, percent);
        let limit = table.limit(RequestPercentage, "u", "").unwrap();
        assert_eq!(buckets.charge(START, limit, 0.75), if percent == 50.0 { SECOND / 2 } else { SECOND });
        assert_eq!(buckets.charge(START, limit, 600.0), SECOND);
        assert_eq!(buckets.charge(START.plus(11 * SECOND), limit, 0.0), Duration::ZERO);
    }
}

/// Method: 60 connections use nine seconds of the quota each and leave; a quiet client of the same user keeps sending.
#[test]
fn a_burst_is_forgotten_after_eleven_windows_for_every_key() {
    for key in [ProducerByteRate, ConsumerByteRate, RequestPercentage] {
        let (table, mut buckets) = with("u/-", key, 100_000.0);
        let limit = table.limit(key, "u", "").unwrap();
        for _ in 0..60 {
            buckets.charge(START, limit, 9.0 * limit.per_second);
        }
        for seconds in 0..15 {
            let pause = buckets.charge(START.plus(seconds * SECOND), limit, limit.per_second / 1_000.0);
            assert!(pause < 12 * SECOND && pause.is_zero() == (seconds >= 11), "{key:?} at {seconds} s: {pause:?}");
        }
        assert!(buckets.allowance(START.plus(15 * SECOND), limit) as f64 >= limit.per_second, "{key:?}");
    }
}

#[test]
fn large_requests_are_paused_for_their_whole_cost() {
    let (table, mut buckets) = with("u/-", ProducerByteRate, 10_000.0);
    let limit = table.limit(ProducerByteRate, "u", "").unwrap();
    let pauses = [(); 3].map(|()| buckets.charge(START, limit, 1e6).as_secs());
    assert_eq!(pauses, [99, 199, 299]);
}

#[test]
fn a_flood_of_client_ids_takes_bounded_memory_and_throttles_no_other_user() {
    let (table, mut buckets) = with("*/*", ProducerByteRate, 100.0);
    let mut charge = |user: &str, client_id: usize| {
        buckets.charge(START, table.limit(ProducerByteRate, user, &client_id.to_string()).unwrap(), 100.0)
    };
    assert_eq!((0..BUCKETS_MAX + 5).map(|client_id| charge("flood", client_id)).max(), Some(4 * SECOND));
    assert_eq!(charge("other", 0), Duration::ZERO);
    assert_eq!(buckets.buckets.len(), BUCKETS_MAX + 2);
    buckets.charge(START.plus(SWEEP_INTERVAL), table.limit(ProducerByteRate, "u", "c").unwrap(), 1.0);
    assert_eq!(buckets.buckets.len(), 1);
}

const START: MonoTime = MonoTime::ZERO;
const SECOND: Duration = Duration::from_secs(1);
