//! The routes under `/api/v1`, in a file for each noun. A handler parses its parameters, calls `admin` and serializes.
//!
//! A route has the name and the JSON of the command that does the same.

mod acl;
mod broker;
mod client;
mod cluster;
mod deleted;
mod flags;
mod group;
mod link;
mod quota;
mod rebalance;
mod records;
mod schema;
mod shown;
mod topic;
mod txn;
mod user;

use axum::http::{Method, StatusCode};
use futures_util::future::LocalBoxFuture;
use thalweg_client::Metadata;

use super::call::{Call, Reply};
use super::error::{ApiError, Result};

pub(crate) struct Route {
    method: Method,
    path: &'static str,
    handler: Handler,
}

type Handler = fn(&mut Call) -> LocalBoxFuture<'_, Result<Reply>>;

impl Route {
    pub(crate) async fn run(&self, call: &mut Call) -> Result<Reply> {
        match (self.handler)(call).await {
            Ok(reply) => Ok(Reply { notes: reply.notes.iter().map(|note| call.complete(note)).collect(), ..reply }),
            Err(error) => Err(ApiError::new(error.status, call.complete(&error.message))),
        }
    }
}

pub(crate) fn find(method: &Method, path: &str) -> Result<&'static Route> {
    match ROUTES.iter().find(|route| route.path == path) {
        Some(route) if route.method == method => Ok(route),
        Some(route) => Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, format!("{path} takes {}", route.method))),
        None => Err(ApiError::new(StatusCode::NOT_FOUND, "no such route; docs/reference/http-api.md lists them")),
    }
}

const fn route(method: Method, path: &'static str, handler: Handler) -> Route {
    Route { method, path, handler }
}

/// For routes that combine the figures of all brokers.
async fn live_brokers(call: &Call) -> Result<Metadata> {
    call.parameters.finish()?;
    Ok(call.link.client.fetch_brokers().await?)
}

