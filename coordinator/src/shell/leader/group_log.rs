//! Writes the events of groups to the node's log.

use std::time::Duration;

use thalweg_model::MonoTime;
use tracing::{info, warn};

use crate::session::Session;

/// Logs each event of a session's timeline once, at a bounded rate.
#[derive(Default)]
pub(super) struct GroupLog {
    position: u64,
    period_start: MonoTime,
    event_count: usize,
}

impl GroupLog {
    pub(super) fn write(&mut self, now: MonoTime, session: &Session) {
        if now.since(self.period_start) >= PERIOD {
            if self.event_count > LINES_MAX {
                info!(count = self.event_count - LINES_MAX, "further group events were not logged");
            }
            (self.period_start, self.event_count) = (now, 0);
        }
        for event in session.new_group_events(now, &mut self.position) {
            self.event_count += 1;
            if self.event_count > LINES_MAX {
                continue;
            }

            let (group, kind, member) = (event.group_id.as_str(), event.kind.as_str(), event.member.as_ref());
            let (client, host) = member.map(|one| (one.client_id.as_str(), one.client_host.as_str())).unzip();
            let (topic, partition, from, to) =
                (event.topic.as_str(), event.partition, event.from_offset, event.to_offset);
            if event.deleted_count > 0 {
                let count = event.deleted_count;
                warn!(group, client, host, topic, partition, from, to, count, "group skipped deleted records");
            } else if !topic.is_empty() {
                info!(group, event = kind, client, host, topic, partition, from, to, "group offsets changed");
            } else {
                let member = member.map(|one| one.member_id.as_str());
                let reason = Some(event.reason.as_str()).filter(|reason| !reason.is_empty());
                info!(group, event = kind, client, host, member, reason, "group changed");
            }
        }
    }
}

const PERIOD: Duration = Duration::from_secs(60);
const LINES_MAX: usize = 1_000;
