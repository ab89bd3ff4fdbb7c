//! Waiters that leave, return in time, or come in thousands.

mod failover;
mod leaving;
mod limits;
mod pipelined;
mod reconnecting;
