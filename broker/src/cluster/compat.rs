//! A released method that reads a property by its name. The product uses typed keys.

use thalweg_model::NodeId;

use super::context::ClusterContext;
use crate::machine::image::ConfigScope;

impl ClusterContext {
    /// A number that may change while brokers run, as it holds for broker `node`.
    pub fn running_number(&self, node: NodeId, name: &str) -> i64 {
        let image = self.image();
        let set = [ConfigScope::Broker(node), ConfigScope::BrokerDefault];
        let set = set.iter().find_map(|scope| image.overrides(scope).get(name)?.parse().ok());
        set.unwrap_or_else(|| self.config.properties.number(name))
    }
}
