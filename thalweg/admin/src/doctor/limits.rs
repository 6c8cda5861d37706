//! The usage of each limit, and the users that quotas slow down.

use thalweg_common::format::bytes;
use thalweg_common::text::printable;
use thalweg_common::time;
use thalweg_inspect::limit::{LimitReport, LimitUsage, ThrottledUser};

use super::findings::{Finding, Level};
use crate::commands::Commands;
use crate::limit::share;
use crate::quota::merge_throttled;

/// `reports` has one for each broker.
pub(super) fn examine(reports: &[LimitReport], commands: &Commands) -> Vec<Finding> {
    let known_count = |report: &&LimitReport| report.limits.iter().filter(|one| one.used_bytes.is_some()).count();
    let best = reports.iter().max_by_key(|report| (known_count(report), report.limits.len()));
    let mut limits = Vec::from_iter(best.iter().flat_map(|report| &report.limits).map(|one| of_limit(one, commands)));
    limits.sort_by_key(|finding| finding.level == Level::Good);

    let users = merge_throttled(reports.iter().flat_map(|report| report.throttled.clone()));
    let users = users.iter().map(of_user).collect();
    let mut found = shortened(limits, commands.line("limit list"));
    found.extend(shortened(users, commands.line("quota list --throttled")));
    found
}

fn of_limit(usage: &LimitUsage, commands: &Commands) -> Finding {
    let LimitUsage { limit, used_partitions, used_bytes, is_full } = usage;
    let partitions = share(Some(*used_partitions), limit.partitions.map(u64::from), |count| count.to_string());
    let what = printable(&format!(
        "limit {}: {partitions} partitions, size {}",
        limit.name,
        share(*used_bytes, limit.bytes, bytes)
    ));
    let remedy =
        format!("trim or delete its topics, shorten their retention, or raise it with {}", commands.line("limit set"));
    if *is_full {
        Finding::warning(ABOUT, format!("{what}; it is full, so its topics refuse records"), remedy)
    } else if used_bytes.zip(limit.bytes).is_some_and(|(used, cap)| used >= cap - cap / 10) {
        Finding::warning(ABOUT, format!("{what}; it is nearly full"), remedy)
    } else {
        Finding::good(ABOUT, what)
    }
}

/// Throttling is a quota's purpose, so this is no warning.
fn of_user(ThrottledUser { user, quota, paused_ms, age_ms }: &ThrottledUser) -> Finding {
    let [paused, age] = [paused_ms, age_ms].map(|ms| time::span(i64::try_from(*ms).unwrap_or(i64::MAX)));
    Finding::good(ABOUT, printable(&format!("user {user} is throttled by {quota}: pauses of {paused}, last {age} ago")))
}

fn shortened(mut found: Vec<Finding>, command: String) -> Vec<Finding> {
    if let Some(first) = found.get(SHOWN_MAX) {
        let what = format!("and {} more; see {command}", found.len() - SHOWN_MAX);
        let rest = Finding { level: first.level, ..Finding::good(ABOUT, what) };
        found.truncate(SHOWN_MAX);
        found.push(rest);
    }
    found
}

const ABOUT: &str = "limits";
const SHOWN_MAX: usize = 20;
