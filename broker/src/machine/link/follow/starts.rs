//! Finds the records that a copy has deleted and its source keeps for ever. A local trim does that, and so does a retention limit
//! that the source lifts while the link is paused.

use std::collections::BTreeSet;

use thalweg_model::TopicConfig;

use super::findings::Findings;
use super::{Ends, Local, warning};

/// With a limit, the log starts differ all the time, because the segments do.
pub(crate) fn keeps_everything(config: &TopicConfig) -> bool {
    !config.cleanup_policy.delete || (config.retention_ms < 0 && config.retention_bytes < 0)
}

/// The log starts `here` were read before those of the `source`, which are needed only where they are above 0.
pub(crate) fn compare(local: &Local, names: &BTreeSet<&str>, here: &Ends, source: &Ends) -> Findings {
    let mut findings = Findings::default();
    for (name, topic) in local.topics.iter().filter(|(name, _)| names.contains(name.as_str())) {
        for partition in 0..topic.partition_count {
            let of = |starts: &Ends| starts.get(name)?.get(&partition).copied();
            match (of(here), of(source)) {
                (Some(here), Some(source)) if here > source => {
                    let text = format!(
                        "offsets {source} to {} of partition {partition} were deleted here, but the source keeps them; delete \
                         the topic here to copy it afresh, or trim the source too",
                        here - 1
                    );
                    findings.miss(name, warning("records", name, text));
                    break;
                }
                (Some(0), _) | (Some(_), Some(_)) => {}
                (None, _) | (_, None) => {
                    let text = format!("the log starts of partition {partition} are not known");
                    findings.doubt(name, warning("records", name, text));
                }
            }
        }
    }
    findings
}
