//! What the brokers' heartbeats say of their files, until the raise to level 17 stores it.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, NodeId, file_defaults};
use thalweg_proto::v1::{BrokerFile, BrokerHeartbeatRequest, KafkaError, NodeFiles};

use crate::registry::state::State;
use crate::registry::{error, safe_defaults};

/// With the broker epoch of the report. An entry outlasts its broker's lease.
#[derive(Default)]
pub(super) struct HeardFiles(BTreeMap<NodeId, (i64, BrokerFile)>);

impl HeardFiles {
    pub(super) fn hear(&mut self, request: &BrokerHeartbeatRequest) {
        if let Some(file) = &request.file {
            let file = BrokerFile { defaults: file_defaults::checked(&file.defaults), min_isr: file.min_isr };
            self.0.insert(NodeId(request.broker_id), (request.broker_epoch, file));
        }
    }

    /// The files for the raise.
    ///
    /// # Errors
    /// They conflict, or one is unknown. `COORDINATOR_LOAD_IN_PROGRESS` means that its broker's next heartbeat is due.
    pub(super) fn all(&self, state: &State, has_coordinator_min_isr_1: bool) -> Result<NodeFiles, KafkaError> {
        let mut files = NodeFiles { has_coordinator_min_isr_1, ..NodeFiles::default() };
        for (id, broker) in state.brokers() {
            match self.0.get(&id).filter(|(epoch, _)| *epoch == broker.epoch) {
                Some((_, file)) => drop(files.brokers.insert(id.0, file.clone())),
                None if broker.fenced => {
                    let message = format!(
                        "broker {id} does not run, and level 17 takes defaults from its file; start it, or, if it is \
                         gone for good, forget it: thalweg broker remove {id}"
                    );
                    return Err(error(ErrorCode::InvalidUpdateVersion, message));
                }
                None => {
                    let message = format!("broker {id} has not reported the defaults in its file yet; try again");
                    return Err(error(ErrorCode::CoordinatorLoadInProgress, message));
                }
            }
        }
        match safe_defaults::conflict(state, &files) {
            Some(message) => Err(error(ErrorCode::InvalidUpdateVersion, message)),
            None => Ok(files),
        }
    }
}
