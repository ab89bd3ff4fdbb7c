//! A gRPC server that does nothing: it answers `Acquire` and `Release` at once, without a lock, a log or a disk.
//!
//! It shows what two single calls cost. It is tonic's server with its default settings, and has the generated service,
//! the allocator and the build settings of a node.

use anyhow::{Context, Result};
use fencepost_proto::v1::issuer_server::{Issuer, IssuerServer};
use fencepost_proto::v1::{self, acquire_response, release_response};
use tonic::codegen::BoxStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming, async_trait};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main]
async fn main() -> Result<()> {
    let address = std::env::args().nth(1);
    let address = address.context("usage: empty-server ADDRESS")?.parse()?;
    Ok(Server::builder()
        .serve(address, IssuerServer::new(Empty))
        .await?)
}

struct Empty;

type Answer<T> = Result<Response<T>, Status>;

fn unimplemented<T>() -> Answer<T> {
    Err(Status::unimplemented("only Acquire and Release"))
}

#[async_trait]
impl Issuer for Empty {
    type PipelineStream = BoxStream<v1::PipelineResponse>;
    type WatchStream = BoxStream<v1::WatchResponse>;

    async fn acquire(&self, _: Request<v1::AcquireRequest>) -> Answer<v1::AcquireResponse> {
        let granted = v1::Granted {
            token: Some(v1::Token::default()),
            ..v1::Granted::default()
        };
        Ok(Response::new(v1::AcquireResponse {
            header: None,
            outcome: Some(acquire_response::Outcome::Granted(granted)),
        }))
    }

    async fn release(&self, _: Request<v1::ReleaseRequest>) -> Answer<v1::ReleaseResponse> {
        Ok(Response::new(v1::ReleaseResponse {
            header: None,
            outcome: Some(release_response::Outcome::Released(v1::Released {})),
        }))
    }

    async fn withdraw(&self, _: Request<v1::WithdrawRequest>) -> Answer<v1::WithdrawResponse> {
        unimplemented()
    }

    async fn renew(&self, _: Request<v1::RenewRequest>) -> Answer<v1::RenewResponse> {
        unimplemented()
    }

    async fn inspect(&self, _: Request<v1::InspectRequest>) -> Answer<v1::InspectResponse> {
        unimplemented()
    }

    async fn list(&self, _: Request<v1::ListRequest>) -> Answer<v1::ListResponse> {
        unimplemented()
    }

    async fn pipeline(
        &self,
        _: Request<Streaming<v1::PipelineRequest>>,
    ) -> Answer<Self::PipelineStream> {
        unimplemented()
    }

    async fn watch(&self, _: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        unimplemented()
    }
}