static ROUTES: [Route; 61] = [
    route(Method::GET, "cluster/health", |call| Box::pin(cluster::health(call))),
    route(Method::GET, "cluster/brokers", |call| Box::pin(cluster::brokers(call))),
    route(Method::GET, "cluster/coordinators", |call| Box::pin(cluster::coordinators(call))),
    route(Method::GET, "cluster/throughput", |call| Box::pin(cluster::throughput(call))),
    route(Method::GET, "cluster/rights", |call| Box::pin(cluster::rights(call))),
    route(Method::GET, "cluster/config/list", |call| Box::pin(cluster::list_config(call))),
    route(Method::POST, "cluster/config/set", |call| Box::pin(cluster::set_config(call))),
    route(Method::GET, "topic/list", |call| Box::pin(topic::list(call))),
    route(Method::GET, "topic/usage", |call| Box::pin(topic::usage(call))),
    route(Method::GET, "topic/policies", |call| Box::pin(topic::policies(call))),
    route(Method::GET, "topic/describe", |call| Box::pin(topic::describe(call))),
    route(Method::GET, "topic/why-kept", |call| Box::pin(topic::why_kept(call))),
    route(Method::POST, "topic/consume", |call| Box::pin(records::consume(call))),
    route(Method::POST, "topic/download", |call| Box::pin(records::download(call))),
    route(Method::POST, "topic/produce", |call| Box::pin(records::produce(call))),
    route(Method::POST, "topic/create", |call| Box::pin(topic::create(call))),
    route(Method::POST, "topic/alter", |call| Box::pin(topic::alter(call))),
    route(Method::POST, "topic/add-partitions", |call| Box::pin(topic::add_partitions(call))),
    route(Method::POST, "topic/trim", |call| Box::pin(topic::trim(call))),
    route(Method::POST, "topic/delete", |call| Box::pin(topic::delete(call))),
    route(Method::GET, "topic/deleted", |call| Box::pin(deleted::list(call))),
    route(Method::POST, "topic/undelete", |call| Box::pin(deleted::undelete(call))),
    route(Method::GET, "schema/subjects", |call| Box::pin(schema::subjects(call))),
    route(Method::GET, "schema/subject", |call| Box::pin(schema::subject(call))),
    route(Method::GET, "schema/diff", |call| Box::pin(schema::diff(call))),
    route(Method::POST, "schema/register", |call| Box::pin(schema::register(call))),
    route(Method::GET, "group/list", |call| Box::pin(group::list(call))),
    route(Method::GET, "group/lags", |call| Box::pin(group::lags(call))),
    route(Method::GET, "group/lag-history", |call| Box::pin(group::lag_history(call))),
    route(Method::GET, "group/problems", |call| Box::pin(group::with_problems(call))),
    route(Method::GET, "group/queue-problems", |call| Box::pin(group::queue_problems(call))),
    route(Method::GET, "group/describe", |call| Box::pin(group::describe(call))),
    route(Method::GET, "group/explain", |call| Box::pin(group::explain(call))),
    route(Method::POST, "group/seek", |call| Box::pin(group::seek(call))),
    route(Method::POST, "group/pause", |call| Box::pin(group::pause(call))),
    route(Method::POST, "group/resume", |call| Box::pin(group::resume(call))),
    route(Method::POST, "group/remove-member", |call| Box::pin(group::remove_member(call))),
    route(Method::POST, "group/delete", |call| Box::pin(group::delete(call))),
    route(Method::GET, "rebalance/plan", |call| Box::pin(rebalance::plan(call))),
    route(Method::POST, "rebalance/apply", |call| Box::pin(rebalance::apply(call))),
    route(Method::GET, "rebalance/status", |call| Box::pin(rebalance::status(call))),
    route(Method::POST, "rebalance/cancel", |call| Box::pin(rebalance::cancel(call))),
    route(Method::POST, "broker/drain", |call| Box::pin(broker::drain(call))),
    route(Method::POST, "broker/undrain", |call| Box::pin(broker::undrain(call))),
    route(Method::GET, "link/list", |call| Box::pin(link::list(call))),
    route(Method::GET, "link/status", |call| Box::pin(link::status(call))),
    route(Method::GET, "client/list", |call| Box::pin(client::list(call))),
    route(Method::GET, "txn/list", |call| Box::pin(txn::list(call))),
    route(Method::GET, "txn/describe", |call| Box::pin(txn::describe(call))),
    route(Method::GET, "user/list", |call| Box::pin(user::list(call))),
    route(Method::POST, "user/create", |call| Box::pin(user::create(call))),
    route(Method::POST, "user/set-password", |call| Box::pin(user::set_password(call))),
    route(Method::POST, "user/delete", |call| Box::pin(user::delete(call))),
    route(Method::GET, "acl/list", |call| Box::pin(acl::list(call))),
    route(Method::POST, "acl/add", |call| Box::pin(acl::add(call))),
    route(Method::POST, "acl/delete", |call| Box::pin(acl::delete(call))),
    route(Method::GET, "quota/list", |call| Box::pin(quota::list(call))),
    route(Method::GET, "quota/throttled", |call| Box::pin(quota::throttled(call))),
    route(Method::POST, "quota/set", |call| Box::pin(quota::set(call))),
    route(Method::POST, "quota/delete", |call| Box::pin(quota::delete(call))),
    route(Method::GET, "limit/list", |call| Box::pin(quota::limits(call))),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The names that the handler of `path` reads, from its source.
    fn parameters_of(path: &str) -> Vec<String> {
        let read = |file: &str| std::fs::read_to_string(format!("src/routes/{file}")).unwrap();
        let find = |pattern: &str, text: &str| -> Vec<String> {
            regex::Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
        };
        let handler = find(&format!(r#""{path}", \|call\| Box::pin\(([\w:]+)"#), &read("mod.rs")).remove(0);
        let (module, function) = handler.split_once("::").unwrap();
        let source = read(&match module {
            "records" | "schema" => format!("{module}/mod.rs"),
            _ => format!("{module}.rs"),
        });
        let body_of = |function: &str| find(&format!(r"(?s)fn {function}\((.*?)\n\}}"), &source).remove(0);
        let mut body = body_of(function);
        for helper in find(r"\b(read_\w+)\(call", &body) {
            body += &body_of(&helper);
        }
        let mut names = find(r#"parameters\.[\w:<>]+\("(\w+)""#, &body);
        // The manual describes it once, for every POST.
        names.retain(|name| name != "dry_run");
        names
    }

    #[test]
    fn every_route_is_documented_with_its_parameters() {
        assert_eq!(parameters_of("group/seek"), ["group", "to", "topic", "live", "share", "undo", "offsets"]);
        assert!(parameters_of("acl/add").contains(&"transactional_id".to_owned()));
        let manual = include_str!("../../../../docs/reference/http-api.md");
        for route in &ROUTES {
            let name = format!("| `{} {}`", route.method, route.path);
            let row = manual.lines().find(|line| line.starts_with(&name)).unwrap_or_else(|| panic!("no row {name}"));
            for name in parameters_of(route.path) {
                assert!(row.contains(&format!("`{name}`")), "{row} lacks {name}");
            }
        }
    }
}
