//! Finds the coordinators and sends gRPC requests to their leader.

use std::collections::{BTreeSet, VecDeque};
use std::error::Error;
use std::future::Future;
use std::iter::successors;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_admin::failure::{Failure, is_denial};
use thalweg_client::ClientError;
use thalweg_common::redact::messages::password_in_address;
use thalweg_common::text::shell_word;
use thalweg_node::identity;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::{DescribeCoordinatorsRequest, KafkaError};
use thalweg_world::race::{HANDSHAKE_HEAD_START, first_success};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::Connection;
use crate::shared::suggest;

/// Options of every verb that talks to the coordinators.
#[derive(Debug, Args)]
pub(crate) struct Connect {
    /// Coordinator addresses, comma-separated host:port [default: discovered through a broker]
    #[arg(long, env = "THALWEG_COORDINATORS", value_delimiter = ',', value_name = "ADDRESSES")]
    pub coordinators: Vec<String>,
    /// For a cluster with node identity: a directory with ca.pem, and with ca.key or admin.pem and admin.key [default:
    /// --tls-ca and --tls-cert, if that is an admin's certificate]
    #[arg(long, env = "THALWEG_IDENTITY_DIR", value_name = "DIR")]
    identity_dir: Option<PathBuf>,
    #[command(flatten)]
    pub connection: Connection,
}

/// The addresses to try, in order, and their source.
#[derive(Debug)]
pub(crate) struct Coordinators {
    addresses: Vec<String>,
    source: Source,
    tls: Option<Arc<NodeTls>>,
    /// How long a call waits for an election.
    patience: Duration,
}

#[derive(Debug, PartialEq, Eq)]
enum Source {
    Named,
    /// The brokers, asked at these addresses.
    Brokers {
        addresses: String,
        cluster_id: Option<String>,
    },
    /// The default address, because no broker answered at its own default. Holds that error message.
    Default(String),
}

/// The address that answered first with its channel, or each address with its error.
type Probed = Result<(String, Channel), Vec<(String, Status)>>;

impl Connect {
    /// The coordinators of `--coordinators`, or else those that a broker reports, with the leader first.
    ///
    /// # Errors
    /// No broker answers, or it knows of no coordinators.
    pub(crate) async fn find(&self) -> Result<Coordinators, Failure> {
        if password_in_address(&self.coordinators.join(",")).is_some() {
            return Err(Failure::usage("--coordinators takes HOST:PORT, without a user or a password"));
        }
        suggest::install(self.connection.commands().with_grpc_flags(self.flags()));
        let tls = self.admin_tls()?;
        // Named coordinators need no usable profile.
        let patience = self.connection.request_timeout().unwrap_or(super::TIMEOUT);
        if !self.coordinators.is_empty() {
            return Ok(Coordinators { addresses: self.coordinators.clone(), source: Source::Named, tls, patience });
        }
        let client = match self.connection.open().await {
            Ok(client) => client,
            // A node that is no broker serves here.
            Err(failure) if self.connection.is_default() => {
                let source = Source::Default(failure.message().to_owned());
                let address = super::lone_coordinator().unwrap_or_else(|| DEFAULT.to_owned());
                return Ok(Coordinators { addresses: vec![address], source, tls, patience });
            }
            Err(failure) => return Err(failure),
        };
        let metadata = client.metadata();
        let brokers: Vec<String> =
            metadata.brokers.values().map(|broker| format!("{}:{}", broker.host, broker.port)).collect();
        let brokers = brokers.join(",");
        let cause = match client.admin().quorum().await {
            Ok(members) if members.is_empty() => "it reports no addresses".to_owned(),
            Ok(members) => {
                let addresses = members.into_iter().map(|member| member.address).collect();
                let source = Source::Brokers { addresses: brokers, cluster_id: metadata.cluster_id.clone() };
                return Ok(Coordinators { addresses, source, tls, patience });
            }
            Err(ClientError::UnsupportedApi { .. }) => "its version is too old".to_owned(),
            Err(error) if error.code().is_some_and(is_denial) => {
                return Err(Failure::from(error).at("cannot discover the coordinators without --coordinators"));
            }
            Err(error) => error.to_string(),
        };
        Err(Failure::no_cluster(format!(
            "a broker of {brokers} answers, but does not name the coordinators: {cause}; wait for an election, or name them with \
             --coordinators HOST:PORT"
        )))
    }

