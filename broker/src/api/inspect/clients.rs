//! Answers which clients this broker has seen.

use std::cell::RefCell;
use std::collections::HashMap;

use thalweg_inspect::clients::{ClientQuery, ClientsReport};
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};

use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::request::RequestContext;
use crate::api::services::Services;

/// Without Describe on the cluster, the caller sees only the use of the topics that it may alter.
pub(super) fn report(services: &Services, cx: &RequestContext, query: &ClientQuery) -> ClientsReport {
    let restricted = Access::of(services, cx)
        .filter(|access| !access.to(Action::Inspect("node")).allows(ResourceType::Cluster, CLUSTER_NAME))
        .map(|access| access.to(Action::Inspect("clients")));
    let is_restricted = restricted.is_some();
    let shows = restricted.map(|access| {
        let decided = RefCell::new(HashMap::new());
        move |topic: &str| {
            *decided.borrow_mut().entry(topic.to_owned()).or_insert_with(|| access.allows(ResourceType::Topic, topic))
        }
    });

    let shows = shows.as_ref().map(|shows| shows as &dyn Fn(&str) -> bool);
    let report = services.activity.collect(|record, now| record.report(now, query, shows));
    let broker_ids = services.next_image().brokers.keys().map(|id| id.0).collect();
    ClientsReport { broker_ids, is_restricted, ..report }
}
