//! Open ports, and certificates near their expiry.

use thalweg_client::admin::Admin;
use thalweg_common::time;
use thalweg_inspect::exposure::CertificateReport;
use thalweg_model::NodeId;

use super::findings::Finding;

/// Empty for a version without this report.
pub(super) async fn examine(admin: &Admin, node: NodeId, about: &str) -> Vec<Finding> {
    let report = match admin.exposure(node).await {
        Ok(Some(report)) => report,
        Ok(None) => return Vec::new(),
        Err(error) => {
            return vec![Finding::warning(about, format!("ports and certificates are unknown: {error}"), "try again")];
        }
    };
    let ports = report
        .open_ports
        .iter()
        .map(|port| Finding::warning(about, format!("{}: {}", port.address, port.problem), &port.remedy));
    let closed =
        report.open_ports.is_empty().then(|| Finding::good(about, "every port is secured or on loopback".to_owned()));
    ports
        .chain(closed)
        .chain(report.certificates.iter().map(|certificate| of_certificate(about, certificate)))
        .collect()
}

fn of_certificate(about: &str, certificate: &CertificateReport) -> Finding {
    let file = &certificate.file;
    let (notice_ms, remedy) = match certificate.renewed_lifetime_ms {
        Some(lifetime_ms) => (
            NOTICE_MS.min(lifetime_ms / 3),
            "the node has not renewed it, and its log has the cause; or renew the CA in ca.pem",
        ),
        None => (
            NOTICE_MS,
            "replace the file, without a restart; for the cluster's CA, see `thalweg security rotate-ca --help`",
        ),
    };
    match certificate.remaining_ms {
        None => Finding::bad(
            about,
            format!("{file} cannot be loaded; the node keeps using the previous certificates"),
            "the node's log has the cause; correct it before the node restarts",
        ),
        Some(..=0) => Finding::bad(about, format!("a certificate in use from {file} has expired"), remedy),
        Some(ms) => {
            let what = format!("a certificate in use from {file} expires in {}", time::span(ms));
            if ms < notice_ms { Finding::warning(about, what, remedy) } else { Finding::good(about, what) }
        }
    }
}

const DAY_MS: i64 = 86_400_000;
const NOTICE_MS: i64 = 30 * DAY_MS;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::findings::Level::{Bad, Good, Warning};

    #[test]
    fn a_short_lived_certificate_warns_only_when_its_renewal_is_late() {
        let level = |days: Option<i64>, lifetime: Option<i64>| {
            let [remaining_ms, renewed_lifetime_ms] = [days, lifetime].map(|days| days.map(|days| days * DAY_MS));
            of_certificate("", &CertificateReport { file: String::new(), remaining_ms, renewed_lifetime_ms }).level
        };
        assert_eq!([Some(31), Some(29), Some(-1), None].map(|days| level(days, None)), [Good, Warning, Bad, Bad]);
        assert_eq!([6, 2].map(|days| level(Some(days), Some(9))), [Good, Warning]);
    }
}
