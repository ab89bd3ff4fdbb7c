//! Short leases that must survive.

use std::time::{Duration, Instant};

use fencepost_proto::v1;

use crate::nodes::{Nodes, acquire, expect_token, renew};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn a_lease_that_is_renewed_does_not_end() {
    let nodes = Nodes::start(1).await;
    let mut issuer = nodes.issuer(0);
    let token = expect_token(&mut issuer, acquire("r", "a", 1_500)).await;
    let began = Instant::now();
    while began.elapsed() < Duration::from_millis(3_200) {
        let items = vec![renew("r", "a", token)];
        let renewed = issuer.renew(v1::RenewRequest { items }).await.unwrap();
        let outcome = renewed.into_inner().outcomes.remove(0).outcome;
        assert_eq!(
            outcome,
            Some(v1::renew_outcome::Outcome::Renewed(v1::Renewed {
                lease_ms: 1_500
            }))
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
