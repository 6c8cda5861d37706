//! `thalweg pod scale-down`: chooses the nodes, and leaves their removal to `thalweg node remove`.
//!
//! It needs no cluster unless a node leaves, so that an upgrade can still repair a release that is down.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::str::FromStr;

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct ScaleDown {
    /// The host of broker {id}
    #[arg(long, value_name = "PATTERN")]
    hosts: String,
    /// The present size [default: the combined nodes whose hosts exist]
    #[arg(long, env = "THALWEG_SCALE_FROM", value_name = "REPLICAS+BROKERS")]
    from: Option<Size>,
    /// The new size
    #[arg(long, value_name = "REPLICAS+BROKERS")]
    to: Size,
    /// How long the removal may take
    #[arg(long, value_name = "DURATION")]
    limit: String,
    /// Fail with this message if the release runs, unless its chart has recorded whether it has a NetworkPolicy
    #[arg(long, env = "THALWEG_POLICY_REFUSAL", value_name = "MESSAGE")]
    policy_refusal: Option<String>,
    /// That record
    #[arg(long, env = "THALWEG_HAS_POLICY", value_name = "BOOL")]
    has_policy: Option<bool>,
}

/// Nodes 1 to `replicas` have both roles, and the next `brokers` nodes are only brokers.
#[derive(Clone, Copy, Debug)]
struct Size {
    replicas: u16,
    brokers: u16,
}

impl ScaleDown {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let from = match self.from {
            Some(size) => size,
            None => self.unrecorded_size().await,
        };
        // Tools that render the chart without the cluster cannot tell an upgrade from an installation.
        if let Some(message) = self.policy_refusal.as_ref().filter(|_| from.count() > 0 && self.has_policy.is_none()) {
            return Err(Failure::failed(message.clone()));
        }
        let leaving: Vec<String> = leaving(from, self.to).map(|id| self.host(id)).collect();
        if leaving.is_empty() {
            note("no node leaves");
            return Ok(());
        }
        note(&format!("removing {}", leaving.join(", ")));
        let staying: Vec<String> =
            (1..=self.to.replicas).map(|id| format!("{}:{PORT}", self.host(id.into()))).collect();
        let remove = ["node", "remove", "--yes", "--timeout", &self.limit, "--brokers", &staying.join(",")];
        let error = match std::env::current_exe() {
            Ok(program) => Command::new(program).args(remove).args(leaving).exec(),
            Err(error) => error,
        };
        Err(Failure::failed(format!("cannot run `thalweg node remove`: {error}")))
    }

    /// A release that is being installed has no pods yet. One of an earlier chart has only combined nodes.
    async fn unrecorded_size(&self) -> Size {
        for id in (1..=EARLIER_REPLICAS_MAX).rev() {
            if tokio::net::lookup_host((self.host(id.into()), PORT)).await.is_ok() {
                // The number is odd, and a pending pod has no address.
                return Size { replicas: id | 1, brokers: 0 };
            }
        }
        Size { replicas: 0, brokers: 0 }
    }

    fn host(&self, id: u32) -> String {
        self.hosts.replace("{id}", &id.to_string())
    }
}

/// A node that only loses its vote leaves too: the removal stops it, so it must not hold replicas then.
fn leaving(from: Size, to: Size) -> impl Iterator<Item = u32> {
    let loses_vote = move |id: u32| id > u32::from(to.replicas) && id <= u32::from(from.replicas);
    (1..=from.count()).filter(move |id| *id > to.count() || loses_vote(*id))
}

impl Size {
    fn count(self) -> u32 {
        u32::from(self.replicas) + u32::from(self.brokers)
    }
}

impl FromStr for Size {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Size, &'static str> {
        let parse = |(replicas, brokers): (&str, &str)| {
            Some(Size { replicas: replicas.parse().ok().filter(|count| *count > 0)?, brokers: brokers.parse().ok()? })
        };
        text.split_once('+').and_then(parse).ok_or("give the combined and the broker-only nodes, such as 3+0")
    }
}

const PORT: u16 = 9092;
const EARLIER_REPLICAS_MAX: u16 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_that_lose_their_pod_or_their_vote_leave() {
        let cases: [(&str, &str, &[u32]); 7] = [
            ("3+0", "3+0", &[]),
            ("3+2", "5+0", &[]),
            ("3+4", "3+1", &[5, 6, 7]),
            ("3+4", "5+1", &[7]),
            ("5+0", "3+0", &[4, 5]),
            ("5+0", "3+2", &[4, 5]),
            ("5+3", "3+4", &[4, 5, 8]),
        ];
        for (from, to, expected) in cases {
            assert_eq!(Vec::from_iter(leaving(from.parse().unwrap(), to.parse().unwrap())), expected, "{from} to {to}");
        }
        for wrong in ["", "3", "0+3", "3+-1", "3+1+1"] {
            assert!(wrong.parse::<Size>().is_err(), "{wrong}");
        }
    }
}
