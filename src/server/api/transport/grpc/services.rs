//! The table of all methods of the gRPC services.
//!
//! To add a method that the leader executes, implement [`Method`](crate::api::methods::Method) for a type, and add a row to
//! `on_leader`. The row serves the method, forwards it and measures it. Without the row, neither the service nor the
//! `Method` compiles. The type must have the method's name in the protocol, because other nodes and metrics see it.
//!
//! Streams, and methods that each node answers itself, are written `by_hand`. If such a method needs the leader for one
//! step, that step is a row without a function.

use std::time::Duration;

use fencepost_proto::v1::{
    self, callers_server::Callers, cluster_server::Cluster, guard_server::Guard,
    issuer_server::Issuer, locks_server::Locks, membership_server::Membership,
    tickets_server::Tickets,
};
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::{STATUS, watch::WatchResponses};
use crate::{
    api::{
        methods::{
            Declared, Method,
            cluster::{
                AddNode, BeginRevocation, Finalize, FormCluster, Promote, RaiseFloor, RemoveNode,
                ReplaceNode, Revoke, TransferLeader, UpdateNode,
            },
            guard::{Admit, HighWater, Report},
            issuer::{Acquire, Inspect, List, Release, Renew, Withdraw},
            list_callers::ListCallers,
            locks::{Describe, History, ListContended, ListLocks},
            tickets::Resume,
            watch::CurrentIndex as Watch,
        },
        transport::{Api, pipeline::PipelineResponses},
    },
    raft::{ForwardResult, ForwardedCall},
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

                fn header(response: &mut <Self as Method>::Response) -> &mut Option<v1::ResponseHeader> {
                    &mut response.header
                }
            })*
        )*

        /// The names of the services, as health checks ask for them.
        pub(crate) const SERVICE_NAMES: &[&str] = &[$(concat!("fencepost.v1.", stringify!($service))),*];

        /// The methods whose metrics exist before their first call.
        pub(in crate::api::transport) const MEASURED: &[&str] = &[$($($method::NAME,)*)* STATUS];

        /// Executes a forwarded call. Fails with the path if there is no such method.
        pub(in crate::api::transport) async fn execute_forwarded(
            api: &Api,
            call: ForwardedCall,
            remaining: Duration,
        ) -> Result<ForwardResult, String> {
            let ForwardedCall { method, caller, body } = call;
            match method.as_str() {
                $($($method::PATH => Ok(api.path.router.handle_forwarded::<$method>(&caller, body, remaining).await),)*)*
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

    Tickets {
        on_leader {
            Resume => resume(ResumeRequest) -> ResumeResponse,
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
            BeginRevocation => begin_revocation(BeginRevocationRequest) -> BeginRevocationResponse,
            Finalize => finalize(FinalizeRequest) -> FinalizeResponse,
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
            FormCluster => form_cluster(FormClusterRequest) -> FormClusterResponse,
            UpdateNode => update_node(UpdateNodeRequest) -> UpdateNodeResponse,
            ReplaceNode => replace_node(ReplaceNodeRequest) -> ReplaceNodeResponse,
        }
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
