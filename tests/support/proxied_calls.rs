//! The single calls that reach a [`StreamProxy`](crate::stream_proxy::StreamProxy). A test counts them, holds them back
//! or fails them, by their method and their resource or prefix.

use std::{collections::HashMap, sync::Mutex};

use bytes::{BufMut as _, BytesMut};
use fencepost_proto::v1::{InspectRequest, ListRequest, WatchRequest, watch_request::What};
use prost::Message;
use tokio::sync::watch;
use tonic::Status;

use crate::{proxy::Direction, waiting::wait_until};

/// The method, and the resource or prefix.
type Key = (String, String);

#[derive(Default)]
pub struct ProxiedCalls {
    seen: Mutex<HashMap<Key, Vec<ProxiedCall>>>,
    faults: watch::Sender<HashMap<Key, CallFault>>,
    page_sizes: Mutex<HashMap<Key, u32>>,
}

#[derive(Clone)]
pub enum CallFault {
    Hold(Direction),
    /// The call ends with this status. A new one does not reach the node.
    End(Status),
}

#[derive(Clone)]
pub struct ProxiedCall {
    request: Vec<u8>,
    /// The proxy has sent a message to the caller.
    pub is_answered: bool,
    pub is_open: bool,
}

impl ProxiedCall {
    pub fn request<M: Message + Default>(&self) -> M {
        M::decode(&self.request[..]).unwrap()
    }
}

impl ProxiedCalls {
    /// The calls so far, in order. Each attempt is one.
    pub fn of(&self, method: &str, resource: &str) -> Vec<ProxiedCall> {
        let (seen, key) = (self.seen.lock().unwrap(), (method.into(), resource.into()));
        seen.get(&key).cloned().unwrap_or_default()
    }

    pub fn count(&self, method: &str, resource: &str) -> usize {
        self.of(method, resource).len()
    }

    pub async fn wait_for(&self, count: usize, method: &str, resource: &str) {
        let what = format!("the proxy has seen {count} calls of {method} for {resource}");
        wait_until(&what, || self.count(method, resource) >= count).await;
    }

    /// The fault applies to open and to new calls, until [`Self::heal`].
    pub fn inject(&self, method: &str, resource: &str, fault: CallFault) {
        self.faults.send_modify(|faults| {
            faults.insert((method.into(), resource.into()), fault);
        });
    }

    /// Ends all faults, and forwards what was held back.
    pub fn heal(&self) {
        self.faults.send_modify(HashMap::clear);
    }

    /// Like [`Self::heal`], for one fault.
    pub fn heal_only(&self, method: &str, resource: &str) {
        let key = (method.to_owned(), resource.to_owned());
        self.faults.send_modify(|faults| {
            faults.remove(&key);
        });
    }

    /// Replaces the page size in each later List of `prefix`.
    pub fn set_page_size(&self, prefix: &str, size: u32) {
        let key = ("List".to_owned(), prefix.to_owned());
        self.page_sizes.lock().unwrap().insert(key, size);
    }

    pub(crate) fn begin(&self, method: &str, request: &[u8]) -> OpenCall<'_> {
        let resource = resource_of(method, request).unwrap_or_default();
        let key = (method.to_owned(), resource);
        let mut seen = self.seen.lock().unwrap();
        let same = seen.entry(key.clone()).or_default();
        same.push(ProxiedCall {
            request: request.to_vec(),
            is_answered: false,
            is_open: true,
        });
        OpenCall {
            calls: self,
            key,
            index: same.len() - 1,
        }
    }
}

fn resource_of(method: &str, request: &[u8]) -> Option<String> {
    match method {
        // These requests begin with the same fields.
        "Acquire" | "Inspect" | "Release" | "Resume" | "Withdraw" => {
            Some(InspectRequest::decode(request).ok()?.resource)
        }
        "List" => Some(ListRequest::decode(request).ok()?.prefix),
        "Watch" => match WatchRequest::decode(request).ok()?.what? {
            What::Resource(name) | What::Prefix(name) => Some(name),
        },
        _ => None,
    }
}

/// Dropping it records the end of the call.
pub(crate) struct OpenCall<'a> {
    calls: &'a ProxiedCalls,
    key: Key,
    index: usize,
}

impl OpenCall<'_> {
    /// Applies [`ProxiedCalls::set_page_size`]. The message begins with gRPC's flag for compression and its length.
    pub(crate) fn rewrite(&self, message: &mut BytesMut) {
        if let Some(&size) = self.calls.page_sizes.lock().unwrap().get(&self.key) {
            let mut request = ListRequest::decode(&message[5..]).unwrap();
            request.page_size = size;
            message.truncate(1);
            message.put_u32(u32::try_from(request.encoded_len()).unwrap());
            message.extend_from_slice(&request.encode_to_vec());
        }
    }

    /// Waits while the test holds this direction back.
    pub(crate) async fn may_pass(&self, direction: Direction) {
        self.wait_for_fault(|fault| match fault {
            Some(CallFault::Hold(held)) if *held == direction => None,
            _ => Some(()),
        })
        .await;
    }

    /// Waits until the test ends the call.
    pub(crate) async fn failure(&self) -> Status {
        self.wait_for_fault(|fault| match fault? {
            CallFault::End(status) => Some(status.clone()),
            CallFault::Hold(_) => None,
        })
        .await
    }

    async fn wait_for_fault<T>(&self, select: impl Fn(Option<&CallFault>) -> Option<T>) -> T {
        let mut faults = self.calls.faults.subscribe();
        loop {
            if let Some(value) = select(faults.borrow_and_update().get(&self.key)) {
                return value;
            }
            faults.changed().await.unwrap();
        }
    }

    pub(crate) fn record(&self, change: impl FnOnce(&mut ProxiedCall)) {
        let mut seen = self.calls.seen.lock().unwrap();
        change(&mut seen.get_mut(&self.key).unwrap()[self.index]);
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        self.record(|call| call.is_open = false);
    }
}
