//! The guard register of the fake node. It admits every token unless the script says otherwise.

use fencepost_proto::v1::guard_server::Guard;
use fencepost_proto::v1::*;
use tonic::{Request, Response, Status};

use super::{Action, NodeService};

fn ahead(presented: u64) -> AheadToken {
    AheadToken {
        presented,
        last_token: 7,
        advice: "do something about it".to_owned(),
    }
}

#[tonic::async_trait]
impl Guard for NodeService {
    /// `HeldByOther` rejects the token as stale, `UnknownGrant` reports that it was never issued.
    async fn admit(
        &self,
        request: Request<AdmitRequest>,
    ) -> Result<Response<AdmitResponse>, Status> {
        use admit_response::Outcome;
        let presented = request.get_ref().token;
        let (header, action) = self.record_call("admit", &request).await?;
        let outcome = match action {
            _ if request.get_ref().issuer != "test" => Outcome::Foreign(ForeignToken {
                expected_issuer: "test".to_owned(),
            }),
            Action::HeldByOther => Outcome::Stale(StaleToken {
                presented,
                required: presented + 5,
            }),
            Action::UnknownGrant => Outcome::Ahead(ahead(presented)),
            _ => Outcome::Admitted(Admitted {}),
        };
        Ok(Response::new(AdmitResponse {
            header: Some(header),
            outcome: Some(outcome),
        }))
    }

    async fn high_water(
        &self,
        request: Request<HighWaterRequest>,
    ) -> Result<Response<HighWaterResponse>, Status> {
        let (header, action) = self.record_call("high_water", &request).await?;
        Ok(Response::new(HighWaterResponse {
            header: Some(header),
            mark: (!matches!(action, Action::UnknownGrant)).then_some(12),
        }))
    }

    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        use report_response::Outcome;
        let presented = request.get_ref().token;
        let (header, action) = self.record_call("report", &request).await?;
        let outcome = match action {
            Action::UnknownGrant => Outcome::Ahead(ahead(presented)),
            _ => Outcome::Fine(FineToken { last_token: 12 }),
        };
        Ok(Response::new(ReportResponse {
            header: Some(header),
            outcome: Some(outcome),
        }))
    }
}
