//! A seeded generator, and JSON tokens in the spellings that different libraries use.

pub const SEEDS: u64 = 500;

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.bits() as usize % bound
    }

    pub fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    pub fn double(&mut self) -> f64 {
        Some(f64::from_bits(self.bits())).filter(|it| it.is_finite()).unwrap_or(0.5)
    }

    /// Without a leading zero.
    pub fn digits(&mut self, count: usize) -> String {
        let mut digit = |lowest: usize| (lowest + self.below(10 - lowest)).to_string();
        (0..count).map(|index| digit(usize::from(index == 0))).collect()
    }

    pub fn text(&mut self) -> String {
        let characters = ['a', ' ', '/', '*', '"', '\\', '\n', '\u{1}', 'é', '€', '😀'];
        (0..self.below(6)).map(|_| self.pick(&characters)).collect()
    }

    pub fn spell_text(&mut self, text: &str) -> String {
        let mut spell = |c: char| match c < ' ' || c == '"' || c == '\\' || self.below(3) == 0 {
            true => c.encode_utf16(&mut [0; 2]).iter().map(|it| format!("\\u{it:04x}")).collect(),
            false if c == '/' => self.pick(&["/", "\\/"]).to_owned(),
            false => c.to_string(),
        };
        format!("\"{}\"", text.chars().map(&mut spell).collect::<String>())
    }

    pub fn spell_double(&mut self, value: f64) -> String {
        match self.below(3) {
            0 => format!("{value:e}"),
            1 => format!("{value:E}").replace("E-", "E-0"),
            _ => format!("{value:?}"),
        }
    }

    /// The items between brackets, with white space.
    pub fn spell_list(&mut self, open: char, items: &[String], close: char) -> String {
        let separator = self.pick(&[",", " , ", ",\r\n\t"]);
        format!("{open}{}{}{close}", self.pick(&["", " "]), items.join(separator))
    }
}
