//! The REST server. `state` decides, `replica` and `writer` talk to the coordinators, and `routes` speaks HTTP.

mod cache;
mod error;
mod ids;
pub mod link;
mod parser;
mod replica;
mod routes;
mod state;
mod turns;
mod writer;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use self::cache::Cache;
use self::parser::Parser;
use self::replica::Replica;
use self::state::Digest;
use self::turns::Turns;
use self::writer::Writer;
use crate::Store;

/// One node's registry. It starts no task and loads nothing before its first request.
#[derive(Clone)]
pub struct Registry(Arc<Shared>);

struct Shared {
    store: Arc<dyn Store>,
    cluster_id: ClusterId,
    /// Holds `None` if the registry was stopped before its first request.
    server: OnceLock<Option<Server>>,
}

type ClusterId = Arc<dyn Fn() -> Option<String> + Send + Sync>;

struct Server {
    cluster_id: ClusterId,
    replica: Arc<Replica>,
    writer: Writer,
    parser: Parser,
    /// The digests of the schemas in recent requests, so that a repeat needs no parsing.
    digests: Cache<Digest, [Digest; 4]>,
    registrations: Turns,
    /// Separate, because a registration keeps its turn while it waits for the coordinators.
    checks: Turns,
    /// For the bodies of all requests in progress, in bytes.
    body_memory: Semaphore,
    responses: [AtomicU64; 3],
    tasks: [AbortHandle; 2],
}

impl Registry {
    /// `cluster_id` gives the Kafka cluster id, once the node knows it.
    pub fn new(store: Arc<dyn Store>, cluster_id: Arc<dyn Fn() -> Option<String> + Send + Sync>) -> Registry {
        Registry(Arc::new(Shared { store, cluster_id, server: OnceLock::new() }))
    }

    /// The REST API. Each request must have a [`Caller`](crate::Caller) extension.
    pub fn router(&self) -> Router {
        Router::new().fallback(serve).with_state(self.clone())
    }

    /// `None` before the first request.
    pub fn metrics(&self) -> Option<Metrics> {
        let server = self.0.server.get()?.as_ref()?;
        let [schemas, subjects, schema_bytes] = server.replica.read(|catalog| catalog.sizes()).map(|size| size as u64);
        let responses = server.responses.each_ref().map(|count| count.load(Ordering::Relaxed));
        Some(Metrics { schemas, subjects, schema_bytes, is_following: server.replica.is_following(), responses })
    }

    /// Stops following the store.
    pub fn stop(&self) {
        if let Some(server) = self.0.server.get_or_init(|| None) {
            server.stop();
        }
    }
}

async fn serve(State(Registry(shared)): State<Registry>, request: Request) -> Response {
    let Some(server) = shared.server() else {
        return routes::refusal(&error::Error::unavailable(STOPPING));
    };
    let response = routes::answer(server, request).await;
    let class = usize::from(response.status().is_client_error()) + 2 * usize::from(response.status().is_server_error());
    server.responses[class].fetch_add(1, Ordering::Relaxed);
    response
}

impl Shared {
    /// `None` if the registry was stopped before its first use.
    fn server(&self) -> Option<&Server> {
        self.server.get_or_init(|| Some(Server::start(self))).as_ref()
    }
}

impl Server {
    fn start(shared: &Shared) -> Server {
        let replica = Arc::new(Replica::new(Arc::clone(&shared.store)));
        let (writer, writing) = Writer::new(Arc::clone(&replica));
        let tasks = [tokio::spawn(Arc::clone(&replica).follow()), tokio::spawn(writing)];
        Server {
            cluster_id: Arc::clone(&shared.cluster_id),
            replica,
            writer,
            parser: Parser::new(),
            digests: Cache::new(CACHED_DIGESTS_MAX),
            registrations: Turns::default(),
            checks: Turns::default(),
            body_memory: Semaphore::new(BODY_MEMORY_BYTES),
            responses: Default::default(),
            tasks: tasks.map(|task| task.abort_handle()),
        }
    }

    fn stop(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.replica.set_failure(STOPPING.to_owned());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Metrics {
    pub schemas: u64,
    pub subjects: u64,
    pub schema_bytes: u64,
    /// False while the copy may be out of date.
    pub is_following: bool,
    /// Responses with the status 2xx, 4xx and 5xx.
    pub responses: [u64; 3],
}

const STOPPING: &str = "the node is stopping";
const CACHED_DIGESTS_MAX: usize = 28_000;
const BODY_MEMORY_BYTES: usize = 64 << 20;
