//! The routes under `/api/v1`. Most run the command of the same name.

use axum::http::{Method, StatusCode};
use futures_util::future::LocalBoxFuture;
use serde_json::Value;

use self::Part::{Always, DryRun, Json, Operand, Repeated, Switch};
use super::call::{Call, Reply};
use super::error::{ApiError, Result};
use super::{records, reports};
use crate::admin::rebalance::plan::{DEFAULT_GOALS, Goal, PlanFile, preview};
use crate::cli::embedded::Embedded;

pub struct Route {
    method: Method,
    path: &'static str,
    handler: Handler,
}

enum Handler {
    Command(&'static [Part]),
    Function(Function),
}

type Function = fn(&mut Call) -> LocalBoxFuture<'_, Result<Reply>>;

/// The only ways in which a request can affect a command line.
#[derive(PartialEq)]
enum Part {
    Operand(&'static str),
    /// A parameter that becomes the flag of the same name, once for each value.
    Repeated(&'static str),
    Switch(&'static str),
    Always(&'static str),
    /// The command has `--format json`.
    Json,
    /// The command has `--dry-run`. Without it, a dry run only parses the command.
    DryRun,
}

const fn command(method: Method, path: &'static str, parts: &'static [Part]) -> Route {
    Route { method, path, handler: Handler::Command(parts) }
}

const fn function(method: Method, path: &'static str, function: Function) -> Route {
    Route { method, path, handler: Handler::Function(function) }
}

pub fn find(method: &Method, path: &str) -> Result<&'static Route> {
    match ROUTES.iter().find(|route| route.path == path) {
        Some(route) if route.method == method => Ok(route),
        Some(route) => Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, format!("{path} takes {}", route.method))),
        None => Err(ApiError::new(StatusCode::NOT_FOUND, "no such route; docs/CONSOLE.md lists them")),
    }
}

impl Route {
    pub async fn run(&self, call: &mut Call) -> Result<Reply> {
        match self.dispatch(call).await {
            Ok(reply) => Ok(Reply { notes: reply.notes.iter().map(|note| call.complete(note)).collect(), ..reply }),
            Err(error) => Err(ApiError::new(error.status, call.complete(&error.message))),
        }
    }

