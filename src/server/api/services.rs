//! The table of all methods of the gRPC services.
//!
//! To add a method that the leader executes, implement [`Method`](super::method::Method) for a type, and add a row to
//! `on_leader`. The row serves the method, forwards it and measures it. Without the row, neither the service nor the
//! `Method` compiles. The type must have the method's name in the protocol, because other nodes and metrics see it.
//!
//! Streams, and methods that each node answers itself, are written `by_hand`. If such a method needs the leader for one
//! step, that step is a row without a function.

use std::time::Duration;

use fencepost_proto::v1::{
    self, callers_server::Callers, cluster_server::Cluster, guard_server::Guard,
    issuer_server::Issuer, locks_server::Locks, membership_server::Membership,
};
use tonic::{Request, Response, Status, Streaming, async_trait};

use crate::{
    access::CallOrigin,
    clock,
    raft::{ForwardResult, ForwardedCall},
};

use super::{
    Api,
    callers::ListCallers,
    cluster::{
        AddNode, Promote, RaiseFloor, RemoveNode, ReplaceNode, Revoke, TransferLeader, UpdateNode,
    },
    guard::{Admit, HighWater, Report},
    issuer::{Acquire, Inspect, List, Release, Renew, Withdraw},
    locks::{Describe, History, ListContended, ListLocks},
    method::Declared,
    pipeline::PipelineResponses,
    watch::{CurrentIndex as Watch, WatchResponses},
};

/// Implements the services of tonic, and everything else that needs a list of the methods.
macro_rules! services {
    ($(
        $service:ident {
            on_leader { $($method:ident $(=> $function:ident($request:ident) -> $response:ident)?,)* }
            $(by_hand { $($by_hand:tt)* })?
        }
    )*) => {
        $(
            #[async_trait]
            impl $service for Api {
                $($(
                    async fn $function(
                        &self,
                        request: Request<v1::$request>,
                    ) -> Result<Response<v1::$response>, Status> {
                        self.call::<$method>(request).await
                    }
                )?)*
                $($($by_hand)*)?
            }

            $(impl Declared for $method {
                const NAME: &'static str = stringify!($method);
                const PATH: &'static str =
                    concat!("/fencepost.v1.", stringify!($service), "/", stringify!($method));
            })*
        )*

        /// The names of the services, as health checks ask for them.
        pub(crate) const SERVICE_NAMES: &[&str] = &[$(concat!("fencepost.v1.", stringify!($service))),*];

        /// The methods whose metrics exist before their first call.
        pub(super) const MEASURED: &[&str] = &[$($($method::NAME,)*)* STATUS];

        /// Executes a forwarded call. Fails with the path if there is no such method.
        pub(super) async fn execute_forwarded(
            api: &Api,
            call: ForwardedCall,
            remaining: Duration,
        ) -> Result<ForwardResult, String> {
            let ForwardedCall { method, caller, body } = call;
            match method.as_str() {
                $($($method::PATH => Ok(api.handle_forwarded::<$method>(&caller, body, remaining).await),)*)*
                _ => Err(method),
            }
        }
    };
}

