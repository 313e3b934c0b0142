//! Builds request bodies from the guard's schemas, with one array as long as the caller wants.

use bytes::BufMut;
use protocol::Uuid;
use protocol::wire::WriteWire;

/// The name of the topic that exists, and of the group and the transactional id.
pub const NAME: &str = "a-name-that-is-known";

/// What the elements of the long array name.
#[derive(Clone, Copy, Debug)]
pub enum Names {
    /// Partition 0 of [`NAME`], again and again.
    Repeated { topic_id: Uuid },
    /// Something new each time. The names outside the array are long, for errors that quote them.
    Distinct,
}

enum Field {
    Plain(u8),
    /// `number` counts the arrays of a schema in the order in which they open.
    Array {
        number: usize,
        is_compact: bool,
        element: Vec<Field>,
    },
}

/// The fields of one version of a request, without its tagged fields.
pub struct Layout {
    fields: Vec<Field>,
    pub arrays: usize,
}

impl Layout {
    pub fn of(api_key: i16, version: i16) -> Layout {
        let schema = protocol::guard::request_schema(api_key, version).expect("a served version");
        let mut arrays = 0;
        let fields = parse(&mut schema.iter(), &mut arrays);
        Layout { fields, arrays }
    }

    /// A body in which the array `long` has `count` elements, and the others at most one.
    pub fn body(&self, long: usize, count: usize, names: Names) -> Vec<u8> {
        let mut writer = Writer { out: Vec::new(), long, count, names };
        writer.fields(&self.fields, None);
        writer.out
    }
}

/// Parses up to the next closing bracket.
fn parse(schema: &mut std::slice::Iter<'_, u8>, arrays: &mut usize) -> Vec<Field> {
    let mut fields = Vec::new();
    while let Some(&c) = schema.next() {
        match c {
            b']' | b'>' | b')' | b'}' => break,
            // A nullable struct has a marker, for which a true boolean serves.
            b'?' if schema.as_slice().starts_with(b"(") => fields.push(Field::Plain(b'b')),
            b'?' => {}
            b'(' => fields.extend(parse(schema, arrays)),
            b'{' => {
                parse(schema, &mut 0);
                fields.push(Field::Plain(c));
            }
            b'[' | b'<' => {
                while schema.next().is_some_and(|c| *c != b';') {}
                let number = *arrays;
                *arrays += 1;
                let element = parse(schema, arrays);
                fields.push(Field::Array { number, is_compact: c == b'<', element });
            }
            _ => fields.push(Field::Plain(c)),
        }
    }
    fields
}

struct Writer {
    out: Vec<u8>,
    long: usize,
    count: usize,
    names: Names,
}

impl Writer {
    /// `index` is the position in the long array, if the fields are inside it.
    fn fields(&mut self, fields: &[Field], index: Option<usize>) {
        for field in fields {
            match field {
                Field::Plain(kind) => self.plain(*kind, index),
                Field::Array { number, is_compact, element } if *number == self.long => {
                    self.out.put_array_len(*is_compact, Some(self.count));
                    (0..self.count).for_each(|index| self.fields(element, Some(index)));
                }
                Field::Array { is_compact, element, .. } => {
                    let count = usize::from(index.is_none() || !self.is_distinct());
                    self.out.put_array_len(*is_compact, Some(count));
                    (0..count).for_each(|_| self.fields(element, index));
                }
            }
        }
    }

    fn is_distinct(&self) -> bool {
        matches!(self.names, Names::Distinct)
    }

    fn plain(&mut self, kind: u8, index: Option<usize>) {
        let number = index.filter(|_| self.is_distinct()).unwrap_or(0);
        let out = &mut self.out;
        match (kind, self.names) {
            (b's' | b'S' | b'c' | b'C', names) => {
                let name = match (names, index) {
                    (Names::Repeated { .. }, _) => NAME.to_owned(),
                    (Names::Distinct, Some(index)) => format!("{index:020}"),
                    (Names::Distinct, None) => "u".repeat(249),
                };
                out.put_string(matches!(kind, b'c' | b'C'), &name);
            }
            (b'U', Names::Repeated { topic_id }) => out.put_slice(topic_id.as_bytes()),
            (b'U', Names::Distinct) => out.put_u128(number as u128 + 2),
            // True asks for every detail, and makes most changes a trial.
            (b'b', _) => out.put_u8(1),
            // The resource type of a topic.
            (b'1', _) => out.put_u8(2),
            (b'2' | b'H', _) => out.put_u16(1),
            (b'4', _) => out.put_u32(number as u32),
            (b'8' | b'F', _) => out.put_u64(0),
            (b'y' | b'Y' | b'R', _) => out.put_bytes_len(false, Some(0)),
            (b'z' | b'Z' | b'Q', _) => out.put_bytes_len(true, Some(0)),
            (b'{', _) => out.put_no_tags(true),
            _ => panic!("unknown schema character {}", kind as char),
        }
    }
}