    async fn dispatch(&self, call: &mut Call) -> Result<Reply> {
        let parts = match self.handler {
            Handler::Function(function) => return function(call).await,
            Handler::Command(parts) => parts,
        };
        let operand = if let [Operand(name), ..] = parts { Some(call.parameters.required(name)?) } else { None };
        let mut shown = call.command(self.path, operand);
        for part in parts {
            match part {
                Repeated(name) => shown.option(&format!("--{name}"), call.parameters.list(name)?),
                Switch(name) => shown.switch(&format!("--{name}"), call.parameters.switch(name)?),
                Always(flag) => shown.switch(flag, true),
                Operand(_) | Json | DryRun => {}
            }
        }
        let is_dry_run = self.method == Method::POST && call.parameters.switch("dry_run")?;
        call.parameters.finish()?;
        let mut line = shown.clone();
        line.switch("--format=json", parts.contains(&Json));
        line.switch("--dry-run", is_dry_run && parts.contains(&DryRun));
        let command = Embedded::new(&line.words())?;
        if is_dry_run && !parts.contains(&DryRun) {
            return Ok(shown.reply(Value::Null, Vec::new()));
        }
        let (captured, result) = command.run(&call.link.client).await;
        match result {
            // `cluster health` prints its report and then fails if the cluster is not healthy.
            Err(failure) if captured.value.is_null() || self.method == Method::POST => Err(failure.into()),
            _ => Ok(shown.reply(captured.value, captured.notes)),
        }
    }
}

async fn plan(call: &mut Call) -> Result<Reply> {
    let (names, drain) = (call.parameters.text("goals")?, call.parameters.parsed::<i32>("drain")?);
    call.parameters.finish()?;
    let (mut line, default) = match drain {
        Some(_) if names.is_some() => return Err(ApiError::invalid("give either goals or drain")),
        Some(broker) => (call.command("broker/drain", Some(broker.to_string())), Vec::new()),
        None => (call.command("rebalance/plan", None), DEFAULT_GOALS.to_vec()),
    };
    line.option("--goals", &names);
    let goal = |name| Goal::from_str(name, true).map_err(|_| ApiError::invalid(format!("unknown goal {name:?}")));
    let goals = names.as_ref().map_or(Ok(default), |names| names.split(',').map(goal).collect())?;
    Ok(line.reply(preview(&call.link.client.admin(), &goals, drain).await?, Vec::new()))
}

async fn apply(call: &mut Call) -> Result<Reply> {
    let plan: PlanFile = serde_json::from_value(call.parameters.value("plan"))
        .map_err(|error| ApiError::invalid(format!("plan: {error}")))?;
    let is_dry_run = call.parameters.switch("dry_run")?;
    call.parameters.finish()?;
    if !is_dry_run {
        plan.start(&call.link.client.admin()).await?;
    }
    let mut line = call.command("rebalance/apply", None);
    line.switch("--no-wait", true);
    Ok(line.reply(Value::Null, Vec::new()))
}

static ROUTES: [Route; 30] = [
    command(Method::GET, "cluster/health", &[Json]),
    function(Method::GET, "cluster/brokers", |call| Box::pin(reports::brokers(call))),
    function(Method::GET, "cluster/coordinators", |call| Box::pin(reports::coordinators(call))),
    function(Method::GET, "cluster/throughput", |call| Box::pin(reports::throughput(call))),
    command(Method::GET, "topic/list", &[Switch("internal"), Json]),
    function(Method::GET, "topic/usage", |call| Box::pin(reports::topic_usage(call))),
    command(Method::GET, "topic/describe", &[Operand("topic"), Json]),
    command(Method::GET, "topic/why-kept", &[Operand("topic"), Json]),
    function(Method::POST, "topic/consume", |call| Box::pin(records::consume(call))),
    function(Method::POST, "topic/produce", |call| Box::pin(records::produce(call))),
    command(
        Method::POST,
        "topic/create",
        &[Operand("topic"), Repeated("partitions"), Repeated("replicas"), Repeated("config"), Json],
    ),
    command(Method::POST, "topic/alter", &[Operand("topic"), Repeated("set"), Repeated("unset")]),
    command(Method::POST, "topic/delete", &[Operand("topic")]),
    command(Method::GET, "group/list", &[Json]),
    function(Method::GET, "group/lags", |call| Box::pin(reports::group_lags(call))),
    function(Method::GET, "group/lag-history", |call| Box::pin(reports::lag_history(call))),
    function(Method::GET, "group/queue-problems", |call| Box::pin(reports::queue_problems(call))),
    command(Method::GET, "group/describe", &[Operand("group"), Json]),
    command(Method::GET, "group/explain", &[Operand("group"), Repeated("count"), Json]),
    command(
        Method::POST,
        "group/seek",
        &[Operand("group"), Repeated("to"), Repeated("topic"), Switch("live"), Switch("share"), DryRun, Json],
    ),
    function(Method::GET, "rebalance/plan", |call| Box::pin(plan(call))),
    function(Method::POST, "rebalance/apply", |call| Box::pin(apply(call))),
    command(Method::GET, "rebalance/status", &[Json]),
    command(Method::POST, "rebalance/cancel", &[]),
    command(Method::POST, "broker/drain", &[Operand("broker"), Always("--no-wait")]),
    command(Method::POST, "broker/undrain", &[Operand("broker")]),
    command(Method::GET, "txn/list", &[Json]),
    command(Method::GET, "txn/describe", &[Operand("id"), Json]),
    command(Method::GET, "user/list", &[Json]),
    command(Method::GET, "acl/list", &[Json]),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_is_documented_with_its_parameters() {
        let manual = include_str!("../../../docs/CONSOLE.md");
        for route in &ROUTES {
            let name = format!("| `{} {}`", route.method, route.path);
            let row = manual.lines().find(|line| line.starts_with(&name)).unwrap_or_else(|| panic!("no row {name}"));
            let Handler::Command(parts) = route.handler else { continue };
            for part in parts {
                if let Operand(name) | Repeated(name) | Switch(name) = part {
                    assert!(row.contains(&format!("`{name}`")), "{row} lacks {name}");
                }
            }
        }
    }
}
