//! The findings of a compatibility check, and the bound on its work.

use serde::{Deserialize, Serialize};

use crate::error::SchemaError;
use crate::limits::COMPARISONS_MAX;

/// A check reports at most this many findings.
pub(crate) const FINDINGS_MAX: usize = 50;

/// A rule's name, as Confluent's registry reports it, and what violates it. In the text, `{reader}`
/// and `{writer}` stand for the two schemas.
pub(crate) type Rule = (&'static str, &'static str);

/// One reason why a reader's schema cannot read what a writer's schema allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The name of the rule, such as `TYPE_MISMATCH`.
    pub kind: &'static str,
    /// The element that violates it.
    pub path: String,
    text: &'static str,
}

impl Incompatibility {
    pub(crate) fn new((kind, text): Rule, path: impl Into<String>) -> Incompatibility {
        Incompatibility { kind, path: path.into(), text }
    }

    /// A sentence that calls the schemas by these names, such as "new" and "old".
    pub fn describe(&self, reader: &str, writer: &str) -> String {
        let text = self.text.replace("{reader}", &format!("the {reader} schema"));
        let text = text.replace("{writer}", &format!("the {writer} schema"));
        format!("At {}: {text}", self.path)
    }
}

/// The comparisons that a check may still make.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Budget {
    left: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { left: COMPARISONS_MAX }
    }
}

impl Budget {
    /// Accounts for work.
    ///
    /// # Errors
    /// [`SchemaError::Limit`] once the budget is used up.
    pub fn spend(&mut self, comparisons: usize) -> Result<(), SchemaError> {
        let what = "the number of comparisons in the compatibility check";
        let left = self.left.checked_sub(comparisons);
        self.left = left.ok_or(SchemaError::Limit { what, max: COMPARISONS_MAX })?;
        Ok(())
    }
}
