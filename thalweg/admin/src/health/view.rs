//! The result of the health checks, as programs read it.

use serde::Serialize;

use super::{Check, Examination, Problem};

#[derive(Serialize)]
pub struct HealthView {
    pub healthy: bool,
    pub checks: Vec<CheckView>,
    pub problems: Vec<ProblemView>,
    pub warnings: Vec<ProblemView>,
}

impl Examination {
    pub fn view(&self) -> HealthView {
        HealthView {
            healthy: self.problems().is_empty(),
            checks: self.checks.iter().map(CheckView::of).collect(),
            problems: self.failures().into_iter().map(ProblemView::of).collect(),
            warnings: self.tolerated().into_iter().map(ProblemView::of).collect(),
        }
    }
}

#[derive(Serialize)]
pub struct CheckView {
    pub check: &'static str,
    pub good: bool,
    pub status: &'static str,
    pub detail: String,
    pub problem: Option<String>,
    pub remedy: Option<String>,
}

impl CheckView {
    fn of(check: &Check) -> CheckView {
        let (problem, remedy) = check.fault.clone().map(|fault| (fault.problem, fault.remedy)).unzip();
        let status = match (&check.fault, check.is_unknown) {
            (None, _) => "ok",
            (Some(_), false) => "bad",
            (Some(_), true) => "unknown",
        };
        CheckView {
            check: check.name,
            good: check.fault.is_none(),
            status,
            detail: check.detail.clone(),
            problem,
            remedy,
        }
    }
}

#[derive(Serialize)]
pub struct ProblemView {
    pub problem: String,
    pub remedy: String,
    pub effects: Vec<String>,
}

impl ProblemView {
    fn of(problem: Problem) -> ProblemView {
        ProblemView { problem: problem.cause.problem, remedy: problem.cause.remedy, effects: problem.effects }
    }
}
