//! Measures the memory that a parser allocates.

/// Runs `parse`, and panics if this thread had more than `bytes_max` allocated for it at any moment. A growing buffer
/// counts with both its old and its new size.
#[track_caller]
pub(crate) fn within<T>(bytes_max: usize, parse: impl FnOnce() -> T) -> T {
    let mut result = None;
    let peak = allocation_counter::measure(|| result = Some(parse())).bytes_max;
    assert!(
        peak <= bytes_max as u64,
        "the parser allocated {peak} bytes, and the limit for this input is {bytes_max}"
    );
    result.unwrap()
}

/// Returns the usual limit: `factor` bytes for each byte of the input, and room for an error message.
pub(crate) fn limit(factor: usize, input: &[u8]) -> usize {
    factor * input.len() + 1024
}
