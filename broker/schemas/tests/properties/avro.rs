//! Random Avro schemas, each in several spellings and with a value.

use schemas::{Dependency, Schema, SchemaType};

use super::random::{Random, SEEDS};

/// A type's text, and one of its values as `decode` prints it.
type Sample = (String, String);

/// `shape` decides everything that has a meaning, and `spelling` the rest.
struct Generator {
    shape: Random,
    spelling: Random,
    /// The full name and a value of each finished named type.
    named: Vec<Sample>,
    dependencies: Vec<Dependency>,
    count: usize,
}

impl Generator {
    fn any(&mut self, namespace: &str, depth: usize) -> Sample {
        let quote = |text: &str| serde_json::Value::from(text).to_string();
        let (name, value) = match self.shape.below(if depth == 0 { 9 } else { 16 }) {
            0 => ("boolean", self.shape.pick(&[true, false]).to_string()),
            1 => ("int", (self.shape.bits() as i32).to_string()),
            2 => ("long", (self.shape.bits() as i64).to_string()),
            3 => {
                let float =
                    Some(f32::from_bits(self.shape.bits() as u32)).filter(|it| it.is_finite());
                ("float", format!("{:?}", float.unwrap_or(0.1)))
            }
            4 => ("double", format!("{:?}", self.shape.double())),
            5 => ("string", quote(&self.shape.text())),
            6 => ("bytes", quote(&char::from(self.shape.bits() as u8).to_string())),
            7 => return self.decimal(),
            8 if !self.named.is_empty() => {
                let (name, value) = &self.named[self.shape.below(self.named.len())];
                return (quote(name), value.clone());
            }
            8 => ("string", quote("")),
            9..=11 => return self.container(namespace, depth - 1),
            _ => return self.named(namespace, depth - 1),
        };
        let forms = ["'?'", "{'type':'?'}", "{'type':'?','doc':'dropped','name':'n'}"];
        (self.spelling.pick(&forms).replace('?', name).replace('\'', "\""), value)
    }

    fn decimal(&mut self) -> Sample {
        let (whole, scale) = (1 + self.shape.below(60), 1 + self.shape.below(40));
        let (sign, precision) = (self.shape.pick(&["", "-"]), whole + scale);
        let value = format!("\"{sign}{}.{}\"", self.shape.digits(whole), self.shape.digits(scale));
        let members = format!(
            "'type':'bytes'|'logicalType':'decimal'|'precision':{precision}|'scale':{scale}"
        );
        (self.object(&members, Vec::new()), value)
    }

    fn container(&mut self, namespace: &str, depth: usize) -> Sample {
        let (inner, value) = self.any(namespace, depth);
        match self.shape.below(3) {
            0 if !inner.starts_with('[') => {
                (self.spelling.spell_list('[', &["\"null\"".into(), inner], ']'), value)
            }
            1 => {
                let text = self.object("'type':'map'", vec![format!("\"values\":{inner}")]);
                (text, format!("{{\"k\":{value}}}"))
            }
            _ => {
                let text = self.object("'type':'array'", vec![format!("\"items\":{inner}")]);
                (text, format!("[{value},{value}]"))
            }
        }
    }

    fn named(&mut self, enclosing: &str, depth: usize) -> Sample {
        self.count += 1;
        // A simple name that is also a primitive's must be printed with its namespace.
        let (namespace, name) = match self.shape.below(8) {
            0 => (format!("n{}", self.count), "int".to_owned()),
            _ => (
                self.shape.pick(&["", "a", "a.b", enclosing]).to_owned(),
                format!("T{}", self.count),
            ),
        };
        let full_name = format!("{namespace}.{name}").trim_start_matches('.').to_owned();
        let (kind, mut members, value) = match self.shape.below(4) {
            0 => ("'type':'enum'|'symbols':['A','B']", Vec::new(), "\"B\"".to_owned()),
            1 => ("'type':'fixed'|'size':2", Vec::new(), "\"aÿ\"".to_owned()),
            _ => {
                let fields = (0..self.shape.below(4)).map(|it| self.field(it, &namespace, depth));
                let (fields, values): (Vec<_>, Vec<_>) = fields.unzip();
                let fields = format!("\"fields\":{}", self.spelling.spell_list('[', &fields, ']'));
                ("'type':'record'", vec![fields], format!("{{{}}}", values.join(",")))
            }
        };
        members.extend(self.attributes(&["b", "x.c", ".d"]));
        let naming = match namespace.is_empty() || self.spelling.below(2) == 0 {
            true => format!("{kind}|'name':'{name}'|'namespace':'{namespace}'"),
            false => format!("{kind}|'name':'{full_name}'"),
        };
        let text = self.object(&naming, members);
        self.named.push((full_name.clone(), value.clone()));
        // A type without fields uses no other, so it can move into a reference.
        if !kind.contains("record") && self.spelling.below(2) == 0 {
            self.dependencies.push(Dependency { name: full_name.clone(), text });
            return (format!("\"{full_name}\""), value);
        }
        (text, value)
    }

