//! One of several equal shares of a list, for suites that run in parts.

use std::str::FromStr;

/// `1 <= number <= count`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    number: usize,
    count: usize,
}

impl Part {
    pub const WHOLE: Part = Part { number: 1, count: 1 };

    pub fn is_first(self) -> bool {
        self.number == 1
    }

    /// Every `count`th item, because neighbours take similar times. All parts need the same order.
    pub fn of<T>(self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        items.into_iter().skip(self.number - 1).step_by(self.count).collect()
    }
}

impl FromStr for Part {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Part, Self::Err> {
        let parse = |(number, count): (&str, &str)| {
            Some(Part { number: number.parse().ok()?, count: count.parse().ok()? })
        };
        let part = text.split_once('/').and_then(parse);
        part.filter(|part| (1..=part.count).contains(&part.number))
            .ok_or("expected a part such as 1/3, 2/3 or 3/3")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_have_every_item_once() {
        let parts = ["1/3", "2/3", "3/3"].map(|text| text.parse::<Part>().unwrap().of(0..7));
        assert_eq!(parts, [vec![0, 3, 6], vec![1, 4], vec![2, 5]]);
        assert_eq!(Part::WHOLE.of(0..3), [0, 1, 2]);
    }

    #[test]
    fn a_part_outside_its_count_is_rejected() {
        for text in ["0/2", "3/2", "1/0", "1", "a/b"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }
}
