//! Authorization and audit of the quota APIs.

use thalweg_model::acl::ResourceType::Cluster;
use thalweg_wire::messages::alter_client_quotas::{QuotaAlteration, QuotaAlterationResult};
use thalweg_wire::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};

use super::Access;
use super::audit::{Audited, joined};
use super::guard::{Admission, Guarded, whole};
use crate::machine::image::Image;

impl Guarded for DescribeClientQuotasRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| DescribeClientQuotasResponse {
            error_code,
            error_message: access.message(Cluster),
            entries: None,
            ..Default::default()
        })
    }
}

impl Audited for DescribeClientQuotasRequest {}

impl Guarded for AlterClientQuotasRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let results = self.entries.drain(..).map(|entry| QuotaAlterationResult {
                error_code,
                error_message: access.message(Cluster),
                entity: entry.entity,
            });
            AlterClientQuotasResponse { entries: results.collect(), ..Default::default() }
        })
    }
}

impl Audited for AlterClientQuotasRequest {
    fn changes(&self, _: &Image) -> Vec<String> {
        self.entries.iter().filter(|_| !self.validate_only).map(change).collect()
    }

    fn error_codes(response: &Self::Response) -> Vec<i16> {
        response.entries.iter().map(|entry| entry.error_code).collect()
    }
}

fn change(entry: &QuotaAlteration) -> String {
    let entity = entry.entity.iter().map(|part| match &part.entity_name {
        Some(name) => format!("{} {name}", part.entity_type),
        None => format!("the default {}", part.entity_type),
    });
    let limits = entry.ops.iter().map(|op| match op.remove {
        true => format!("remove {}", op.key),
        false => format!("{}={}", op.key, op.value),
    });
    format!("{}: {}", joined(entity, " and "), joined(limits, ", "))
}