    fn field(&mut self, index: usize, namespace: &str, depth: usize) -> Sample {
        let (inner, value) = self.any(namespace, depth);
        let mut members = self.attributes(&["p", "q", "r"]);
        members.push(format!("\"type\":{inner}"));
        let orders = self
            .shape
            .pick(&[["", "|'order':'ascending'"], ["|'order':'ignore'", "|'order':'IGNORE'"]]);
        let naming = format!("'name':'f{index}'{}", self.spelling.pick(&orders));
        (self.object(&naming, members), format!("\"f{index}\":{value}"))
    }

    fn attributes(&mut self, aliases: &[&str]) -> Vec<String> {
        let (doc, number) = (self.shape.text(), self.shape.double());
        let mut aliases: Vec<_> =
            aliases[..self.shape.below(4)].iter().map(|it| format!("\"{it}\"")).collect();
        let turn = self.spelling.below(aliases.len() + 1);
        aliases.rotate_left(turn);
        let doc = match doc.is_empty() {
            true => self.spelling.pick(&["null", "{}"]).to_owned(),
            false => self.spelling.spell_text(&doc),
        };
        let aliases = self.spelling.spell_list('[', &aliases, ']');
        vec![
            format!("\"doc\":{doc}"),
            format!("\"aliases\":{aliases}"),
            format!("\"x\":{}", self.spelling.spell_double(number)),
        ]
    }

    /// `simple` has members that are separated by `|`, with `'` for `"`.
    fn object(&mut self, simple: &str, mut members: Vec<String>) -> String {
        members.extend(simple.split('|').map(|it| it.replace('\'', "\"")));
        members.sort_by_cached_key(|_| self.spelling.bits());
        self.spelling.spell_list('{', &members, '}')
    }
}

/// A schema with its references, and a value.
fn generate(shape: u64, spelling: u64) -> (String, Vec<Dependency>, String) {
    let (shape, spelling) = (Random(shape), Random(shape ^ spelling << 32));
    let mut generator =
        Generator { shape, spelling, named: Vec::new(), dependencies: Vec::new(), count: 0 };
    let (text, value) = generator.named("", 4);
    (text, generator.dependencies, value)
}

fn parse(text: &str, dependencies: &[Dependency]) -> Schema {
    let parsed = Schema::parse(SchemaType::Avro, text, dependencies);
    parsed.and_then(|it| it.validate().map(|()| it)).unwrap_or_else(|it| panic!("{text}: {it}"))
}

#[test]
fn every_spelling_and_every_print_of_a_schema_has_its_identity() {
    for (seed, normalize) in (0..SEEDS).zip([false, true].into_iter().cycle()) {
        let (text, dependencies, _) = generate(seed, 1);
        let (other, other_dependencies, _) = generate(seed, 2);
        let schema = parse(&text, &dependencies);
        let (stored, resolved) = (schema.text(normalize), schema.resolved().unwrap().unwrap());
        assert_eq!(parse(&stored, &dependencies).text(normalize), stored);
        for (form, dependencies) in
            [(other, other_dependencies), (stored, dependencies), (resolved, Vec::new())]
        {
            let identity = parse(&form, &dependencies).identity(normalize);
            assert_eq!(identity, schema.identity(normalize), "{text}\n{form}");
        }
    }
}

#[test]
fn decoding_gives_the_value_that_was_encoded() {
    for seed in 0..4 * SEEDS {
        let (text, dependencies, value) = generate(seed, 1);
        let schema = parse(&text, &dependencies);
        let decoded = schema.encode(1, None, &value).and_then(|record| schema.decode(&record));
        assert_eq!(decoded, Ok(value), "{text}");
    }
}

#[test]
fn decimals_have_the_bytes_of_a_machine_integer() {
    let text = r#"{"type":"fixed","name":"F","size":16,"logicalType":"decimal","precision":64}"#;
    let (schema, mut random) = (parse(text, &[]), Random(0));
    for _ in 0..SEEDS {
        let value =
            (i128::from(random.bits()) << 64 | i128::from(random.bits())) >> random.below(128);
        assert_eq!(schema.encode(1, None, &value.to_string()).unwrap()[5..], value.to_be_bytes());
    }
}
