//! Makes the authority of a gRPC target with several addresses valid.
//!
//! For `ipv4:10.0.0.1:8082,10.0.0.2:8082`, gRPC's C core sends the whole list as `:authority`. `h2`
//! resets such a stream and has no option against that. The C core writes the header without
//! Huffman coding, so it can be changed in place: all after the first port becomes zeros. The length
//! must stay, because both sides count it in their HPACK tables. Only header frames are changed.

const PREFACE_BYTES: usize = 24;
const FRAME_HEADER_BYTES: usize = 9;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
/// With its length, which is a line feed and thus in no header's value.
const NAME: &[u8] = b"\x0a:authority";
/// A length of this or more continues in the next byte.
const LONG: u8 = 0x7f;

/// Follows the frames of a connection, however its reads cut them.
pub(super) struct AddressLists {
    frame_header: Vec<u8>,
    payload_left: usize,
    has_fields: bool,
    state: State,
}

/// The numbers are the bytes of the name that have matched, or those that are left of the value.
#[derive(Clone, Copy)]
enum State {
    Name(usize),
    Length,
    LongLength { sum: usize, shift: u32 },
    Host(usize),
    Port(usize),
    Rest(usize),
}

impl AddressLists {
    pub fn new() -> AddressLists {
        let (frame_header, state) = (Vec::with_capacity(FRAME_HEADER_BYTES), State::Name(0));
        AddressLists { frame_header, payload_left: PREFACE_BYTES, has_fields: false, state }
    }

    /// `bytes` are the next ones from the client.
    pub fn repair(&mut self, mut bytes: &mut [u8]) {
        loop {
            let (payload, rest) = bytes.split_at_mut(self.payload_left.min(bytes.len()));
            self.payload_left -= payload.len();
            if self.has_fields {
                self.state = payload.iter_mut().fold(self.state, State::step);
            }
            let Some((byte, rest)) = rest.split_first_mut() else { return };
            self.frame_header.push(*byte);
            if let [high, middle, low, kind, _, _, _, _, _] = self.frame_header[..] {
                self.payload_left = u32::from_be_bytes([0, high, middle, low]) as usize;
                self.has_fields = matches!(kind, HEADERS | CONTINUATION);
                self.frame_header.clear();
            }
            bytes = rest;
        }
    }
}

impl State {
    fn step(self, byte: &mut u8) -> State {
        use State::{Host, Length, LongLength, Name, Port, Rest};
        match (self, *byte) {
            (Name(at), next) if next == NAME[at] && at + 1 == NAME.len() => Length,
            (Name(at), next) if next == NAME[at] => Name(at + 1),
            (Length, length @ ..LONG) => Host(length.into()),
            (Length, LONG) => LongLength { sum: LONG.into(), shift: 0 },
            (LongLength { sum, shift: shift @ ..=7 }, next) => {
                let sum = sum + (usize::from(next & LONG) << shift);
                if next > LONG { LongLength { sum, shift: shift + 7 } } else { Host(sum) }
            }
            (Name(_) | Length | LongLength { .. } | Host(0) | Port(0) | Rest(0), next) => {
                Name((next == NAME[0]).into())
            }
            (Port(left), b',') | (Rest(left), _) => {
                *byte = b'0';
                Rest(left - 1)
            }
            (Host(left), b':') | (Port(left), b':' | b'0'..=b'9') => Port(left - 1),
            (Host(left) | Port(left), _) => Host(left - 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, length: &[u8], authority: &str) -> Vec<u8> {
        let payload = [b"@", NAME, length, authority.as_bytes(), b"@\x01a\x04b:1,"].concat();
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, 4, 0, 0, 0, 1], &payload].concat()
    }

    #[test]
    fn only_a_list_in_a_header_frame_changes_wherever_the_reads_end() {
        let long = ["a:1,".repeat(75), format!("a:1{}", "0".repeat(297))];
        for (length, sent, repaired) in [
            (&[15][..], "[::1]:1,[::2]:1", "[::1]:100000000"),
            (&[LONG, 0xad, 1], &long[0], &long[1]),
            (&[5], "a,b:1", "a,b:1"),
        ] {
            let with = |authority| {
                let frames = [frame(0, length, sent), frame(HEADERS, length, authority)].concat();
                [vec![1; PREFACE_BYTES], frames.repeat(2)].concat()
            };
            for read_bytes in [1, 7, 10_000] {
                let (mut bytes, mut lists) = (with(sent), AddressLists::new());
                bytes.chunks_mut(read_bytes).for_each(|read| lists.repair(read));
                assert_eq!(bytes, with(repaired));
            }
        }
    }
}
