//! Random JSON Schemas in several spellings, and random JSON text.

use schemas::{Budget, Schema, SchemaType};

use super::random::{Random, SEEDS};

/// `shape` decides the constraints, `notes` the descriptions, and `spelling` how both are written.
struct Generator {
    shape: Random,
    notes: Random,
    spelling: Random,
}

impl Generator {
    fn schema(&mut self, depth: usize) -> String {
        let note = self.notes.text();
        let mut members = vec![format!("\"description\":{}", self.spelling.spell_text(&note))];
        let kinds = if depth == 0 { 4 } else { 12 };
        let mut chosen = [0; 3].map(|_| self.shape.below(kinds)).to_vec();
        chosen.sort_unstable();
        chosen.dedup();
        members.extend(chosen.into_iter().map(|kind| self.keywords(kind, depth.saturating_sub(1))));
        self.spelling.spell_list('{', &members, '}')
    }

    fn keywords(&mut self, kind: usize, depth: usize) -> String {
        let (number, text) = (self.shape.double(), self.shape.text());
        let template = match kind {
            0 => {
                self.shape.pick(&["'type':'string'", "'type':['object','null']", "'type':'array'"])
            }
            1 => return format!("\"maximum\":{}", self.spelling.spell_double(number)),
            2 => return format!("\"enum\":[{}]", self.spelling.spell_text(&text)),
            3 => self.spelling.pick(&["'maxLength':10", "'maxLength':1e1", "'maxLength':10.0"]),
            4 => "'properties':{'a':?,'b':{'$ref':'#'}},'required':['a']",
            5 => self.shape.pick(&["'items':?", "'items':[?]", "'contains':?,'maxContains':2"]),
            6 => self.shape.pick(&["'if':?,'then':?", "'if':?,'then':?,'else':?"]),
            7 => self.shape.pick(&["'oneOf':[?,?]", "'oneOf':[?,{'anyOf':[?,?]}]"]),
            8 => "'anyOf':[?,?]",
            9 => "'allOf':[?,?]",
            10 => "'not':?",
            _ => self.shape.pick(&["'propertyNames':?", "'patternProperties':{'^a':?}"]),
        };
        let template = template.replace('\'', "\"");
        let mut pieces = template.split('?');
        let first = pieces.next().unwrap().to_owned();
        pieces.fold(first, |text, piece| text + &self.schema(depth) + piece)
    }
}

fn generate(seed: u64, notes: u64, spelling: u64) -> String {
    let [shape, notes, spelling] = [0, notes, spelling].map(|it| Random(seed ^ it << 32));
    Generator { shape, notes, spelling }.schema(2)
}

fn parse(text: &str) -> Schema {
    Schema::parse(SchemaType::Json, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn every_spelling_and_every_print_of_a_schema_has_its_identity() {
    for (seed, normalize) in (0..SEEDS).zip([false, true].into_iter().cycle()) {
        let schema = parse(&generate(seed, 1, 2));
        for form in [generate(seed, 1, 3), schema.text(normalize)] {
            assert_eq!(parse(&form).identity(normalize), schema.identity(normalize), "{form}");
        }
    }
}

#[test]
fn changing_only_descriptions_is_compatible() {
    for seed in 0..SEEDS {
        let (old, new) = (generate(seed, 1, 2), generate(seed, 3, 4));
        let findings = parse(&new).check_reads(&parse(&old), &mut Budget::default());
        assert_eq!(findings, Ok(Vec::new()), "{old}");
    }
}

#[test]
fn a_record_is_read_if_and_only_if_serde_json_reads_it() {
    let (any, mut random) = (parse("true"), Random(0));
    let tokens = [
        "[", "]", "{", "}", ",", ":", " ", "\"a\":", "\"", "\\", "\\u00e9", "\\ud800", "\n", "é",
        "0", "1", "-", ".", "e", "+", "null", "true", "//",
    ];
    for _ in 0..100 * SEEDS {
        let text: String = (0..1 + random.below(6)).map(|_| random.pick(&tokens)).collect();
        let decoded = any.encode(1, None, &text).and_then(|record| any.decode(&record));
        let read = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
        assert_eq!(decoded.ok().map(|it| read(&it)), read(&text).map(Some), "{text}");
    }
}
