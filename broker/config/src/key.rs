//! The definition of a configuration key, and the builder that the tables are written with:
//! `long("log.retention.ms", V1).high().dynamic().applied("...")`.

use crate::key_format::KeyFormat;
use crate::validator::Validator;

/// The type of a value; `wire` is the code that `DescribeConfigs` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

impl KeyType {
    pub fn wire(self) -> i8 {
        self as i8
    }

    /// Kafka's name of the type, as used in its error messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Importance {
    Low,
    Medium,
    High,
}

/// What a key does in Millrace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The value is used.
    Applied,
    /// The value is accepted and described but not used, for the given reason.
    NoEffect(&'static str),
    /// Any value other than the default stops startup, because ignoring it would weaken a
    /// protection that the operator configured (an authorizer, for example).
    Rejected(&'static str),
}

/// One key: Kafka's definition and its meaning in Millrace.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub name: &'static str,
    pub key_type: KeyType,
    /// The format version that storing the key needs. It has no default, so no key can omit it.
    pub format: KeyFormat,
    /// Replaces `format` for the value `true`, which older nodes cannot honour.
    pub format_if_true: Option<KeyFormat>,
    /// Text of the default; `None` is Kafka's null.
    pub default: Option<&'static str>,
    /// The key has no default and must be given.
    pub required: bool,
    pub validator: Option<Validator>,
    pub importance: Importance,
    /// Alterable while the node runs (Kafka's per-broker or cluster-wide dynamic configs).
    pub dynamic: bool,
    /// Shown by `DescribeConfigs` only where it is set.
    pub internal: bool,
    /// The memory budget decides the default, so few operators set it. Listed apart.
    pub advanced: bool,
    /// Added by Kafka 4.4.
    pub since_kafka_4_4: bool,
    pub meaning: Meaning,
    /// One or two sentences; for keys without effect the reason.
    pub doc: &'static str,
}

impl Key {
    pub const fn new(name: &'static str, key_type: KeyType, format: KeyFormat) -> Key {
        Key {
            name,
            key_type,
            format,
            format_if_true: None,
            default: None,
            required: false,
            validator: None,
            importance: Importance::Medium,
            dynamic: false,
            internal: false,
            advanced: false,
            since_kafka_4_4: false,
            meaning: Meaning::Applied,
            doc: "",
        }
    }

    pub const fn default(mut self, text: &'static str) -> Key {
        self.default = Some(text);
        self
    }

    pub const fn required(mut self) -> Key {
        self.required = true;
        self
    }

    pub const fn valid(mut self, validator: Validator) -> Key {
        self.validator = Some(validator);
        self
    }

    pub const fn high(mut self) -> Key {
        self.importance = Importance::High;
        self
    }

    pub const fn low(mut self) -> Key {
        self.importance = Importance::Low;
        self
    }

    pub const fn dynamic(mut self) -> Key {
        self.dynamic = true;
        self
    }

    pub const fn internal(mut self) -> Key {
        self.internal = true;
        self
    }

    pub const fn advanced(mut self) -> Key {
        self.advanced = true;
        self
    }

    /// Also internal, so it is described only if it is set: Kafka 4.3's tools reject such keys.
    pub const fn since_kafka_4_4(mut self) -> Key {
        self.since_kafka_4_4 = true;
        self.internal()
    }

    pub const fn true_needs(mut self, format: KeyFormat) -> Key {
        self.format_if_true = Some(format);
        self
    }

    pub const fn applied(mut self, doc: &'static str) -> Key {
        self.doc = doc;
        self
    }

    pub const fn no_effect(mut self, reason: &'static str) -> Key {
        self.meaning = Meaning::NoEffect(reason);
        self.doc = reason;
        self
    }

    pub const fn rejected(mut self, reason: &'static str) -> Key {
        self.meaning = Meaning::Rejected(reason);
        self.doc = reason;
        self
    }

    /// The format version that storing this value needs.
    pub fn format_of(&self, value: &str) -> KeyFormat {
        let is_true = value.trim().eq_ignore_ascii_case("true");
        self.format_if_true.filter(|_| is_true).unwrap_or(self.format)
    }

    /// Values of such keys are never shown.
    pub fn is_sensitive(&self) -> bool {
        self.key_type == KeyType::Password
    }
}

macro_rules! constructors {
    ($($name:ident => $kind:ident),* $(,)?) => {
        $(pub const fn $name(name: &'static str, format: KeyFormat) -> Key {
            Key::new(name, KeyType::$kind, format)
        })*
    };
}

constructors! {
    boolean => Boolean, string => String, int => Int, short => Short, long => Long,
    double => Double, list => List, class => Class, password => Password,
}
