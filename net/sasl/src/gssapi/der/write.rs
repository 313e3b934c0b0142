//! Encodes DER elements. Each function returns a complete element.

use super::{tag, time};

pub fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut out = vec![tag];
    match u8::try_from(content.len()) {
        Ok(short @ 0..=0x7f) => out.push(short),
        _ => {
            let digits = &content.len().to_be_bytes()[content.len().leading_zeros() as usize / 8..];
            out.push(0x80 | digits.len() as u8);
            out.extend(digits);
        }
    }
    out.extend(content);
    out
}

pub fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    element(tag::SEQUENCE, &elements.concat())
}

/// `[number] EXPLICIT` around an element.
pub fn field(number: u8, inner: &[u8]) -> Vec<u8> {
    element(tag::explicit(number), inner)
}

pub fn octets(content: &[u8]) -> Vec<u8> {
    element(tag::OCTET_STRING, content)
}

pub fn integer(value: i64) -> Vec<u8> {
    let sign_bits = value.leading_zeros().max(value.leading_ones()) as usize;
    element(tag::INTEGER, &value.to_be_bytes()[(sign_bits - 1) / 8..])
}

/// # Panics
/// With fewer than two arcs.
pub fn oid(arcs: &[u64]) -> Vec<u8> {
    let mut content = Vec::new();
    for arc in [arcs[0] * 40 + arcs[1]].iter().chain(&arcs[2..]) {
        let high = (1..10).rev().map(|digit| arc >> (7 * digit)).skip_while(|high| *high == 0);
        content.extend(high.map(|high| high as u8 | 0x80));
        content.push(*arc as u8 & 0x7f);
    }
    element(tag::OID, &content)
}

pub fn generalized_time(seconds: i64) -> Vec<u8> {
    element(tag::GENERALIZED_TIME, time::format(seconds).as_bytes())
}
