//! Methods for lock holders.

mod acquire;
mod early_grant;
mod grant_state;
mod outcome;
mod read;
mod release;
mod renew;
mod withdraw;

use fencepost_core::{grant::EndedHow, token::TokenValue};
use fencepost_issuer::LiveGrant;
use fencepost_proto::v1;

use crate::clock;

pub(in crate::api) use acquire::Acquire;
pub(in crate::api) use read::{Inspect, List};
pub(super) use read::{grant_message, list_page, revocation_message};
pub(in crate::api) use release::Release;
pub(in crate::api) use renew::Renew;
pub(in crate::api) use withdraw::Withdraw;

/// Returns the remaining lease as the holder may use it: at most the lease itself. Nodes wait a little
/// longer before they end a grant, because clocks differ.
fn remaining_ms(holding: &LiveGrant<'_>) -> u64 {
    let lease = holding.grant.lease().as_duration();
    clock::whole_ms(holding.remaining.min(lease))
}

/// For a caller that named the grant by its token value alone: term and index are left out.
pub(super) fn ended_message(token: TokenValue, how: EndedHow) -> v1::Ended {
    v1::Ended {
        token: Some(v1::Token {
            value: token.get(),
            ..v1::Token::default()
        }),
        how: v1::EndedHow::from(how).into(),
    }
}
