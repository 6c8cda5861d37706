//! The health checks of cluster links.

use thalweg_client::Metadata;
use thalweg_client::admin::Admin;

use super::{Check, Examination};
use crate::Notes;
use crate::commands::Commands;
use crate::link::problems::problems;
use crate::link::status::LinkStatus;

/// Empty for a cluster without a link.
pub(super) async fn examine(admin: &Admin, cluster: &Metadata, commands: &Commands) -> Examination {
    let mut found = Examination::default();
    let mut gaps = Notes::new();
    let links = LinkStatus::fetch_from(admin, cluster, "", &mut gaps).await.unwrap_or_else(|failure| {
        found.checks.push(Check::new(NAME, String::new()).unknown(failure.message()));
        Vec::new()
    });
    for status in links {
        let lag = status.lag().map_or_else(String::new, |lag| format!(", {} record(s) behind", lag.count));
        let check = Check::new(
            NAME,
            format!("{}: {}, {} topic(s){lag}", status.link.name, status.state(), status.topics.len()),
        );
        let (serious, others): (Vec<_>, Vec<_>) =
            problems(&status, commands).into_iter().partition(|one| one.is_serious);
        found.warnings.extend(others.into_iter().map(|one| one.fault));
        found.checks.extend(serious.is_empty().then(|| check.clone()));
        found.checks.extend(serious.into_iter().map(|one| Check { fault: Some(one.fault), ..check.clone() }));
    }
    if let Some(gap) = gaps.first() {
        found.doubt_passed(gap);
    }
    found
}

const NAME: &str = "the link works";
