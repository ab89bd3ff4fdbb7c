//! Limits what one pipeline stream can make the node hold.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    task::Context,
};

use futures_util::task::AtomicWaker;

use crate::{api::base::Priority, port::ConnectionBudget};

/// The limits of one `Pipeline`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PipelineLimits {
    /// Operations from when they are read until their response has been sent. At this limit the stream is
    /// not read. Large operations count as several.
    pub operations: usize,
    /// Acquires that wait in a queue, counted separately. Further ones are rejected.
    pub waits: usize,
}

/// The memory for one pipeline, in addition to what the port counts for every stream.
const PIPELINE_BYTES: usize = 8 << 10;

/// The capacity that an operation uses, from when it is read until its response has been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperationCost {
    Operations(usize),
    Wait,
}

#[derive(Debug)]
pub(super) struct PipelineUsage {
    budget: ConnectionBudget,
    /// Bytes of the budget that this stream holds.
    held: AtomicUsize,
    limits: PipelineLimits,
    operations: AtomicUsize,
    waits: AtomicUsize,
    /// The task is at the limit, and must be woken once there is capacity.
    is_blocked: AtomicBool,
    task: AtomicWaker,
}

impl PipelineUsage {
    pub(super) fn new(budget: ConnectionBudget, limits: PipelineLimits) -> Self {
        budget.reserve(PIPELINE_BYTES);
        PipelineUsage {
            budget,
            held: AtomicUsize::new(PIPELINE_BYTES),
            limits,
            operations: AtomicUsize::new(0),
            waits: AtomicUsize::new(0),
            is_blocked: AtomicBool::new(false),
            task: AtomicWaker::new(),
        }
    }

    /// Returns whether another request may be read. If not, the task is woken once it is worthwhile.
    pub(super) fn can_read(&self, context: &Context<'_>) -> bool {
        if self.has_capacity() {
            return true;
        }
        self.task.register(context.waker());
        self.is_blocked.store(true, Ordering::SeqCst);
        // Another thread may have released capacity before the flag was set.
        self.has_capacity()
    }

    fn has_capacity(&self) -> bool {
        self.operations.load(Ordering::SeqCst) < self.limits.operations
    }

    pub(super) fn has_memory(&self, bytes: usize, priority: Priority) -> bool {
        self.budget.has_room(bytes, priority == Priority::Normal)
    }

    /// Reserves capacity. An operation that was read is always accepted, so the last one may exceed the
    /// limit. A wait beyond the limit is not, and `Err` returns the limit.
    pub(super) fn reserve(&self, cost: OperationCost, bytes: usize) -> Result<(), usize> {
        match cost {
            OperationCost::Operations(size) => {
                self.operations.fetch_add(size, Ordering::SeqCst);
            }
            OperationCost::Wait if self.waits.load(Ordering::SeqCst) >= self.limits.waits => {
                return Err(self.limits.waits);
            }
            OperationCost::Wait => {
                self.waits.fetch_add(1, Ordering::SeqCst);
            }
        }
        self.reserve_bytes(bytes);
        Ok(())
    }

    pub(super) fn resize(&self, held: &mut usize, bytes: usize) {
        self.reserve_bytes(bytes);
        self.release_bytes(*held);
        *held = bytes;
    }

    fn reserve_bytes(&self, bytes: usize) {
        self.held.fetch_add(bytes, Ordering::SeqCst);
        self.budget.reserve(bytes);
    }

    fn release_bytes(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Ordering::SeqCst);
        self.budget.release(bytes);
    }

    pub(super) fn release(&self, cost: OperationCost, bytes: usize) {
        self.release_bytes(bytes);
        let remaining = match cost {
            OperationCost::Operations(size) => {
                self.operations.fetch_sub(size, Ordering::SeqCst) - size
            }
            OperationCost::Wait => {
                self.waits.fetch_sub(1, Ordering::SeqCst);
                return;
            }
        };
        // Do not wake the task for every response: at the limit this would switch tasks each time.
        let wake_below = self.limits.operations - self.limits.operations / 8;
        if remaining < wake_below && self.is_blocked.swap(false, Ordering::SeqCst) {
            self.task.wake();
        }
    }
}

impl Drop for PipelineUsage {
    fn drop(&mut self) {
        self.budget.release(*self.held.get_mut());
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        task::{Context, Wake, Waker},
        time::Duration,
    };

    use super::*;
    use crate::port::{Budget, BudgetLimits};

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn usage(operations: usize, waits: usize) -> PipelineUsage {
        PipelineUsage::new(
            ConnectionBudget::unlimited(),
            PipelineLimits { operations, waits },
        )
    }

    #[test]
    fn a_stream_at_its_limit_is_read_again_once_there_is_capacity() {
        let usage = usage(16, 1);
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let context = Context::from_waker(&waker);
        for _ in 0..15 {
            usage.reserve(OperationCost::Operations(1), 0).unwrap();
        }
        assert!(usage.can_read(&context));
        usage.reserve(OperationCost::Operations(5), 0).unwrap();
        assert!(!usage.can_read(&context));
        usage.release(OperationCost::Operations(5), 0);
        assert_eq!(
            woken.0.load(Ordering::SeqCst),
            0,
            "too little capacity to wake the task"
        );
        usage.release(OperationCost::Operations(1), 0);
        usage.release(OperationCost::Operations(1), 0);
        assert_eq!(woken.0.load(Ordering::SeqCst), 1);
        assert!(usage.can_read(&context));
    }

    #[test]
    fn a_dropped_stream_releases_its_memory() {
        let node = Budget::new(BudgetLimits {
            shared_bytes: PIPELINE_BYTES + 1_000,
            connection_bytes: 0,
            stall_timeout: Duration::MAX,
            stall_timeout_when_low: Duration::MAX,
        });
        let limits = PipelineLimits {
            operations: 16,
            waits: 1,
        };
        let usage = PipelineUsage::new(node.connection(), limits);
        usage.reserve(OperationCost::Operations(1), 600).unwrap();
        usage.reserve(OperationCost::Wait, 300).unwrap();
        usage.release(OperationCost::Wait, 300);
        let mut held = 600;
        usage.resize(&mut held, 900);
        let other = node.connection();
        assert!(!other.try_reserve(200, false));
        drop(usage);
        assert!(
            other.try_reserve(PIPELINE_BYTES + 1_000, false),
            "everything was released"
        );
    }

    #[test]
    fn waits_do_not_count_as_operations() {
        let usage = usage(1, 2);
        let context = Context::from_waker(Waker::noop());
        usage.reserve(OperationCost::Wait, 0).unwrap();
        usage.reserve(OperationCost::Wait, 0).unwrap();
        assert_eq!(usage.reserve(OperationCost::Wait, 0), Err(2));
        assert!(usage.can_read(&context));
        usage.release(OperationCost::Wait, 0);
        assert_eq!(usage.reserve(OperationCost::Wait, 0), Ok(()));
    }
}
