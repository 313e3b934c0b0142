//! Finds the enum variants that a set of postcard values does not contain.
//!
//! A derived `Deserialize` passes all variant names of an enum to its deserializer. Decoding the
//! values therefore discovers every enum in them, at any depth, without a list that could omit one.

use std::collections::{BTreeMap, BTreeSet};

use postcard::de_flavors::Slice;
use serde::de::value::U32Deserializer;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

use crate::extensions::PostcardError as Error;

type Result<T> = std::result::Result<T, Error>;
type Names = &'static [&'static str];

/// The variants that no value has had so far, by the name and the variants of their enum.
#[derive(Default)]
pub(super) struct UnseenVariants(BTreeMap<(&'static str, Names), BTreeSet<&'static str>>);

impl UnseenVariants {
    /// Decodes one value and notes its variants.
    pub(super) fn read<'de, T: Deserialize<'de>>(&mut self, bytes: &'de [u8]) {
        let input = postcard::Deserializer::from_bytes(bytes);
        T::deserialize(&mut Reader { input, unseen: self }).unwrap();
    }

    pub(super) fn names(&self) -> Vec<String> {
        let of_enums = self.0.iter().map(|((name, _), variants)| {
            variants.iter().map(move |variant| format!("{name}::{variant}"))
        });
        of_enums.flatten().collect()
    }
}

/// Leaves scalars to postcard, and descends into everything else itself.
struct Reader<'a, 'de> {
    input: postcard::Deserializer<'de, Slice<'de>>,
    unseen: &'a mut UnseenVariants,
}

macro_rules! scalars {
    ($($method:ident)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.input.$method(visitor)
        })*
    };
}

impl<'de> Deserializer<'de> for &mut Reader<'_, 'de> {
    type Error = Error;

    scalars! {
        deserialize_any deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32
        deserialize_i64 deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
        deserialize_f32 deserialize_f64 deserialize_char deserialize_str deserialize_string
        deserialize_bytes deserialize_byte_buf deserialize_unit deserialize_identifier
        deserialize_ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match bool::deserialize(&mut self.input)? {
            true => visitor.visit_some(self),
            false => visitor.visit_none(),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let count = usize::deserialize(&mut self.input)?;
        self.deserialize_tuple(count, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(Elements { reader: self, count })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(count, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let count = usize::deserialize(&mut self.input)?;
        visitor.visit_map(Elements { reader: self, count })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let index = u32::deserialize(&mut self.input)?;
        let unseen = self.unseen.0.entry((name, variants));
        unseen
            .or_insert_with(|| variants.iter().copied().collect())
            .remove(variants[index as usize]);
        visitor.visit_enum(Variant { reader: self, index })
    }
}

/// The remaining elements of a list, tuple, struct or map.
struct Elements<'r, 'a, 'de> {
    reader: &'r mut Reader<'a, 'de>,
    count: usize,
}

impl<'de> SeqAccess<'de> for Elements<'_, '_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(count) = self.count.checked_sub(1) else { return Ok(None) };
        self.count = count;
        seed.deserialize(&mut *self.reader).map(Some)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, '_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.reader)
    }
}

/// A variant whose index has been read.
struct Variant<'r, 'a, 'de> {
    reader: &'r mut Reader<'a, 'de>,
    index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_, '_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(U32Deserializer::<Error>::new(self.index))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.reader)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value> {
        self.reader.deserialize_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        self.reader.deserialize_tuple(fields.len(), visitor)
    }
}

#[test]
fn unseen_variants_are_found_at_any_depth() {
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Outer {
        Plain,
        Nested { values: BTreeMap<u8, Option<Inner>> },
    }
    #[derive(serde::Serialize, serde::Deserialize)]
    enum Inner {
        Seen(u8, u8),
        Unseen,
    }
    let value = vec![Outer::Nested { values: [(1, Some(Inner::Seen(2, 3)))].into() }];
    let mut unseen = UnseenVariants::default();
    unseen.read::<Vec<Outer>>(&postcard::to_vec(&value).unwrap());
    assert_eq!(unseen.names(), ["Inner::Unseen", "Outer::Plain"]);
}