services! {
    Issuer {
        on_leader {
            Acquire => acquire(AcquireRequest) -> AcquireResponse,
            Withdraw => withdraw(WithdrawRequest) -> WithdrawResponse,
            Renew => renew(RenewRequest) -> RenewResponse,
            Release => release(ReleaseRequest) -> ReleaseResponse,
            Inspect => inspect(InspectRequest) -> InspectResponse,
            List => list(ListRequest) -> ListResponse,
            // The leader only says where a watch starts.
            Watch,
        }
        by_hand {
            type WatchStream = WatchResponses;
            type PipelineStream = PipelineResponses;

            async fn watch(
                &self,
                request: Request<v1::WatchRequest>,
            ) -> Result<Response<Self::WatchStream>, Status> {
                self.open_watch(request).await
            }

            async fn pipeline(
                &self,
                request: Request<Streaming<v1::PipelineRequest>>,
            ) -> Result<Response<Self::PipelineStream>, Status> {
                self.open_pipeline(request)
            }
        }
    }

    Locks {
        on_leader {
            Describe => describe(DescribeRequest) -> DescribeResponse,
            ListLocks => list_locks(ListLocksRequest) -> ListLocksResponse,
            ListContended => list_contended(ListContendedRequest) -> ListContendedResponse,
            History => history(HistoryRequest) -> HistoryResponse,
        }
    }

    Callers {
        on_leader {
            ListCallers => list_callers(ListCallersRequest) -> ListCallersResponse,
        }
    }

    Guard {
        on_leader {
            Admit => admit(AdmitRequest) -> AdmitResponse,
            HighWater => high_water(HighWaterRequest) -> HighWaterResponse,
            Report => report(ReportRequest) -> ReportResponse,
        }
    }

    Cluster {
        on_leader {
            Revoke => revoke(RevokeRequest) -> RevokeResponse,
            RaiseFloor => raise_floor(RaiseFloorRequest) -> RaiseFloorResponse,
            AddNode => add_node(AddNodeRequest) -> AddNodeResponse,
            Promote => promote(PromoteRequest) -> PromoteResponse,
            RemoveNode => remove_node(RemoveNodeRequest) -> RemoveNodeResponse,
            TransferLeader => transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse,
        }
        by_hand {
            async fn status(
                &self,
                request: Request<v1::StatusRequest>,
            ) -> Result<Response<v1::StatusResponse>, Status> {
                self.answer_status(request)
            }

            async fn who_am_i(
                &self,
                request: Request<v1::WhoAmIRequest>,
            ) -> Result<Response<v1::WhoAmIResponse>, Status> {
                self.answer_who_am_i(request)
            }
        }
    }

    Membership {
        on_leader {
            UpdateNode,
            ReplaceNode => replace_node(ReplaceNodeRequest) -> ReplaceNodeResponse,
        }
        by_hand {
            async fn update_node(
                &self,
                request: Request<v1::UpdateNodeRequest>,
            ) -> Result<Response<v1::UpdateNodeResponse>, Status> {
                match request.get_ref().old_process_gone {
                    true => self.confirm_move(request).await,
                    false => self.call::<UpdateNode>(request).await,
                }
            }
        }
    }
}

const STATUS: &str = "Status";

impl Api {
    fn open_pipeline(
        &self,
        request: Request<Streaming<v1::PipelineRequest>>,
    ) -> Result<Response<PipelineResponses>, Status> {
        if let Some(access) = &self.access {
            let known = access.authorize(&CallOrigin::of(&request), "Pipeline", &[]);
            known.map_err(|refusal| self.failure_status(refusal))?;
        }
        Ok(Response::new(self.serve_pipeline(request)))
    }

    fn answer_status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let began = clock::now();
        let origin = CallOrigin::of(&request);
        self.authorize(&origin, STATUS, &mut request.into_inner())
            .map_err(|refusal| self.failure_status(refusal))?;
        let status = self.status();
        self.record_call(STATUS, clock::now().saturating_duration_since(began));
        Ok(Response::new(status))
    }

    fn answer_who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIResponse>, Status> {
        let origin = CallOrigin::of(&request);
        let caller = self.authorize(&origin, "WhoAmI", &mut request.into_inner());
        let caller = caller.map_err(|refusal| self.failure_status(refusal))?;
        let header = Some(self.current_header());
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call allocates its future and copies it.
    #[test]
    fn the_futures_of_frequent_calls_are_small() {
        fn size<'a, R, F>(_: impl Fn(&'a Api, R) -> F) -> usize {
            size_of::<F>()
        }
        let sizes = [
            size(Api::call::<Acquire>),
            size(Api::call::<Renew>),
            size(Api::call::<Release>),
        ];
        assert!(sizes.iter().all(|size| *size <= 3_584), "{sizes:?}");
    }

    /// Nodes of different versions forward calls to each other by these paths.
    #[test]
    fn paths_are_those_of_the_protocol() {
        assert_eq!(Watch::PATH, "/fencepost.v1.Issuer/Watch");
        assert_eq!(HighWater::PATH, "/fencepost.v1.Guard/HighWater");
        assert_eq!(RaiseFloor::PATH, "/fencepost.v1.Cluster/RaiseFloor");
    }
}
