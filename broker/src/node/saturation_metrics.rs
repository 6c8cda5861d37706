//! The metrics of saturated resources.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use thalweg_inspect::obstacles::{Resource, Saturated};

pub(super) fn register(registry: &mut Registry, report: &[Saturated]) {
    let [saturated, shares] = [(); 2].map(|()| Family::<Vec<(&str, String)>, Gauge>::default());
    for resource in [Resource::Disk, Resource::Cpu, Resource::Logins, Resource::Replication] {
        let label = ("resource", resource.name().to_owned());
        let found = || report.iter().filter(|one| one.resource == resource);
        saturated.get_or_create(&vec![label.clone()]).set(i64::from(found().next().is_some()));
        for share in found().flat_map(|one| &one.clients) {
            let gauge = shares.get_or_create(&vec![label.clone(), ("client", share.client.clone())]);
            gauge.set(gauge.get().max(i64::from(share.percent)));
        }
    }
    registry.register("saturated", "1 while work keeps waiting for this resource", saturated);
    registry.register("saturated_client_percent", "the heaviest clients' shares of a saturated resource", shares);
}
