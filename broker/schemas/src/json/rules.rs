//! The tables of keywords and compatibility rules. The rule names are those of Confluent's registry.

use crate::incompatibility::Rule;

/// Each type, with the keywords other than [`BOUNDS`] that imply it.
pub(super) const TYPES: [(&str, &[&str]); 7] = [
    ("null", &[]),
    ("boolean", &[]),
    ("integer", &[]),
    ("number", &["multipleOf"]),
    ("string", &["pattern"]),
    ("array", &["items", "prefixItems", "additionalItems", "unevaluatedItems", "uniqueItems"]),
    (
        "object",
        &[
            "properties",
            "patternProperties",
            "additionalProperties",
            "unevaluatedProperties",
            "required",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
];

pub(super) const REFERENCE_KEYWORDS: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

/// A numeric limit, which a reader may drop or relax.
pub(super) struct Bound {
    pub applies_to: &'static str,
    pub keyword: &'static str,
    pub is_upper: bool,
    pub added: Rule,
    pub tightened: Rule,
}

const ADDED: &str = "{reader} has this constraint and {writer} does not";
const TIGHTENED: &str = "this constraint is stricter in {reader} than in {writer}";

macro_rules! bound {
    ($type:literal, $keyword:literal, $is_upper:literal, $name:literal) => {
        Bound {
            applies_to: $type,
            keyword: $keyword,
            is_upper: $is_upper,
            added: (concat!($name, "_ADDED"), ADDED),
            tightened: match $is_upper {
                true => (concat!($name, "_DECREASED"), TIGHTENED),
                false => (concat!($name, "_INCREASED"), TIGHTENED),
            },
        }
    };
}

pub(super) const BOUNDS: [Bound; 12] = [
    bound!("string", "maxLength", true, "MAX_LENGTH"),
    bound!("string", "minLength", false, "MIN_LENGTH"),
    bound!("number", "maximum", true, "MAXIMUM"),
    bound!("number", "minimum", false, "MINIMUM"),
    bound!("number", "exclusiveMaximum", true, "EXCLUSIVE_MAXIMUM"),
    bound!("number", "exclusiveMinimum", false, "EXCLUSIVE_MINIMUM"),
    bound!("array", "maxItems", true, "MAX_ITEMS"),
    bound!("array", "minItems", false, "MIN_ITEMS"),
    bound!("array", "maxContains", true, "MAX_CONTAINS"),
    bound!("array", "minContains", false, "MIN_CONTAINS"),
    bound!("object", "maxProperties", true, "MAX_PROPERTIES"),
    bound!("object", "minProperties", false, "MIN_PROPERTIES"),
];

/// The rules for the properties of objects, or for the items of arrays. A content model is open if
/// it allows any other member, closed if it allows none, and otherwise partially open.
pub(super) struct MemberRules {
    pub keyword: &'static str,
    pub rest_keyword: &'static str,
    pub added_to_open: Rule,
    pub added_not_covered: Rule,
    pub removed_from_closed: Rule,
    pub removed_not_covered: Rule,
    pub rest_removed: Rule,
    pub rest_narrowed: Rule,
}

macro_rules! member_rules {
    ($keyword:literal, $rest:literal, $one:literal, $many:literal) => {
        MemberRules {
            keyword: $keyword,
            rest_keyword: $rest,
            added_to_open: (
                concat!($one, "_ADDED_TO_OPEN_CONTENT_MODEL"),
                concat!(
                    "{reader} constrains this member, but {writer} allows any value there; ",
                    "set ",
                    $rest,
                    " to false in all versions"
                ),
            ),
            added_not_covered: (
                concat!($one, "_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"),
                "{reader} constrains this member more than {writer} constrains unlisted ones",
            ),
            removed_from_closed: (
                concat!($one, "_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
                "{writer} has this member, and {reader} neither lists it nor allows others",
            ),
            removed_not_covered: (
                concat!($one, "_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"),
                "this member of {writer} does not fit the unlisted members of {reader}",
            ),
            rest_removed: (
                concat!("ADDITIONAL_", $many, "_REMOVED"),
                "{writer} allows unlisted members and {reader} does not",
            ),
            rest_narrowed: (concat!("ADDITIONAL_", $many, "_NARROWED"), ADDED),
        }
    };
}

pub(super) const PROPERTIES: MemberRules =
    member_rules!("properties", "additionalProperties", "PROPERTY", "PROPERTIES");
pub(super) const ITEMS: MemberRules = member_rules!("items", "additionalItems", "ITEM", "ITEMS");

const MISSING_OPTION: &str = "no option in {reader} accepts one of the options in {writer}";
const NEWLY_REQUIRED: &str = "{reader} requires this property without a default; {writer} does not";

pub(super) const TYPE_CHANGED: Rule =
    ("TYPE_CHANGED", "the type in {reader} differs from {writer}");
pub(super) const TYPE_NARROWED: Rule = ("TYPE_NARROWED", "{reader} allows only integers");
pub(super) const KEYWORD_CHANGED: Rule =
    ("KEYWORD_CHANGED", "{reader} adds or tightens if, contains or propertyNames");
pub(super) const ENUM_NARROWED: Rule =
    ("ENUM_ARRAY_NARROWED", "{reader} lacks a value of {writer}");
pub(super) const ENUM_CHANGED: Rule = ("ENUM_ARRAY_CHANGED", "{reader} lacks a value of {writer}");
pub(super) const NOT_EXTENDED: Rule = ("NOT_TYPE_EXTENDED", "{reader} excludes more than {writer}");
pub(super) const PRODUCT_EXTENDED: Rule = ("PRODUCT_TYPE_EXTENDED", ADDED);
pub(super) const SUM_NARROWED: Rule = ("SUM_TYPE_NARROWED", MISSING_OPTION);
pub(super) const OPTIONS_CHANGED: Rule = ("COMBINED_TYPE_SUBSCHEMAS_CHANGED", MISSING_OPTION);
pub(super) const COMBINATION_CHANGED: Rule =
    ("COMBINED_TYPE_CHANGED", "{reader} has oneOf where {writer} has anyOf");
pub(super) const PATTERN_ADDED: Rule = ("PATTERN_ADDED", ADDED);
pub(super) const PATTERN_CHANGED: Rule = ("PATTERN_CHANGED", "the pattern differs");
pub(super) const MULTIPLE_ADDED: Rule = ("MULTIPLE_OF_ADDED", ADDED);
pub(super) const MULTIPLE_EXPANDED: Rule = ("MULTIPLE_OF_EXPANDED", TIGHTENED);
pub(super) const MULTIPLE_CHANGED: Rule = ("MULTIPLE_OF_CHANGED", TIGHTENED);
pub(super) const UNIQUE_ADDED: Rule = ("UNIQUE_ITEMS_ADDED", ADDED);
pub(super) const REQUIRED_ADDED: Rule = ("REQUIRED_ATTRIBUTE_ADDED", NEWLY_REQUIRED);
pub(super) const REQUIRED_PROPERTY_ADDED: Rule =
    ("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", NEWLY_REQUIRED);
pub(super) const DEPENDENCY_ADDED: Rule = ("DEPENDENCY_ARRAY_ADDED", ADDED);
pub(super) const DEPENDENCY_EXTENDED: Rule = ("DEPENDENCY_ARRAY_EXTENDED", TIGHTENED);
pub(super) const DEPENDENT_SCHEMA_ADDED: Rule = ("DEPENDENCY_SCHEMA_ADDED", ADDED);
