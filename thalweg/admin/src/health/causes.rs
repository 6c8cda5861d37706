//! Groups failed checks into problems: one for each cause, with its effects.

use std::collections::BTreeSet;

use thalweg_model::NodeId;

use super::{Check, Fault};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub cause: Fault,
    pub effects: Vec<String>,
    /// Clients are served, and would be after one more failure.
    pub is_tolerated: bool,
}

impl Problem {
    pub(super) fn new(cause: &Fault, is_tolerated: bool) -> Problem {
        Problem { cause: cause.clone(), effects: Vec::new(), is_tolerated }
    }

    pub fn in_one_line(&self) -> String {
        let cause = &self.cause.problem;
        if self.effects.is_empty() { cause.clone() } else { format!("{cause} (so {})", self.effects.join("; ")) }
    }
}

/// A check is an effect if other problems explain every broker that it follows from. Of two that explain each other, the
/// earlier one is the cause. The problems keep the order of their checks.
pub(super) fn group(checks: &[Check]) -> Vec<Problem> {
    let mut failed: Vec<(usize, &Check)> = checks.iter().enumerate().filter(|(_, check)| check.has_failed()).collect();
    failed.sort_by_key(|(_, check)| (!check.follows_from.is_empty(), check.explains.is_empty()));
    let mut groups: Vec<(usize, BTreeSet<NodeId>, Problem)> = Vec::new();
    for (position, check) in failed {
        let Some(fault) = &check.fault else { continue };
        let group_of = |id: &NodeId| groups.iter().position(|(_, explained, _)| explained.contains(id));
        let causes: Option<Vec<usize>> = check.follows_from.iter().map(group_of).collect();
        let causes = causes.unwrap_or_default();
        match causes.iter().min() {
            Some(first) => {
                let (_, explained, problem) = &mut groups[*first];
                // What follows from an effect follows from its cause.
                explained.extend(check.explains.difference(&check.follows_from));
                problem.effects.push(fault.problem.clone());
            }
            None => groups.push((position, check.explains.clone(), Problem::new(fault, check.is_tolerated))),
        }
        for cause in causes {
            groups[cause].2.is_tolerated &= check.is_tolerated;
        }
    }
    groups.sort_by_key(|(position, ..)| *position);
    groups.into_iter().map(|(.., problem)| problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(name: &'static str, explains: &[i32], follows_from: &[i32]) -> Check {
        let check = Check::new(name, String::new()).failing(name.to_owned(), String::new());
        check.explaining(explains.iter().copied().map(NodeId)).following_from(follows_from.iter().copied().map(NodeId))
    }

    fn lines(checks: &[Check]) -> Vec<String> {
        group(checks).iter().map(Problem::in_one_line).collect()
    }

    #[test]
    fn the_deepest_cause_heads_the_problem_wherever_it_is_listed() {
        let mut checks = vec![failed("voter", &[], &[3]), failed("fenced", &[3], &[3]), failed("isr", &[], &[3])];
        assert_eq!(lines(&checks), ["fenced (so voter; isr)"]);
        checks.push(failed("disk", &[3], &[]));
        assert_eq!(lines(&checks), ["disk (so fenced; voter; isr)"]);
    }

    #[test]
    fn a_fault_that_is_only_partly_explained_stays_a_problem() {
        let checks = [failed("fenced", &[3], &[3]), failed("isr", &[], &[2, 3]), failed("link", &[], &[])];
        assert_eq!(lines(&checks), ["fenced", "isr", "link"]);
    }

    #[test]
    fn a_cause_is_only_tolerated_with_all_its_effects() {
        for has_spare in [false, true] {
            let cause = |id| failed("down", &[id], &[id]).tolerated_if(true);
            let found = group(&[cause(1), cause(2), cause(3), failed("isr", &[], &[2, 3]).tolerated_if(has_spare)]);
            assert_eq!(found.iter().map(|one| one.is_tolerated).collect::<Vec<_>>(), [true, has_spare, has_spare]);
        }
    }
}
