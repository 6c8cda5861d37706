//! The routes `rebalance/*`.

use serde_json::{Value, json};
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::plan::{Goal, PlanFile, preview};
use thalweg_admin::rebalance::progress::status_view;
use thalweg_admin::{Notes, rebalance};

use crate::call::{Call, Reply};
use crate::error::{ApiError, Result};

pub(super) async fn plan(call: &mut Call) -> Result<Reply> {
    let (names, drain) = (call.parameters.text("goals")?, call.parameters.parsed::<i32>("drain")?);
    call.parameters.finish()?;
    let (mut line, default) = match drain {
        Some(_) if names.is_some() => return Err(ApiError::invalid("give either goals or drain")),
        Some(broker) => (call.command("broker/drain", Some(&broker.to_string())), Vec::new()),
        None => (call.command("rebalance/plan", None), Goal::ALL.to_vec()),
    };
    line.option("--goals", &names);
    let goals = names.as_ref().map_or(Ok(default), |names| names.split(',').map(goal).collect())?;
    let mut notes = Notes::new();
    Ok(line.reply(json!(preview(&call.admin(), &goals, drain, &mut notes).await?), notes))
}

pub(super) async fn apply(call: &mut Call) -> Result<Reply> {
    let mut plan: PlanFile = serde_json::from_value(call.parameters.value("plan"))
        .map_err(|error| ApiError::invalid(format!("plan: {error}")))?;
    let mut notes = Notes::new();
    if call.parameters.finish_with_dry_run()? {
        let report = call.admin().placement().await?;
        plan.check(&report.cluster_id)?;
        if report.plan.is_some() && !plan.steps.is_empty() {
            return Err(Failure::failed("another plan is under way; wait for it, or cancel it").into());
        }
    } else {
        plan.start(&call.admin(), &mut notes).await?;
    }
    let mut line = call.command("rebalance/apply", None);
    line.switch("--no-wait", true);
    Ok(line.reply(json!(null), notes))
}

pub(super) async fn status(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let admin = call.admin();
    let report = admin.placement().await.map_err(Failure::from)?;
    Ok(call.command("rebalance/status", None).reply(json!(status_view(&admin, &report).await), Notes::new()))
}

pub(super) async fn cancel(call: &mut Call) -> Result<Reply> {
    let (id, mut notes, mut data) = (call.parameters.parsed::<u64>("plan")?, Notes::new(), Value::Null);
    if call.parameters.finish_with_dry_run()? {
        let report = call.admin().placement().await?;
        let Some(plan) = report.plan.as_ref().filter(|plan| id.is_none_or(|id| id == plan.id)) else {
            return Err(Failure::failed("the plan is not under way").into());
        };
        (data, notes) = (json!({ "plan": plan.id }), rebalance::restart_warnings(&report));
    } else {
        rebalance::cancel(&call.admin(), id, &mut notes).await?;
    }
    Ok(call.command("rebalance/cancel", None).reply(data, notes))
}

fn goal(name: &str) -> Result<Goal> {
    let found = Goal::ALL.into_iter().find(|goal| goal.name().eq_ignore_ascii_case(name));
    found.ok_or_else(|| ApiError::invalid(format!("unknown goal '{name}'")))
}
