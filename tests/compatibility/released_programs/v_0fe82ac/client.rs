//! Calls of the old client that its examples do not make.

use std::time::Duration;

use fencepost::client::*;
use fencepost::fence::{EqualTokens, Guard as _};
use fencepost::grant::{EndedHow, LeftHow, Ttl};
use fencepost_testing::waiting::TIMEOUT;
use tokio::time::timeout;

use super::{TestResult, start_node};

#[tokio::test]
async fn a_hold_refuses_other_holders_and_supersedes_the_same_one() -> TestResult {
    let node = start_node().await;
    let client = Client::connect([node.endpoints()], Options::default())?;
    let (resource, me, you) = ("report".parse()?, "me".parse()?, "you".parse()?);
    let ttl = Ttl::try_from(Duration::from_secs(600))?;
    let first = client.hold(&resource, &me).ttl(ttl).await?.held()?;
    assert_eq!(first.holder(), &me);
    assert!(first.acquired().lease > Duration::from_secs(500));

    let refused = client.hold(&resource, &you).await?.held();
    assert!(matches!(refused, Err(NotHeld::Refused(by)) if by.holder.as_ref() == Some(&me)));

    let second = client.hold(&resource, &me).await?.held()?;
    let register = client.register(EqualTokens::MayWriteAgain);
    register.admit(second.sequencer()).await?.admitted()?;
    assert!(register.admit(first.sequencer()).await?.admitted().is_err());
    let outcome = first.release().await?;
    assert!(matches!(
        outcome,
        ReleaseOutcome::Ended(Ended {
            how: EndedHow::Superseded,
            ..
        })
    ));

    let lost = second.lost();
    second.release().await?;
    assert_eq!(lost.await.how(), LostHow::Released);
    Ok(())
}

#[tokio::test]
async fn single_calls_have_the_old_outcomes() -> TestResult {
    let node = start_node().await;
    let client = Client::connect_in(
        Surroundings::default(),
        [node.endpoints()],
        Options::default(),
    )?;
    let (resource, me, ttl) = ("report".parse()?, "me".parse()?, Ttl::default());
    let held = match client.acquire(&resource, &me, ttl).await? {
        AcquireOutcome::Granted(acquired) => client.keep(acquired),
        other => panic!("{other:?}"),
    };

    let mut ask = client.ask(resource.clone(), "you".parse()?, ttl);
    let outcome = client.acquire_with(&mut ask).await?;
    assert!(matches!(outcome, AcquireOutcome::Held(by) if by.holder.as_ref() == Some(&me)));

    let mut ask = client.ask(resource.clone(), "you".parse()?, ttl);
    assert_eq!(
        client.withdraw(&mut ask).await?,
        WithdrawOutcome::Left(LeftHow::Withdrawn)
    );

    drop(held);
    client.settled().await;
    timeout(TIMEOUT, client.until_free(&resource)).await??;
    Ok(())
}
