//! Tells the coordinators when a client closes a connection on which group members sent heartbeats (REPLICATION Q10).

use std::io;

use super::Connection;
use crate::api::caller::Caller;
use crate::machine::api::group_config::GroupConfig;
use crate::machine::network::heartbeats::SLOW_ANSWER;
use crate::machine::network::libraries::Library;
use crate::network::ended::Ended;
use crate::transport::frame_reader::InputError;

impl Connection {
    pub(super) fn set_library(&mut self, library: Library) {
        self.prompts.set_library(library);
        *self.library.lock() = library;
    }

    /// Whether the client has ended the connection, as the kernel does for a killed process. A timeout of TCP does not count.
    pub(super) fn is_closed_by_peer(&self, outcome: &Result<(), Ended>) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match outcome {
            Ok(()) => self.input.has_ended(),
            Err(Ended::Left | Ended::Input(InputError::Cut)) => true,
            Err(Ended::Io(error) | Ended::Input(InputError::Io(error))) => {
                matches!(error.kind(), ConnectionReset | BrokenPipe | UnexpectedEof)
            }
            Err(_) => false,
        }
    }

    pub(super) async fn report_members(&mut self, caller: &Caller) {
        // A commit that reached the coordinators after the report would suggest that the member is alive.
        let is_finished = tokio::time::timeout(SLOW_ANSWER, self.pending.finish_calls()).await.is_ok();
        let may_be_evidence = self.library.lock().has_background_heartbeats && is_finished;

        let services = &self.services;
        let (image, properties) = (services.image(), &services.config.properties);
        let grace_of = |id: &str| GroupConfig::new(&image, properties, services.node_id(), id).disconnect_grace();
        let reports = caller.heartbeats.lock().closed(services.clock.mono(), may_be_evidence, grace_of);
        reports.into_iter().for_each(|report| services.groups.report_closed(report));
    }
}
