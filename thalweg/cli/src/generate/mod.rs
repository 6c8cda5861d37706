//! `thalweg generate`: files for other programs, from the names of metrics that this version has.

mod catalog;
mod clusters;
mod grafana_dashboard;
mod prometheus_alerts;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

use self::grafana_dashboard::dashboard;
use self::prometheus_alerts::alerts;
use crate::shared::output::print_line;

#[derive(Debug, Subcommand)]
pub(crate) enum GenerateCommand {
    /// A Grafana dashboard (JSON) for a Prometheus data source with the uid `prometheus`
    GrafanaDashboard,
    /// Prometheus alert rules (YAML)
    PrometheusAlerts,
}

pub(crate) fn run(command: &GenerateCommand) -> Result<(), Failure> {
    print_line(
        match command {
            GenerateCommand::GrafanaDashboard => dashboard(),
            GenerateCommand::PrometheusAlerts => alerts()?,
        }
        .trim_end(),
    )
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_files_of_deploy_are_what_this_version_generates() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/monitoring");
        for (name, text, verb) in [
            ("dashboard.json", dashboard(), "grafana-dashboard"),
            ("alerts.yaml", alerts().unwrap(), "prometheus-alerts"),
        ] {
            let path = folder.join(name);
            let stored = std::fs::read_to_string(&path).unwrap_or_default();
            assert!(stored == text, "write it anew: thalweg generate {verb} >deploy/monitoring/{name}");
        }
    }
}