    fn flags(&self) -> String {
        let dir = self.identity_dir.as_ref().map(|dir| dir.display().to_string()).unwrap_or_default();
        let values = [("coordinators", self.coordinators.join(",")), ("identity-dir", dir)].into_iter();
        let given = values.filter(|(_, value)| !value.is_empty());
        given.map(|(name, value)| format!(" --{name} {}", shell_word(&value))).collect()
    }

    pub(crate) fn admin_tls(&self) -> Result<Option<Arc<NodeTls>>, Failure> {
        let tls = match &self.identity_dir {
            Some(dir) => identity::admin_tls(dir).map(Some),
            None => self.connection.certificate()?.map_or(Ok(None), |(ca, files)| identity::tls_if_admin(&ca, &files)),
        };
        tls.map_err(|cause| Failure::usage(format!("{cause:#}")))
    }
}

impl Coordinators {
    pub(crate) fn tls(&self) -> Option<&Arc<NodeTls>> {
        self.tls.as_ref()
    }

    pub(crate) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// The coordinator at `address`, with the same identity. Its calls wait for no election.
    pub(crate) fn only(&self, address: &str) -> Coordinators {
        Coordinators {
            addresses: vec![address.to_owned()],
            source: Source::Named,
            tls: self.tls.clone(),
            patience: Duration::ZERO,
        }
    }

    /// Asks `address` first.
    #[must_use]
    pub(crate) fn preferring(mut self, address: Option<&str>) -> Coordinators {
        if let Some(address) = address {
            self.addresses.retain(|known| known != address);
            self.addresses.insert(0, address.to_owned());
        }
        self
    }

    /// Asks the coordinators in turn, following their redirects, until one has an answer. During an election, or while a
    /// connected one is silent, it asks them again until the timeout, unless one of them may have applied the call.
    ///
    /// # Errors
    /// No leader answers; the message has each coordinator's error. The leader's version does not know the call.
    pub(crate) async fn call<T, Fut>(&self, call: impl Fn(Channel) -> Fut) -> Result<T, Failure>
    where
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut left: VecDeque<String> = self.addresses.iter().cloned().collect();
        let (mut asked, mut answers, mut older) = (Vec::new(), Vec::new(), None);
        let (began, mut may_recover, mut may_be_applied) = (Instant::now(), false, false);
        loop {
            left.retain(|address| !asked.contains(address));
            if left.is_empty() {
                if !may_recover
                    || may_be_applied
                    || older.is_some()
                    || began.elapsed() + ELECTION_PAUSE >= self.patience
                {
                    break;
                }
                tokio::time::sleep(ELECTION_PAUSE).await;
                left.extend(self.addresses.iter().cloned());
                (asked, answers, may_recover) = (Vec::new(), Vec::new(), false);
                continue;
            }

            let (address, channel) = match self.first_to_answer(&left).await? {
                Ok(answering) => answering,
                Err(failures) => {
                    for (address, status) in failures {
                        may_recover |= status.code() == Code::DeadlineExceeded;
                        answers.push(format!("{address}: {}", root_cause(&status)));
                        asked.push(address);
                    }
                    continue;
                }
            };
            asked.push(address.clone());

            let status = match call(channel).await {
                Ok(answer) => return Ok(answer.into_inner()),
                // It may be a follower, which cannot redirect a call that it does not know.
                Err(status) if status.code() == Code::Unimplemented => {
                    older = Some(address);
                    continue;
                }
                Err(status) if matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied) => {
                    // Only a node without an identity gives this code in plain text.
                    let advice = match self.tls.is_none() && status.code() == Code::PermissionDenied {
                        true => "",
                        false => ". Use a profile with an admin's certificate, or --identity-dir DIR",
                    };
                    let reason = status.message();
                    return Err(Failure::failed(format!(
                        "the coordinator at {address} denies the request: {reason}{advice}"
                    )));
                }
                Err(status) => status,
            };

