//! Authorization of HTTP requests.

use std::net::IpAddr;

use thalweg_model::acl::CLUSTER_NAME;

use super::table::{Action, Row, TABLE};
use crate::api::services::Services;
use crate::machine::api::authorizer::{Groups, Query};

/// An HTTP row of the permission table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HttpRoute(&'static Row);

impl HttpRoute {
    /// `None` for a path that the table does not list.
    pub(crate) fn of(path: &str) -> Option<HttpRoute> {
        let covers = |route: &str| route.strip_suffix('*').map_or(route == path, |prefix| path.starts_with(prefix));
        TABLE.iter().find(|row| matches!(row.action, Action::Http(route) if covers(route))).map(HttpRoute)
    }

    pub(crate) fn is_public(self) -> bool {
        self.0.needs.is_empty()
    }

    /// # Errors
    /// The missing permission, in words for the client.
    pub(crate) fn authorize(
        self,
        services: &Services,
        principal: &str,
        groups: &Groups,
        host: IpAddr,
    ) -> Result<(), String> {
        let image = services.next_image();
        for &(resource_type, operation) in self.0.needs {
            let query = Query { principal, groups, host, operation, resource_type, name: CLUSTER_NAME };
            if !services.authorizer.decide(&image, query).is_allowed() {
                services.metrics.authorization_denials.inc();
                return Err(format!("{principal} needs {operation} on {resource_type}"));
            }
        }
        Ok(())
    }
}
