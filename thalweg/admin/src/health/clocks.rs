//! The health check of the nodes' wall clocks.

use std::collections::BTreeMap;

use thalweg_client::Metadata;
use thalweg_client::admin::Admin;
use thalweg_common::time::span;
use thalweg_inspect::clocks::{ClockDoubt, DoubtCause};
use thalweg_model::collect::CollectTree;

use super::{Check, Examination, Fault};
use crate::commands::Commands;

/// Empty if no broker reports on clocks.
pub async fn examine(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Examination {
    let (reports, gap) = super::reports(cluster, |id| admin.clocks(id)).await;
    let mut found = Examination::default();
    if reports.is_empty() && gap.is_none() {
        return found;
    }
    let doubts: BTreeMap<&str, &ClockDoubt> =
        reports.iter().flat_map(|(_, report)| &report.doubts).map(|doubt| (doubt.node.as_str(), doubt)).collect_tree();
    let accept = commands.line("cluster accept-clocks");
    for doubt in doubts.into_values() {
        let problem = format!("{}, so expiry is held back", describe(doubt));
        let remedy = match doubt.cause {
            DoubtCause::Disagrees => "correct the wrong clock, and run NTP on every machine".to_owned(),
            _ => format!("correct the clock if it is wrong; a right one is accepted after a wait, or now by {accept}"),
        };
        if doubt.cause != DoubtCause::Rebooted {
            found.checks.push(Check::new(NAME, doubt.node.clone()).failing(problem, remedy));
        } else if doubt.ahead_ms > REBOOT_MS_MAX {
            found.warnings.push(Fault { problem, remedy });
        }
    }
    if found.checks.is_empty() {
        found.checks.push(Check::new(NAME, "none has jumped or disagrees".to_owned()));
    }
    if let Some(gap) = gap {
        found.doubt_passed(&gap);
    }
    found
}

pub fn describe(doubt: &ClockDoubt) -> String {
    let (node, by, is_ahead) = (&doubt.node, span(doubt.ahead_ms.saturating_abs()), doubt.ahead_ms > 0);
    match doubt.cause {
        DoubtCause::Disagrees => {
            format!("the clock of {node} is {by} {} other nodes", if is_ahead { "ahead of" } else { "behind" })
        }
        DoubtCause::Rebooted => format!("{node} was off for {by} by its own clock, which no other machine confirms"),
        _ => format!("the clock of {node} jumped {by} {}", if is_ahead { "ahead" } else { "back" }),
    }
}

const NAME: &str = "the clocks are steady";
/// A shorter downtime delays expiry too little to mention.
const REBOOT_MS_MAX: i64 = 3_600_000;
