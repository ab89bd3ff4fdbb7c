//! A proxy in front of a node's peer port that can cut its connections.

use std::sync::Arc;

use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinHandle,
};

/// Forwards connections to a node until it is cut. It then drops all connections and forwards no new ones.
/// Connecting still works, as with a stopped process.
pub(crate) struct PartitionProxy {
    pub(crate) address: String,
    is_connected: Arc<watch::Sender<bool>>,
    accept_task: JoinHandle<()>,
}

impl PartitionProxy {
    /// Starts a proxy in front of `target`.
    pub(crate) async fn start(target: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let is_connected = Arc::new(watch::Sender::new(true));
        let state = Arc::clone(&is_connected);
        let accept_task = tokio::spawn(async move {
            while let Ok((incoming, _)) = listener.accept().await {
                tokio::spawn(forward(incoming, target.clone(), state.subscribe()));
            }
        });
        Self {
            address,
            is_connected,
            accept_task,
        }
    }

    pub(crate) fn cut(&self) {
        self.is_connected.send_replace(false);
    }

    pub(crate) fn heal(&self) {
        self.is_connected.send_replace(true);
    }
}

impl Drop for PartitionProxy {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

async fn forward(mut incoming: TcpStream, target: String, mut is_connected: watch::Receiver<bool>) {
    if !*is_connected.borrow() {
        // What is sent during the partition is lost. The node would otherwise receive the entries that it is to miss.
        drop(is_connected.wait_for(|is_connected| *is_connected).await);
        return;
    }
    let Ok(mut outgoing) = TcpStream::connect(target).await else {
        return;
    };
    incoming.set_nodelay(true).unwrap();
    outgoing.set_nodelay(true).unwrap();
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut incoming, &mut outgoing) => {}
        _ = is_connected.wait_for(|is_connected| !*is_connected) => {}
    }
}
