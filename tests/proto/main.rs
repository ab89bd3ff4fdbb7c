//! Tests the generated protocol code.

mod buffers;
mod generated;
