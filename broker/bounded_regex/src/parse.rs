//! Parses a pattern with bounded work.
//!
//! The syntax tree takes linear time, but its translation does not: `regex-syntax` folds the case
//! of a Unicode class one code point at a time, and sorts a class again for each union. A pass over
//! the tree therefore computes an upper bound on that work first.

use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag};
use regex_syntax::hir::translate::{Translator, TranslatorBuilder};
use regex_syntax::hir::{Class, Hir, HirKind};

use crate::error::PatternError;
use crate::re2;

const CODE_POINTS: usize = 0x11_0000;
const ASCII_CODE_POINTS: usize = 128;
/// A step folds one code point or sorts one range. This allows folding all code points twice.
const STEPS_MAX: usize = 2_500_000;
/// The steps to build the most expensive named class from its tables.
const NAMED_CLASS_STEPS: usize = 40_000;

/// The flags that are set at the start of a pattern.
#[derive(Clone, Copy, Debug, Default)]
pub struct Flags {
    /// Classes and `.` match code points instead of bytes.
    pub unicode: bool,
    /// Letters match in either case.
    pub case_insensitive: bool,
}

/// Parses a pattern in the syntax of the `regex` crate. The caller bounds its length.
pub fn parse(pattern: &str, flags: Flags) -> Result<Hir, PatternError> {
    let tree = ast::parse::Parser::new().parse(pattern);
    let tree = tree.map_err(|error| PatternError::invalid(error.kind()))?;
    ast::visit(&tree, Estimate { pattern, flags, steps: 0, ranges: 0, widths: Vec::new() })?;
    let mut builder = TranslatorBuilder::new();
    builder.unicode(flags.unicode).case_insensitive(flags.case_insensitive).utf8(false);
    builder.build().translate(pattern, &tree).map_err(|error| PatternError::invalid(error.kind()))
}

/// Like [`parse`], in the syntax of RE2, which Kafka uses.
pub fn parse_re2(pattern: &str, flags: Flags) -> Result<Hir, PatternError> {
    parse(&re2::translate(pattern).map_err(PatternError::invalid)?, flags)
}

/// The work of translating the part of a tree that has been visited.
struct Estimate<'a> {
    pattern: &'a str,
    /// A flag counts as set from its first mention to the end of the pattern.
    flags: Flags,
    steps: usize,
    /// The ranges of all classes so far. An alternation may merge any of them.
    ranges: usize,
    /// The code points in each open bracket, outermost first.
    widths: Vec<usize>,
}

impl Estimate<'_> {
    fn charge(&mut self, steps: usize) -> Result<(), PatternError> {
        if self.flags.unicode {
            self.steps += steps;
        }
        match self.steps <= STEPS_MAX {
            true => Ok(()),
            false => Err(PatternError::too_complex("it has too many large character classes")),
        }
    }

    fn fold(&mut self, width: usize) -> Result<(), PatternError> {
        self.charge(if self.flags.case_insensitive { width } else { 0 })
    }

    fn note_flags(&mut self, flags: &ast::Flags) {
        self.flags.unicode |= flags.flag_state(Flag::Unicode) == Some(true);
        self.flags.case_insensitive |= flags.flag_state(Flag::CaseInsensitive) == Some(true);
    }

    /// Adds code points to the innermost open bracket, if there is one.
    fn widen(&mut self, width: usize) {
        if let Some(open) = self.widths.last_mut() {
            *open = CODE_POINTS.min(*open + width);
        }
    }

    fn add_range(&mut self, width: usize) {
        self.ranges += 1;
        self.widen(width);
    }

    /// Adds a class that has `width` code points before its negation.
    fn add_class(&mut self, width: usize, is_negated: bool) -> Result<(), PatternError> {
        self.fold(width)?;
        self.widen(if is_negated { CODE_POINTS } else { width });
        self.charge(self.ranges)
    }

    fn close_bracket(&mut self, is_negated: bool) -> Result<(), PatternError> {
        let width = self.widths.pop().unwrap_or(CODE_POINTS);
        self.add_class(width, is_negated)
    }

    /// Adds a class such as `\w` or `\p{Greek}`.
    fn add_named(&mut self, class: &Ast, is_negated: bool) -> Result<(), PatternError> {
        if !self.flags.unicode {
            return Ok(());
        }
        self.charge(NAMED_CLASS_STEPS)?;
        // The translation of the whole pattern reports an unknown name.
        let translated = Translator::new().translate(self.pattern, class).map(Hir::into_kind);
        let width = match translated {
            Ok(HirKind::Class(Class::Unicode(mut class))) => {
                if is_negated {
                    class.negate();
                }
                self.ranges += class.ranges().len();
                class.iter().map(|range| range.len()).sum()
            }
            // An empty class, or one with a single code point.
            _ if is_negated => CODE_POINTS,
            _ => 1,
        };
        self.add_class(width, is_negated)
    }
}

