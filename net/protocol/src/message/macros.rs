//! The macros that expand the generated field lists.

/// Defines a struct in the style of `kafka-protocol`, with its codec. Each line is a field:
/// `name, builder: type, versions[, default];`. A field outside the version is not encoded, and
/// decodes to its default.
macro_rules! message {
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    ($name:ident: $($field:ident, $with:ident: $kind:ty, $versions:expr $(, $default:expr)?;)*) => {
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            $(pub $field: $kind,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: crate::message::message!(@default $($default)?),)* }
            }
        }

        impl $name {
            $(pub fn $with(mut self, value: $kind) -> Self {
                self.$field = value;
                self
            })*
        }

        impl crate::message::Nullable for $name {
            const NULL: u8 = 0xff;
            const PRESENT: &[u8] = &[1];
        }

        impl crate::message::Field for $name {
            fn read(
                reader: &mut crate::wire::Reader<'_>,
                body: &bytes::Bytes,
                version: i16,
            ) -> Result<Self, crate::wire::WireError> {
                let mut value = Self::default();
                $(if ($versions).contains(&version) {
                    value.$field = crate::message::Field::read(reader, body, version)?;
                })*
                reader.skip_tagged_fields()?;
                Ok(value)
            }

            fn write(&self, out: &mut impl crate::message::Sink, version: i16) {
                $(if ($versions).contains(&version) {
                    crate::message::Field::write(&self.$field, out, version);
                })*
                out.write(&[0]); // no tagged fields
            }
        }
    };
}

/// Defines `ApiKey`. The enum of `kafka-protocol` lacks the keys of streams groups.
macro_rules! api_keys {
    ($($name:ident = $key:literal,)*) => {
        /// The key of each of Kafka's APIs, served or not.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum ApiKey {
            $($name = $key,)*
        }

        impl TryFrom<i16> for ApiKey {
            type Error = ();

            fn try_from(key: i16) -> Result<Self, ()> {
                match key {
                    $($key => Ok(Self::$name),)*
                    _ => Err(()),
                }
            }
        }
    };
}

pub(crate) use {api_keys, message};