            let leader = status.metadata().get("thalweg-leader").and_then(|leader| leader.to_str().ok());
            may_recover |= leader.is_some() || status.code() == Code::DeadlineExceeded;
            may_be_applied |= leader.is_none();
            if let Some((_, leader)) = leader.and_then(|leader| leader.split_once('@')) {
                left.push_front(leader.to_owned());
            }
            answers.push(format!("{address}: {}", root_cause(&status)));
        }

        if let Some(older) = older {
            let message = format!(
                "the coordinator at {older} runs an earlier version without this request; upgrade it, or change the \
                 leader with `thalweg coordinator transfer`"
            );
            return Err(Failure::failed(message));
        }
        Err(Failure::no_cluster(self.nobody(&answers.join("; "))))
    }

    /// Races probes, so that the call itself goes to one coordinator at a time.
    async fn first_to_answer(&self, addresses: &VecDeque<String>) -> Result<Probed, Failure> {
        let (mut probes, mut seen) = (Vec::new(), BTreeSet::new());
        for address in addresses {
            if !seen.insert(address) {
                continue;
            }
            let endpoint = Endpoint::from_shared(format!("http://{address}"))
                .map_err(|_| Failure::usage(format!("'{address}' is not host:port")))?;
            probes.push(async move {
                let channel = thalweg_node_tls::channel(endpoint.connect_timeout(CONNECT_TIMEOUT), self.tls());
                match probe(channel.clone(), self.cluster_id()).await {
                    Ok(()) => Ok((address.clone(), channel)),
                    Err(status) => Err((address.clone(), status)),
                }
            });
        }
        Ok(first_success(probes, HANDSHAKE_HEAD_START).await)
    }

    fn cluster_id(&self) -> Option<&str> {
        match &self.source {
            Source::Brokers { cluster_id, .. } => cluster_id.as_deref(),
            Source::Named | Source::Default(_) => None,
        }
    }

    fn nobody(&self, answers: &str) -> String {
        let is_loopback = |address: &str| address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        match &self.source {
            Source::Brokers { addresses: broker, .. } if matches!(&self.addresses[..], [only] if is_loopback(only)) => {
                format!(
                    "no coordinator leader responds ({answers}); the coordinator of {broker} listens only on the loopback address \
                     of its own machine, as a lone node with logins and without node identity always does: run the command on that \
                     machine or in that container, as the node's user or root"
                )
            }
            Source::Named => format!(
                "no coordinator leader responds ({answers}); name others with --coordinators, omit it to discover \
                 them through a broker (-b), or wait for an election"
            ),
            Source::Brokers { addresses: brokers, .. } => format!(
                "no coordinator leader responds ({answers}); these are the addresses that the brokers at {brokers} name: \
                 check that they can be reached from this machine, name others with --coordinators, or wait for an election"
            ),
            Source::Default(brokers) => format!(
                "{brokers}; no coordinator leader responds either ({answers}): name a broker with -b, or coordinators with \
                 --coordinators"
            ),
        }
    }
}

/// Checks that a coordinator answers, if only with a refusal. The kernel accepts connections for a frozen process, and a change
/// that was sent there has an unknown outcome.
///
/// A loopback address that a remote broker names can lead to another cluster on this machine, which `cluster_id` rules out.
async fn probe(channel: Channel, cluster_id: Option<&str>) -> Result<(), Status> {
    let mut client = AdminClient::new(channel);
    match tokio::time::timeout(PROBE_TIMEOUT, client.describe_coordinators(DescribeCoordinatorsRequest {})).await {
        Err(_) => Err(Status::deadline_exceeded(format!("no answer in {} s", PROBE_TIMEOUT.as_secs()))),
        // Only an error of the transport has a source.
        Ok(Err(status)) if status.source().is_some() => Err(status),
        Ok(Ok(answer)) if cluster_id.is_some_and(|id| ![id, ""].contains(&answer.get_ref().cluster_id.as_str())) => {
            Err(Status::failed_precondition("it belongs to another cluster"))
        }
        Ok(_) => Ok(()),
    }
}

/// The innermost error, such as the operating system's.
fn root_cause(status: &Status) -> String {
    let causes = successors(status.source(), |cause: &&(dyn Error + 'static)| (*cause).source());
    causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}

/// # Errors
/// The response carries an error.
pub(crate) fn check_error(error: Option<KafkaError>) -> Result<(), Failure> {
    match error {
        Some(error) if error.code != 0 => Err(Failure::failed(error.message)),
        Some(_) | None => Ok(()),
    }
}

pub(crate) fn with_timeout<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(CALL_TIMEOUT);
    request
}

const DEFAULT: &str = "127.0.0.1:9093";
const ELECTION_PAUSE: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Includes the time to connect.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that is to be added may have much to catch up with.
const CALL_TIMEOUT: Duration = Duration::from_secs(45);
