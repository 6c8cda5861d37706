//! A blocking gRPC client that can call any path with any bytes.

use std::sync::{Arc, LazyLock};

use bytes::{Buf, BufMut, Bytes};
use thalweg_node_tls::NodeTls;
use thalweg_tests::DEADLINE;
use tokio::runtime::Runtime;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

use crate::identity::fixture::Node;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

#[derive(Clone)]
pub(super) enum Caller {
    Plain,
    /// TLS without a certificate.
    Pinned([u8; 32]),
    Certified(Arc<NodeTls>),
    /// Keeps its connection; the others open one for each call.
    Connected(Channel),
}

impl Caller {
    pub(super) fn connected(&self, node: &Node) -> Caller {
        Caller::Connected(RUNTIME.block_on(async { self.channel(node) }))
    }

    /// `method` is `SERVICE/METHOD`.
    pub(super) fn call(&self, node: &Node, method: &str, body: Vec<u8>) -> Result<Streaming<Bytes>, Status> {
        RUNTIME.block_on(async {
            let mut client = tonic::client::Grpc::new(self.channel(node));
            client.ready().await.unwrap();
            let path = format!("/thalweg.v1.{method}").parse().unwrap();
            Ok(client.server_streaming(Request::new(body), path, Raw).await?.into_inner())
        })
    }

    pub(super) fn code(&self, node: &Node, method: &str, body: Vec<u8>) -> Code {
        self.call(node, method, body).map_or_else(|status| status.code(), |_| Code::Ok)
    }

    pub(super) fn response<T: prost::Message + Default>(&self, node: &Node, method: &str, body: Vec<u8>) -> T {
        T::decode(next(&mut self.call(node, method, body).unwrap()).unwrap()).unwrap()
    }

    fn channel(&self, node: &Node) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{}", node.grpc)).unwrap().timeout(DEADLINE);
        match self {
            Caller::Connected(channel) => channel.clone(),
            Caller::Plain => endpoint.connect_lazy(),
            Caller::Pinned(pin) => thalweg_node_tls::pinned_channel(endpoint, *pin),
            Caller::Certified(tls) => thalweg_node_tls::channel(endpoint, Some(tls)),
        }
    }
}

/// `None` once the stream has ended or failed.
pub(super) fn next(stream: &mut Streaming<Bytes>) -> Option<Bytes> {
    RUNTIME.block_on(async { tokio::time::timeout(DEADLINE, stream.message()).await }).unwrap().ok().flatten()
}

struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Raw;
    type Decoder = Raw;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Raw {
        Raw
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(input.copy_to_bytes(input.remaining())))
    }
}
