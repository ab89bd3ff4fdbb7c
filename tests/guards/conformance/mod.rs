//! Tests of the conformance kit with faulty guards, and of all built-in guards with the kit.

mod builtin_guards;
mod databases;
mod dialects;
mod faulty_guards;
mod grpc;
mod http_service;
mod reports;
#[cfg(feature = "system")]
mod server_restarts;
mod stores;
mod test_store;
