//! Blocks of producer ids for brokers (REPLICATION P1).

use thalweg_proto::SKIPPED_PRODUCER_ID_COUNT;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{AllocateProducerIds, AllocateProducerIdsRequest, AllocateProducerIdsResponse};
use tonic::Status;

use super::{Services, refusal};
use crate::registry::outcome::Outcome;

impl Services {
    /// A cluster that has no range of its own yet leaves the low ids, which imported logs use (REPLICATION P4). It discards one large
    /// block for that, which coordinators of every level can apply.
    pub(super) async fn producer_id_block(
        &self,
        request: AllocateProducerIdsRequest,
    ) -> Result<AllocateProducerIdsResponse, Status> {
        let block = self.allocate(request, self.settings.producer_id_block).await?;
        if !(0..i64::from(SKIPPED_PRODUCER_ID_COUNT)).contains(&block.first) {
            return Ok(block);
        }
        self.allocate(request, rand::random_range(SKIPPED_PRODUCER_ID_COUNT..=i32::MAX)).await?;
        self.allocate(request, self.settings.producer_id_block).await
    }

    async fn allocate(
        &self,
        AllocateProducerIdsRequest { broker_id, broker_epoch }: AllocateProducerIdsRequest,
        count: i32,
    ) -> Result<AllocateProducerIdsResponse, Status> {
        let command = AllocateProducerIds { broker_id, broker_epoch, count };
        Ok(match self.propose(Kind::AllocateProducerIds(command)).await?.outcome {
            Outcome::ProducerIds(answer) => answer,
            other => AllocateProducerIdsResponse { error: Some(refusal(other)), first: -1, count: 0 },
        })
    }
}
