//! Health checks of damaged replicas.

use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_inspect::replicas::ReplicaProblem;
use thalweg_model::{ErrorCode, NodeId};

use super::Check;
use crate::commands::Commands;

/// One failing check for each damaged replica of a broker. Kafka and earlier releases report none.
pub(super) async fn checks(admin: &Admin, id: NodeId, commands: &Commands) -> Result<Vec<Check>, ClientError> {
    let mut problems = match admin.replica_problems(id).await {
        Err(ClientError::UnsupportedApi { .. } | ClientError::Broker { code: ErrorCode::InvalidRequest, .. }) => {
            Vec::new()
        }
        other => other?,
    };
    // Those that need an operator come first.
    problems.sort_by_key(|problem| problem.has_leader && !problem.is_ahead);
    let mut checks: Vec<Check> = problems.iter().take(SHOWN_MAX).map(|problem| check(id, problem, commands)).collect();
    if problems.len() > SHOWN_MAX {
        let problem = format!("broker {id} has {} more damaged replica(s)", problems.len() - SHOWN_MAX);
        let remedy = format!("{} names them", commands.line("partition list --unhealthy"));
        checks.push(Check::new(NAME, problem.clone()).failing(problem, remedy));
    }
    Ok(checks)
}

fn check(id: NodeId, problem: &ReplicaProblem, commands: &Commands) -> Check {
    let ReplicaProblem { topic, partition, reason, .. } = problem;
    let (state, remedy) = if problem.is_ahead {
        let rebuild = commands.line(&format!("partition rebuild {topic}:{partition} --broker {id}"));
        ("refuses to follow its leader", format!("{rebuild} keeps its files as stray data and copies the leader's log"))
    } else if problem.has_leader {
        ("is damaged", format!("it is repaired automatically; watch {}", commands.line("partition list --unhealthy")))
    } else {
        let elect = commands.line(&format!("partition elect --unclean {topic}:{partition}"));
        (
            "is damaged",
            format!("start a broker that has a good copy; if there is none, {elect} shows what is lost and asks"),
        )
    };
    let subject = format!("{topic}-{partition} on broker {id}");
    Check::new(NAME, subject.clone()).failing(format!("{subject} {state}: {reason}"), remedy)
}

const NAME: &str = "no replica is damaged";
const SHOWN_MAX: usize = 10;
