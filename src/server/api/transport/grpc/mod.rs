//! Calls that arrive as gRPC requests. [`services`] lists all methods, and says how to add one.

mod services;
mod watch;

use fencepost_proto::v1;
use tonic::{Request, Response, Status, Streaming};

use super::{Api, pipeline::PipelineResponses, waiting_calls};
use crate::{
    access::CallOrigin,
    api::{admission::OpenStream, base::deadline, call::Arrival, methods::Method},
    clock,
};

pub(crate) use services::SERVICE_NAMES;
pub(super) use services::{MEASURED, execute_forwarded};

const STATUS: &str = "Status";

impl Api {
    async fn call<M: Method>(
        &self,
        request: Request<M::Request>,
    ) -> Result<Response<M::Response>, Status> {
        let origin = CallOrigin::of(&request);
        let timeout = deadline::grpc_timeout(request.metadata());
        let may_wait = !M::max_wait(request.get_ref()).is_zero();
        let waiting_calls = may_wait.then(|| waiting_calls(&request)).flatten();
        // The headers are dropped here, because the call may wait for hours.
        let mut request = request.into_inner();
        let arrival = Arrival {
            received_at: clock::now(),
            timeout,
            origin: &origin,
            waiting_calls: waiting_calls.as_ref(),
        };
        let answer = self.path.handle::<M>(&mut request, arrival).await;
        answer.map(Response::new)
    }

    fn open_pipeline(
        &self,
        request: Request<Streaming<v1::PipelineRequest>>,
    ) -> Result<Response<PipelineResponses>, Status> {
        let origin = CallOrigin::of(&request);
        self.path.authorize(&origin, "Pipeline", &mut OpenStream)?;
        Ok(Response::new(self.serve_pipeline(origin, request)))
    }

    /// Takes none of the node's capacity, because clients use it to tell a busy node from a dead one.
    fn answer_status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let received_at = clock::now();
        let origin = CallOrigin::of(&request);
        self.path
            .authorize(&origin, STATUS, &mut request.into_inner())?;
        let mut status = self.backend.status();
        status.backlog = origin.load().map_or(0, |load| load.backlog() as u64);
        if let Some(header) = &mut status.header {
            header.congested = self.node.is_congested(origin.load());
        }
        self.path.record_call(STATUS, received_at);
        Ok(Response::new(status))
    }

    fn answer_who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIResponse>, Status> {
        let origin = CallOrigin::of(&request);
        let caller = self
            .path
            .authorize(&origin, "WhoAmI", &mut request.into_inner())?;
        let header = Some(self.node.current_header());
        Ok(Response::new(match caller.as_deref() {
            None => v1::WhoAmIResponse {
                header,
                ..Default::default()
            },
            Some(caller) => v1::WhoAmIResponse {
                header,
                caller: caller.name.clone(),
                read: caller.read.clone(),
                hold: caller.hold.clone(),
                admit: caller.admit.clone(),
                operate: caller.operate,
            },
        }))
    }
}
