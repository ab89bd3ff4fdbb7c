//! The conformance suite for client libraries: the same cases for each language, against real nodes.
//!
//! The suite controls a library through its [`driver`], a small program that reads commands and prints events.
//!
//! ```sh
//! .ci/clients/go build
//! tests/system/run --test system-cluster languages::go::
//! ```
//!
//! To test a new client, write a driver and run it in the place of the Rust one:
//!
//! ```sh
//! FENCEPOST_TEST_DRIVER=/path/to/driver tests/system/run --test system-cluster languages::rust::
//! ```
//!
//! With `FENCEPOST_TEST_SINGLE_CALLS=1`, the clients use no streams. A client that has none needs this variable, and
//! `--skip streams`.
//!
//! A JVM is expensive to start, so each case runs several steps with one driver and one cluster. Steps judge by the
//! order of events. Those whose subject is a deadline of the protocol run as [`trials`].

mod basics;
mod busy_or_outage;
mod cleanup;
mod closing;
mod commands;
mod contention;
mod driver;
mod early_grants;
mod endpoints;
mod events;
mod failover;
mod fake_nodes;
mod fixture;
mod following;
mod hand_over;
mod host;
mod language;
mod loss;
mod many_locks;
mod members;
mod memory;
mod minimum;
mod mixed;
mod names;
mod network;
mod outage;
mod owners;
mod pinned;
mod programs;
mod recall;
mod revocation;
mod rotation;
mod routing;
mod rust_driver;
mod scheduled;
mod security;
mod settings;
mod several;
mod several_calls;
mod shared;
mod slot_calls;
mod slot_marks;
mod slots;
mod slow_node;
mod streams;
mod throttling;
mod ticket_faults;
mod tickets;
mod time_to_stop;
mod timeouts;
mod trials;
mod workload_identity;
mod wrong;

pub(crate) use language::reserve_core;

/// Declares a test for each case, named after its function.
macro_rules! cases {
    ($language:ident, $($file:ident::$case:ident),+) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
        async fn $case() {
            super::$file::$case(super::language::$language).await;
        }
    )+};
}

/// The cases for every client, except for `basics`.
macro_rules! long_cases {
    ($language:ident) => {
        cases! {
            $language,
            cleanup::cleanup, following::holders, hand_over::hand_over, host::busy_host,
            endpoints::one_endpoint, endpoints::two_clusters, pinned::pinned_client_recovers, routing::routing,
            slow_node::slow_node, recall::recalled_waiter,
            failover::failed_nodes, failover::many_leases_on_five_nodes,
            loss::lost_locks, revocation::pending_revocations, time_to_stop::time_to_stop,
            network::bad_network, outage::all_nodes_down, security::tls_and_access,
            several::several_resources, slot_marks::late_holder_of_a_slot, slots::semaphores,
            several_calls::calls_for_several, slot_calls::calls_for_slots,
            shared::shared_locks, shared::calls_for_shared_locks, shared::shared_beside_plain,
            events::events, scheduled::scheduled_jobs, throttling::throttling,
            tickets::tickets, ticket_faults::tickets_on_a_bad_network, timeouts::timeout_of_one_hold,
            members::unused_members, members::member_with_a_wrong_certificate,
            names::one_name_for_all_nodes, names::one_name_with_tls, names::unreliable_lookups,
            names::another_cluster_at_an_old_address, busy_or_outage::an_outage_is_not_a_busy_lock,
            many_locks::many_locks, many_locks::thousands_of_waiters,
            early_grants::early_grants, early_grants::hand_over_across_zones, closing::closing_with_running_work,
            memory::in_memory, memory::outage_in_memory, memory::shared_locks_in_memory, memory::scheduled_jobs_in_memory
        }
    };
}

/// All cases for a package in `clients/`, and the given ones.
macro_rules! package_cases {
    ($language:ident $(, $file:ident::$case:ident)*) => {
        long_cases! { $language }
        cases! {
            $language,
            basics::basics, programs::example, programs::service
            $(, $file::$case)*
        }
    };
}

mod rust {
    use super::language::{BE_DRIVER, RUST};

    /// Also the entry point of the Rust driver: the test binary starts itself.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn basics() {
        match std::env::var_os(BE_DRIVER) {
            Some(_) => {
                tracing_subscriber::fmt()
                    .with_writer(std::io::stderr)
                    .init();
                super::rust_driver::run().await;
            }
            None => super::basics::basics(RUST).await,
        }
    }

    long_cases! { RUST }
    cases! { RUST, slow_node::slow_handshake, streams::streams, many_locks::closing_with_many_locks }
}

mod go {
    package_cases! { GO, streams::streams, many_locks::closing_with_many_locks }
}

mod java {
    package_cases! { JAVA, programs::shedlock, streams::streams, many_locks::closing_with_many_locks }
}

/// Only `python_async` has `closing_with_many_locks`: on a busy machine, its 2,048 threads cannot end within the timeout.
mod python {
    package_cases! {
        PYTHON,
        basics::fork, streams::streams, programs::wsgi_service, programs::django_service
    }
}

mod python_async {
    cases! {
        PYTHON_ASYNC,
        basics::basics, loss::lost_locks, network::bad_network, several::several_resources, slots::semaphores,
        cleanup::cleanup, following::holders, hand_over::hand_over, host::busy_host, memory::in_memory, memory::outage_in_memory,
        tickets::tickets, ticket_faults::tickets_on_a_bad_network, timeouts::timeout_of_one_hold,
        several_calls::calls_for_several, slot_calls::calls_for_slots,
        slow_node::slow_node, recall::recalled_waiter, time_to_stop::time_to_stop,
        shared::shared_locks, shared::calls_for_shared_locks, memory::shared_locks_in_memory,
        shared::shared_beside_plain, memory::scheduled_jobs_in_memory,
        outage::all_nodes_down, scheduled::scheduled_jobs, security::tls_and_access,
        pinned::pinned_client_recovers, busy_or_outage::an_outage_is_not_a_busy_lock,
        closing::closing_with_running_work, revocation::pending_revocations, early_grants::early_grants,
        many_locks::many_locks, many_locks::thousands_of_waiters, many_locks::closing_with_many_locks
    }
}

mod typescript {
    package_cases! {
        TYPESCRIPT,
        programs::fastify_service, streams::streams, many_locks::closing_with_many_locks
    }
}
