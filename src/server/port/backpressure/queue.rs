//! The order in which connections get their reads.

use std::collections::{BTreeMap, VecDeque, btree_map::Entry};

use tokio::sync::oneshot;

use super::HANDSHAKE_STEP_READS;

/// Connections that share their reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    /// The newest goes first, because its client is the least likely to have given up.
    NewHandshakes,
    /// In the order of their requests. Among new ones, a flood would bury them, and waste their first step.
    BegunHandshakes,
    /// The connections of one caller, in the order of their requests.
    Caller(u64),
}

#[derive(Debug, Default)]
pub(super) struct ReadQueue {
    /// Has only groups with requests.
    requests: BTreeMap<Group, VecDeque<oneshot::Sender<()>>>,
    /// The keys of `requests`, with the next one first.
    rotation: VecDeque<Group>,
}

impl ReadQueue {
    /// Dropping the result withdraws the request.
    pub(super) fn push(&mut self, group: Group) -> oneshot::Receiver<()> {
        let requests = self.requests.entry(group).or_insert_with(|| {
            self.rotation.push_back(group);
            VecDeque::new()
        });
        // During a flood, the oldest handshakes time out without ever being reached.
        while requests.front().is_some_and(oneshot::Sender::is_closed) {
            requests.pop_front();
        }
        let (start, started) = oneshot::channel();
        requests.push_back(start);
        started
    }

    /// Starts requests until they have used `count` reads. Returns whether requests remain.
    pub(super) fn start(&mut self, mut count: usize) -> bool {
        while count > 0
            && let Some(group) = self.rotation.pop_front()
            && let Entry::Occupied(mut requests) = self.requests.entry(group)
        {
            let next = match group {
                Group::NewHandshakes => requests.get_mut().pop_back(),
                Group::BegunHandshakes | Group::Caller(_) => requests.get_mut().pop_front(),
            };
            if next.is_some_and(|start| start.send(()).is_ok()) {
                count = count.saturating_sub(match group {
                    Group::NewHandshakes | Group::BegunHandshakes => HANDSHAKE_STEP_READS,
                    Group::Caller(_) => 1,
                });
            }
            if requests.get().is_empty() {
                requests.remove();
            } else {
                self.rotation.push_back(group);
            }
        }
        !self.rotation.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the positions of the requests in the order of their reads.
    fn order(groups: &[Group]) -> Vec<usize> {
        let mut queue = ReadQueue::default();
        let mut reads: Vec<_> = groups.iter().map(|group| queue.push(*group)).collect();
        let next = |_| {
            queue.start(1);
            let started = reads.iter_mut().position(|read| read.try_recv().is_ok());
            started.unwrap()
        };
        groups.iter().map(next).collect()
    }

    #[test]
    fn callers_alternate_however_many_connections_they_have() {
        let [busy, quiet] = [1, 2].map(Group::Caller);
        assert_eq!(order(&[busy, busy, busy, quiet, quiet]), [0, 3, 1, 4, 2]);
    }

    #[test]
    fn new_handshakes_count_as_one_caller_and_the_newest_goes_first() {
        let (new, caller) = (Group::NewHandshakes, Group::Caller(1));
        assert_eq!(order(&[new, new, new, caller]), [2, 3, 1, 0]);
    }

    #[test]
    fn withdrawn_requests_take_neither_reads_nor_memory() {
        let mut queue = ReadQueue::default();
        (0..1_000).for_each(|_| drop(queue.push(Group::NewHandshakes)));
        assert_eq!(queue.requests[&Group::NewHandshakes].len(), 1);
        let mut read = queue.push(Group::Caller(1));
        assert!(!queue.start(1));
        assert!(read.try_recv().is_ok());
    }
}
