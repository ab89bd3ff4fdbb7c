//! Converts inputs to the bytes that a parser reads.

/// Separates the pieces of an input. Unlike a length, it stays valid when a mutation inserts or removes bytes.
pub(crate) const SEPARATOR: &[u8] = b"\n--\n";

/// Stands for the correct CRC-32C in text, as eight hexadecimal digits.
pub(crate) const CHECKSUM: &str = "########";

pub(crate) fn pieces(mut input: &[u8]) -> Vec<&[u8]> {
    let mut pieces = Vec::new();
    while let Some(at) = find(input, SEPARATOR) {
        pieces.push(&input[..at]);
        input = &input[at + SEPARATOR.len()..];
    }
    pieces.push(input);
    pieces
}

pub(crate) fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    let mut windows = bytes.windows(part.len());
    windows.position(|window| window[0] == part[0] && window == part)
}

/// Converts a checksum or a length at the beginning of `field` between its real form and its form in an input.
pub(crate) fn xor(field: &mut [u8], correct: &[u8]) {
    for (byte, correct) in field.iter_mut().zip(correct) {
        *byte ^= correct;
    }
}

/// Replaces the placeholder at `at` by a checksum.
pub(crate) fn fill_in(text: &mut [u8], at: usize, checksum: u32) {
    text[at..][..CHECKSUM.len()].copy_from_slice(format!("{checksum:08x}").as_bytes());
}

pub(crate) fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
