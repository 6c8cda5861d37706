//! Keeps a running node's identity valid: reloads its files, renews its certificate, and fetches the CA key for a voter.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_coordinator::CoordinatorPeer;
use thalweg_node_tls::{Keys, NodeTls};
use thalweg_proto::v1::certificates_client::CertificatesClient;
use thalweg_proto::v1::{CertificateRequest, FetchCaKeyRequest};
use thalweg_security::authority::{Authority, CA_KEY, NewKey};
use thalweg_security::subject::now;
use thalweg_security::tls::SETTLE_TIME;
use thalweg_world::lasting::Lasting;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tracing::{debug, error, info};

use super::files::{Files, Wanted};
use crate::node::config::membership::Membership;
use crate::node::config::{NodeConfig, Role};
use crate::node::data_dir::coordinator::CoordinatorDir;

pub(super) struct Renewal {
    pub config: NodeConfig,
    pub files: Files,
    pub wanted: Wanted,
    pub tls: Arc<NodeTls>,
}

/// Counts consecutive failures, to space out retries.
#[derive(Default)]
struct Failures {
    count: u32,
    retry_at: Option<Instant>,
}

impl Renewal {
    /// Never returns. `digest` is that of the files that were loaded at the start.
    pub(super) async fn run(self, mut digest: u64) {
        let this = Arc::new(self);
        let (mut failures, mut key_failures) = (Failures::default(), Failures::default());
        let mut refreshed_at: Option<Instant> = None;
        let errors = Lasting::new();
        loop {
            let new_digest = this.on_disk(|this| Ok(this.files.digest())).await.unwrap_or(digest);
            if new_digest != digest {
                sleep(SETTLE_TIME).await;
                if this.on_disk(|this| Ok(this.files.digest())).await.ok() != Some(new_digest) {
                    continue;
                }
            }
            let has_changed = std::mem::replace(&mut digest, new_digest) != new_digest;
            if has_changed {
                (failures, key_failures) = Default::default();
            }
            // A certificate that was not valid yet may have become valid.
            let is_stale = refreshed_at.is_none_or(|at| at.elapsed() >= RETRY_INTERVAL_MAX);
            // One that was renewed while the clock ran ahead starts in the future.
            let is_due = {
                let claims = &this.tls.keys().certified.claims;
                !(claims.not_before..claims.after_thirds(1)).contains(&now())
            };
            if (has_changed || is_stale || is_due || failures.count > 0) && failures.allow_retry() {
                refreshed_at = Some(Instant::now());
                let outcome = this.refresh(has_changed).await;
                failures.note(matches!(outcome, Ok(true)));
                // The first failure may be a read between the writes of a certificate and its key.
                if let Err(cause) = outcome {
                    if failures.count > 1
                        && let Some(lasted_seconds) = errors.failed()
                    {
                        error!(
                            cause = format!("{cause:#}"),
                            lasted_seconds, "the node's certificate cannot be updated"
                        );
                    }
                } else if let Some(lasted_seconds) = errors.ended() {
                    info!(lasted_seconds, "the node's certificate can be updated again");
                }
            }
            if key_failures.allow_retry() && this.on_disk(|this| Ok(this.needs_ca_key())).await.unwrap_or(false) {
                key_failures.note(this.fetch_ca_key().await.inspect_err(|cause| debug!(%cause, "no CA key")).is_ok());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the certificate is up to date now. Files that do not load leave the previous ones in use.
    async fn refresh(self: &Arc<Self>, has_changed: bool) -> Result<bool> {
        // A client gets the address at which it arrived, and the machine may have gained that since the start.
        let wanted =
            self.on_disk(|this| Ok(Wanted { hosts: super::hosts(&this.config)?, ..this.wanted.clone() })).await?;
        let to_load = wanted.clone();
        let reload = move |this: &Renewal| {
            let loaded = this.files.load(&to_load, Some(this.tls.keys().certified.clone()), has_changed);
            this.tls.set_rejected(match &loaded {
                Ok(keys) => this.files.unused_given(&keys.certified),
                Err(_) => Some(this.files.provided.clone()),
            });
            this.install(loaded?)
        };
        let reloaded = self.on_disk(reload).await;
        if has_changed && reloaded.is_ok() {
            info!(target: "audit", event = "node_tls_reloaded", "node identity files reloaded");
        }
        let keys = self.tls.keys();
        if !wanted.is_due(&keys.trust, &keys.certified) {
            return reloaded.map(|()| true);
        }
        let renewed = self.renew(&keys, &wanted).await;
        reloaded?;
        match renewed {
            Ok(()) => Ok(true),
            // Until then an outside issuer is expected to replace node.pem.
            Err(cause) if now() < keys.certified.claims.after_thirds(2) => {
                debug!(%cause, "the certificate was not renewed");
                Ok(false)
            }
            Err(cause) => Err(anyhow!("it expires soon ({cause:#}). {}", self.files.remedy(&self.wanted))),
        }
    }

    async fn renew(self: &Arc<Self>, keys: &Keys, wanted: &Wanted) -> Result<()> {
        let Wanted { hosts, lifetime, .. } = wanted;
        let request = |mut client: CertificatesClient<Channel>| async move {
            let key = NewKey::generate()?;
            let request = CertificateRequest { public_key: key.public_key.clone().into(), hosts: hosts.clone() };
            let certified =
                key.with_certificate(client.renew(request).await?.into_inner().certificate_pem).certified()?;
            self.wanted.check(&keys.trust, &certified)?;
            Ok(certified)
        };
        let certified = match &keys.authority {
            Some(authority) => authority.issue(&keys.certified.claims.subject, hosts, *lifetime)?.certified()?,
            None => self.ask(request).await?,
        };
        let issuer = keys.trust.issuer_only().verify(&certified);
        let renewed = Keys::new(keys.trust.clone(), certified, keys.authority.clone());
        self.on_disk(move |this| this.install(renewed)).await?;
        issuer.map_err(|_| anyhow!("the coordinators do not issue from the first CA in this node's ca.pem"))
    }

    /// The keys are used even if they cannot be stored; the next refresh stores them.
    fn install(&self, keys: Keys) -> Result<()> {
        let certified = keys.certified.clone();
        if certified.key.cert.first() != self.tls.keys().certified.key.cert.first() {
            info!(target: "audit", event = "certificate_renewed", principal = %certified.claims.subject);
        }
        self.tls.replace(keys);
        self.files.save_current(&certified)
    }

    fn needs_ca_key(&self) -> bool {
        self.config.has_role(Role::Coordinator)
            && self.tls.keys().authority.is_none()
            && !CoordinatorDir::new(&self.config.data_dir).members().is_empty()
    }

    /// Stores the key, and the next refresh loads it.
    async fn fetch_ca_key(self: &Arc<Self>) -> Result<()> {
        let request = |mut client: CertificatesClient<Channel>| async move {
            let key_pem = client.fetch_ca_key(FetchCaKeyRequest {}).await?.into_inner().key_pem;
            Ok(Authority::new(self.tls.keys().trust.clone(), key_pem.as_bytes())?.key_pem())
        };
        let key_pem = self.ask(request).await?;
        self.on_disk(move |this| this.files.save(CA_KEY, key_pem.expose())).await
    }

    /// The first success among all known coordinators. The calls start one after another and may overlap.
    async fn ask<T, F: Future<Output = Result<T>>>(
        self: &Arc<Self>,
        call: impl Fn(CertificatesClient<Channel>) -> F,
    ) -> Result<T> {
        let mut calls = FuturesUnordered::new();
        for (position, address) in (0_u32..).zip(self.on_disk(Renewal::coordinators).await?) {
            let endpoint = Endpoint::from_shared(format!("http://{address}"))?.connect_timeout(CALL_TIMEOUT);
            let response = call(CertificatesClient::new(thalweg_node_tls::channel(endpoint, Some(&self.tls))));
            calls.push(async move {
                sleep(CALL_STAGGER * position).await;
                timeout(CALL_TIMEOUT, response).await?.map_err(|cause| anyhow!("{address}: {}", cause.root_cause()))
            });
        }
        let mut failure = anyhow!("no coordinator with the CA key is known");
        while let Some(outcome) = calls.next().await {
            match outcome {
                Ok(value) => return Ok(value),
                Err(cause) => failure = cause,
            }
        }
        Err(failure)
    }

    fn coordinators(&self) -> Result<BTreeSet<String>> {
        let joined = Membership::load(&self.config.data_dir)?.into_iter().flat_map(|known| known.coordinators);
        let joined = joined.filter_map(|peer| peer.parse::<CoordinatorPeer>().ok());
        let peers =
            joined.chain(crate::node::recovery::rebuild::other_coordinators(&self.config)?).map(|peer| peer.address);
        Ok(peers.chain(self.config.broker.coordinators.iter().chain(&self.config.join.join).cloned()).collect())
    }

    /// Keeps a slow disk off the network threads.
    async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Renewal) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = Arc::clone(self);
        tokio::task::spawn_blocking(move || job(&this)).await?
    }
}

impl Failures {
    fn allow_retry(&self) -> bool {
        self.retry_at.is_none_or(|at| Instant::now() >= at)
    }

    fn note(&mut self, has_succeeded: bool) {
        self.count = if has_succeeded { 0 } else { self.count.saturating_add(1) };
        let wait = (POLL_INTERVAL / 2 * self.count).min(RETRY_INTERVAL_MAX);
        self.retry_at = Some(Instant::now() + thalweg_model::jittered(wait, rand::random()));
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const CALL_STAGGER: Duration = Duration::from_millis(200);
