//! A payment service over HTTP that supports idempotency keys, and does not know about tokens.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use fencepost_testing::waiting::wait_until;
use tokio::{net::TcpListener, task::JoinHandle};

/// The state of the service. `log` has everything that arrived, in order, including the notes of the workers.
#[derive(Default)]
struct LedgerState {
    answers: HashMap<String, (String, String)>,
    payments: Vec<String>,
    log: Vec<String>,
}

/// The service, which ends with the test.
pub(crate) struct Ledger {
    pub(crate) address: String,
    state: Arc<Mutex<LedgerState>>,
    task: JoinHandle<()>,
}

impl Drop for Ledger {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Ledger {
    pub(crate) async fn start() -> Self {
        let state: Arc<Mutex<LedgerState>> = Arc::default();
        let router = Router::new()
            .route("/payments", post(pay))
            .route("/notes", post(note))
            .with_state(Arc::clone(&state));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let task = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self {
            address,
            state,
            task,
        }
    }

    /// The payments that were made.
    pub(crate) fn payments(&self) -> Vec<String> {
        self.state.lock().unwrap().payments.clone()
    }

    /// Everything that arrived, in order.
    pub(crate) fn log(&self) -> Vec<String> {
        self.state.lock().unwrap().log.clone()
    }

    /// Waits until one of these lines has arrived.
    pub(crate) async fn wait_for(&self, these: &[&str]) {
        wait_until(&format!("one of {these:?} arrives"), || {
            self.log().iter().any(|line| these.contains(&line.as_str()))
        })
        .await;
    }
}

type Shared = State<Arc<Mutex<LedgerState>>>;

/// Pays once for each key. The same key with another request is an error of the caller.
async fn pay(State(state): Shared, headers: HeaderMap, body: String) -> (StatusCode, String) {
    let header = |name: &str| headers[name].to_str().unwrap().to_owned();
    let mut state = state.lock().unwrap();
    state.log.push(format!("call by {}", header("x-worker")));
    if let Some((paid_for, answer)) = state.answers.get(&header("idempotency-key")) {
        return match *paid_for == body {
            true => (StatusCode::OK, answer.clone()),
            false => (
                StatusCode::UNPROCESSABLE_ENTITY,
                "another request".to_owned(),
            ),
        };
    }
    state.payments.push(body.clone());
    let answer = format!("payment {}", state.payments.len());
    let entry = (body, answer.clone());
    state.answers.insert(header("idempotency-key"), entry);
    (StatusCode::OK, answer)
}

async fn note(State(state): Shared, text: String) {
    state.lock().unwrap().log.push(text);
}