impl ast::Visitor for Estimate<'_> {
    type Output = ();
    type Err = PatternError;

    fn finish(self) -> Result<(), PatternError> {
        Ok(())
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), PatternError> {
        match node {
            Ast::Flags(set) => self.note_flags(&set.flags),
            Ast::Group(group) => group.flags().into_iter().for_each(|it| self.note_flags(it)),
            Ast::ClassBracketed(_) => self.widths.push(0),
            _ => {}
        }
        Ok(())
    }

    fn visit_post(&mut self, node: &Ast) -> Result<(), PatternError> {
        match node {
            Ast::ClassBracketed(class) => self.close_bracket(class.negated),
            Ast::ClassUnicode(class) => self.add_named(node, class.is_negated()),
            Ast::ClassPerl(class) => self.add_named(node, class.negated),
            _ => Ok(()),
        }
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), PatternError> {
        if let ClassSetItem::Bracketed(_) = item {
            self.widths.push(0);
        }
        Ok(())
    }

    fn visit_class_set_item_post(&mut self, item: &ClassSetItem) -> Result<(), PatternError> {
        match item {
            ClassSetItem::Empty(_) | ClassSetItem::Union(_) => {}
            ClassSetItem::Literal(_) => self.add_range(1),
            ClassSetItem::Range(range) => {
                self.add_range((range.end.c as usize).abs_diff(range.start.c as usize) + 1);
            }
            ClassSetItem::Ascii(class) => self.add_class(ASCII_CODE_POINTS, class.negated)?,
            ClassSetItem::Unicode(class) => {
                self.add_named(&Ast::class_unicode(class.clone()), class.is_negated())?;
            }
            ClassSetItem::Perl(class) => {
                self.add_named(&Ast::class_perl(class.clone()), class.negated)?;
            }
            ClassSetItem::Bracketed(class) => self.close_bracket(class.negated)?,
        }
        Ok(())
    }

    /// Both operands are folded, and both have widened the open bracket.
    fn visit_class_set_binary_op_post(&mut self, _: &ClassSetBinaryOp) -> Result<(), PatternError> {
        let width = self.widths.last().copied().unwrap_or(CODE_POINTS);
        self.fold(2 * width)?;
        self.charge(self.ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNICODE: Flags = Flags { unicode: true, case_insensitive: false };

    fn is_too_complex(pattern: &str, flags: Flags) -> bool {
        matches!(parse(pattern, flags), Err(PatternError::TooComplex { .. }))
    }

    #[test]
    fn folding_the_case_of_many_large_classes_is_rejected_however_they_are_written() {
        let classes =
            r"[\S\s] \p{Any} \P{Any} [\x00-\x{10FFFF}] [a[^b]] [a[:^digit:]] [\D&&\S] [\PL]";
        for class in classes.split_whitespace() {
            let repeated = class.repeat(20);
            assert!(parse(&repeated, UNICODE).is_ok(), "{class}");
            assert!(is_too_complex(&format!("(?i){repeated}"), UNICODE), "{class}");
            assert!(is_too_complex(&format!("(?iu:{repeated})"), Flags::default()), "{class}");
            assert!(is_too_complex(&repeated, Flags { case_insensitive: true, ..UNICODE }));
        }
    }

    #[test]
    fn many_named_classes_and_many_unions_are_rejected() {
        assert!(is_too_complex(&r"\pL".repeat(100), UNICODE));
        let distinct = ('\u{4e00}'..).step_by(2).take(3_000).map(|it| format!("[{it}a]|"));
        assert!(is_too_complex(&distinct.collect::<String>(), UNICODE));
    }

    #[test]
    fn usual_patterns_are_accepted() {
        for pattern in [r"(?i)[^-]+-\p{Lu}\p{Ll}*\s\w+\S*", r"(?i)a[\S\s]*b", r"(?i)[а-я]{3}\d"] {
            assert!(parse(pattern, UNICODE).is_ok(), "{pattern}");
        }
        assert!(parse(&format!("(?i){}", r"[\S\s]".repeat(170)), Flags::default()).is_ok());
    }
}
