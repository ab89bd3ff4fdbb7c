//! Steps whose subject is a deadline that a test cannot extend, such as the 2 s for which a waiter keeps its position.
//!
//! A correct client misses such a deadline if the machine stalls. A client that lacks the mechanism misses it every
//! time, as [`wrong`](super::wrong) shows. So a client must meet it in one of a few trials. What must hold on a stalled
//! machine too is an assertion inside the trial, and fails the test at once.

pub(super) const TRIALS: usize = 5;

/// The error says how the client missed the deadline.
pub(super) type Trial = Result<(), String>;

pub(super) async fn meets_deadline(what: &str, mut trial: impl AsyncFnMut() -> Trial) {
    let mut misses = Vec::new();
    while let Err(miss) = trial().await {
        println!("missed a deadline: {what}: {miss}");
        misses.push(miss);
        assert!(
            misses.len() < TRIALS,
            "{what}: all trials failed: {misses:#?}"
        );
    }
}
