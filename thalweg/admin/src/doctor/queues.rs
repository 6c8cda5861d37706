//! Share groups that have stopped or lose records.

use thalweg_client::admin::Admin;

use super::findings::Finding;
use crate::commands::Commands;
use crate::group::problems::queue_problems;

pub(super) async fn examine(admin: &Admin, commands: &Commands) -> Vec<Finding> {
    let problems = queue_problems(admin, None, commands).await;
    if problems.is_empty() {
        return vec![Finding::good(ABOUT, "no share group reports a problem".to_owned())];
    }
    let findings = problems.into_iter().map(|one| match one.is_stopped {
        true => Finding::bad(ABOUT, one.problem, one.remedy),
        false => Finding::warning(ABOUT, one.problem, one.remedy),
    });
    findings.collect()
}

const ABOUT: &str = "queues";
