//! The tickets of the fake node. It resumes every ticket unless the script says otherwise.

use fencepost_proto::v1::resume_response::Outcome;
use fencepost_proto::v1::tickets_server::Tickets;
use fencepost_proto::v1::{Granted, ResumeRequest, ResumeResponse, TicketRefused};
use tonic::{Request, Response, Status};

use super::{Action, NodeService, token};

#[tonic::async_trait]
impl Tickets for NodeService {
    async fn resume(
        &self,
        request: Request<ResumeRequest>,
    ) -> Result<Response<ResumeResponse>, Status> {
        let message = request.get_ref();
        self.0.lock().unwrap().resumes.push(message.clone());
        let (header, action) = self.record_call("resume", &request).await?;
        let outcome = match action {
            Action::Ended(how) => Outcome::Refused(TicketRefused { how: how.into() }),
            action => Outcome::Granted(Granted {
                token: token(header.applied_index),
                lease_ms: message.ttl_ms,
                replayed: matches!(action, Action::Replay),
                ..Granted::default()
            }),
        };
        Ok(Response::new(ResumeResponse {
            header: Some(header),
            outcome: Some(outcome),
        }))
    }
}
