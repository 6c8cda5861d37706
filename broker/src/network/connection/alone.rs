//! Handles the requests of a connection that are not pipelined, one at a time.

use std::sync::Arc;

use thalweg_model::ErrorCode;
use thalweg_wire::Api;
use thalweg_wire::header::{self, HeaderError};
use thalweg_wire::message_set::Format;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Connection, key};
use crate::api::data::fetch::{self, old_formats};
use crate::api::request::{CloseReason, Reply};
use crate::api::{self, dispatch};
use crate::network::ended::Ended;
use crate::network::login::{Renewal, Session};
use crate::network::throttle;
use crate::transport::frame_reader::{Frame, broken};
use crate::transport::socket::ByteSource;

impl Connection {
    /// Handles a request that cannot be pipelined, and sends its response. `stopped` resolves when `stop` is cancelled.
    pub(super) async fn answer_alone(
        &mut self,
        frame: Frame,
        stop: &CancellationToken,
        stopped: &mut (impl Future<Output = ()> + Unpin),
    ) -> Result<(), Ended> {
        let Frame { bytes, share } = frame;
        let is_renewal = |session: &Session| session.mechanism.is_some() && key(&bytes) == Some(Api::SaslHandshake);
        if let Some(previous) = self.session.take_if(|session| is_renewal(session)) {
            let renewal = Renewal { previous: &previous, handshake: bytes };
            let is_renewed = Box::pin(self.log_in(Arc::clone(&previous.authenticator), Some(renewal), stop)).await;
            return if is_renewed { Ok(()) } else { Err(Ended::RenewalFailed) };
        }

        let (header, body) = match header::read_request_header(&bytes) {
            Ok(request) => request,
            Err(HeaderError::UnsupportedVersion { api: Api::ApiVersions, correlation_id, .. }) => {
                let frame = api::api_versions::unsupported(correlation_id)
                    .map_err(|source| CloseReason::Unwritable { api: Api::ApiVersions, source })?;
                self.send(Reply::Frame(frame)).await?;
                return Ok(());
            }
            Err(error @ HeaderError::UnknownApi { api_key, api_version, correlation_id }) => {
                let is_logged_in = self.session.as_ref().is_some_and(|session| session.user.is_some());
                let frame = api::switched_off::response(api_key, api_version, correlation_id, is_logged_in);
                return self.send(Reply::Frame(frame.ok_or(error)?)).await;
            }
            Err(error) => return Err(error.into()),
        };

        let key = header.api;
        let cx = self.context(header);
        self.services.metrics.count_api(key);
        if key == Api::ApiVersions {
            self.set_library(api::api_versions::library(&cx, &body, &self.tally));
        }
        if key == Api::Metadata && api::state::staleness::sends_away(&self.services, &cx, &mut self.stale) {
            return Err(Ended::Withdrawn);
        }

        let is_fetch = throttle::is_fetch(key);
        let muted_until = if is_fetch { None } else { self.throttle.charge_request(&self.services, &cx, bytes.len()) };
        let mut converted = None;
        let mut reply = if key == Api::Fetch && self.throttle.defers_fetch(&self.services, &cx, &body) {
            fetch::encode(&cx, fetch::refused(ErrorCode::None))?
        } else {
            let (services, follower, arrived) = (Arc::clone(&self.services), &mut self.follower, Notify::new());
            let (prompts, codecs) = (&mut self.prompts, &mut self.codecs);
            let answer = async {
                match key {
                    Api::Fetch => match Format::of_fetch(cx.version()) {
                        None => fetch::handle(&services, &cx, &body, follower, prompts, &arrived).await,
                        // Boxed, so that other connections do not carry its state.
                        Some(format) => {
                            Box::pin(old_formats::handle(
                                &services,
                                &cx,
                                &body,
                                format,
                                prompts,
                                codecs,
                                &mut converted,
                            ))
                            .await
                        }
                    },
                    _ => dispatch::answer(&services, &cx, &body, muted_until).await,
                }
            };
            tokio::pin!(answer);
            // The client chooses how long these requests wait, so shutdown and the request budget may end them.
            let may_park = key == Api::Fetch || dispatch::ends_with_input(key);
            let budget = self.input.budget().clone();
            loop {
                tokio::select! {
                    biased;
                    reply = &mut answer => break reply?,
                    // Dropping `answer` cancels the handler and its calls.
                    ended = self.input.end(&self.stream, &arrived), if !self.input.has_ended() => {
                        ended?;
                        if dispatch::ends_with_input(key) {
                            return Err(Ended::Left);
                        }
                    }
                    lost = broken(self.stream.tcp()), if self.input.has_ended() => lost?,
                    () = budget.reclaimed(Some(&share)), if may_park => return Err(Ended::Reclaimed),
                    () = &mut *stopped, if may_park => return Ok(()),
                }
            }
        };

        // Frees the request's memory before the send, which a client can delay.
        drop((bytes, body, share));
        if is_fetch && self.follower.is_none() {
            self.throttle.charge_fetch(&self.services, &cx, &mut reply);
        }

        match converted {
            None => self.send(reply).await?,
            Some(memory) => Box::pin(self.send_converted(reply, memory)).await?,
        }
        self.last_active = Instant::now();
        Ok(())
    }

    /// A client that reads slowly must not keep the memory for conversions from the others.
    async fn send_converted(&mut self, reply: Reply, memory: old_formats::Reservation) -> Result<(), Ended> {
        tokio::select! {
            biased;
            sent = self.send(reply) => sent,
            () = memory.reclaimed() => Err(Ended::ConversionUnread),
        }
    }
}
