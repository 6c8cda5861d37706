//! `thalweg cluster token create`.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument::is_dash;
use thalweg_common::text::shell_word;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::nodes_client::NodesClient;
use thalweg_proto::v1::{CreateTokenRequest, DescribeCoordinatorsRequest};
use thalweg_world::whole_file::{self, Access};

use super::lasting;
use crate::shared::connection::coordinators::{Connect, Coordinators, check_error, with_timeout};
use crate::shared::output::{Output, note, print_line, print_value};

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// How long the token is valid, such as 30m, 12h or 7d; at most 30d
    #[arg(long, default_value = "1h", value_name = "DURATION", value_parser = duration_ms)]
    expires: i64,
    /// Write the token to a private file, for the --token-file of a joining node
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

impl Create {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let file = self.out.as_ref().filter(|path| !is_dash(path));
        if let Some(path) = file.filter(|path| is_special(path)) {
            return Err(Failure::usage(format!(
                "{} is not a regular file; name the file to write, or - for standard output",
                path.display()
            )));
        }

        let create = |channel| {
            let request = CreateTokenRequest { ttl_ms: self.expires };
            async move { NodesClient::new(channel).create_token(with_timeout(request)).await }
        };
        let coordinators = self.connect.find().await?;
        let answer = coordinators.call(create).await?;
        check_error(answer.error)?;
        if let Some(path) = file {
            whole_file::replace(path, format!("{}\n", answer.token).as_bytes(), Access::Owner)
                .map_err(|cause| Failure::failed(format!("{}: {cause}", path.display())))?;
        }
        if self.output.format.is_data() {
            let value = json!({"token": answer.token, "id": answer.id, "expires_at_ms": answer.expires_at_ms});
            return print_value(self.output.format, &value);
        }
        let lasting = lasting(self.expires);
        let (name, advice) = match file {
            Some(path) => {
                let name = path.display().to_string();
                let advice = format!("the token in {name} is valid for {lasting}; to add a node, copy it there and");
                (name, advice)
            }
            None => {
                // Alone on standard output, for scripts.
                print_line(&answer.token)?;
                let advice = format!("the token is valid for {lasting}; to add a node, save it there as ./token and");
                ("token".to_owned(), advice)
            }
        };
        // The token exists, so an election at this moment must not fail the command.
        let place = place(&coordinators).await.unwrap_or_else(|| "HOST".to_owned());
        note(&format!("{advice} run: {}", join_line(&place, &name, coordinators.tls().is_some())));
        Ok(())
    }
}

/// Only this machine can join a coordinator on loopback. Its usual ports are taken, so the line names free ones.
fn join_line(address: &str, token_file: &str, is_secured: bool) -> String {
    let is_local =
        address.starts_with("localhost:") || address.parse::<SocketAddr>().is_ok_and(|at| at.ip().is_loopback());
    let sockets: Vec<TcpListener> =
        (0..3).filter(|_| is_local).flat_map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    let free: Vec<SocketAddr> = sockets.iter().flat_map(TcpListener::local_addr).collect();
    let (dir, listen) = match free[..] {
        [kafka, grpc, http] => {
            (format!("thalweg-{}", kafka.port()), format!("{kafka} --coordinator-listen {grpc} --http {http}"))
        }
        _ => {
            let any = if address.starts_with('[') { "'[::]'" } else { "0.0.0.0" };
            ("thalweg-data".to_owned(), format!("{any}:9092 --coordinator-listen {any}:9093"))
        }
    };
    // One open broker would open the whole cluster.
    let listen = match is_secured {
        true => format!(
            "SASL_SSL://{listen} --set authorizer.enable=true --set super.users=User:admin \
             --set http.metrics.principals=User:CN=metrics"
        ),
        false => listen,
    };
    // Not --token: every user of a machine can read its command lines.
    let (address, token_file) = (shell_word(address), shell_word(token_file));
    format!("thalweg start --data-dir {dir} --listen {listen} --join {address} --token-file {token_file}")
}

/// Whether a new file at `path` would replace a device, a pipe or a link such as `/dev/stdout`.
fn is_special(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir())
        || path.read_link().is_ok_and(|target| target.starts_with("/proc"))
}

/// Where other machines reach the coordinator that leads.
async fn place(coordinators: &Coordinators) -> Option<String> {
    let describe = |channel| async move {
        AdminClient::new(channel).describe_coordinators(with_timeout(DescribeCoordinatorsRequest {})).await
    };
    let known = coordinators.call(describe).await.ok()?;
    known.nodes.into_iter().find(|node| node.leader).map(|node| node.address)
}

/// `30m`, `12h`, `7d`, `90s`.
fn duration_ms(text: &str) -> Result<i64, String> {
    let ms = thalweg_common::values::duration_ms(text).filter(|ms| *ms > 0);
    ms.ok_or_else(|| "expected a duration above 0, such as 30m, 12h or 7d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joining_node_listens_in_the_family_of_the_cluster() {
        for (address, any) in [("[fd00::1]:9093", "'[::]'"), ("10.0.0.1:9093", "0.0.0.0")] {
            let line = join_line(address, "t", false);
            assert!(line.contains(&format!("--listen {any}:9092 --coordinator-listen {any}:9093")), "{line}");
        }
    }

    #[test]
    fn only_the_secured_join_line_names_the_metrics_principal() {
        for is_secured in [false, true] {
            let line = join_line("a:9093", "t", is_secured);
            assert_eq!(line.contains(" --set http.metrics.principals=User:CN=metrics "), is_secured, "{line}");
        }
    }

    #[test]
    fn a_span_is_a_number_and_a_unit() {
        assert_eq!(duration_ms("90s"), Ok(90_000));
        assert_eq!(duration_ms("7d"), Ok(7 * 86_400_000));
        for wrong in ["", "h", "1", "-1h", "0h", "1y", "9223372036854775807d", "é"] {
            assert!(duration_ms(wrong).unwrap_err().contains("30m"), "{wrong}");
        }
        assert_eq!(
            (lasting(3_600_000), lasting(90_000), lasting(7 * 86_400_000)),
            ("60 minutes".into(), "90 s".into(), "7 days".into())
        );
    }
}
