//! The metadata image as a checkpoint stores it.

use metadata::{Image, decode_records};

/// A snapshot of the metadata log, and the entries after it.
pub struct StoredMetadata {
    /// Encoded records with their index in the metadata log; the first are the snapshot.
    pub parts: Vec<(u64, Vec<u8>)>,
    /// The last entry that is covered. Those after the last part have no records.
    pub index: u64,
}

impl StoredMetadata {
    /// Applies the records to an empty image.
    ///
    /// # Errors
    /// A message if the records are of another version or are inconsistent.
    pub fn apply_to(&self, image: &mut Image) -> Result<(), String> {
        for (nth, (index, records)) in self.parts.iter().enumerate() {
            // Some records take their id from the index of their entry; a snapshot spells it out.
            if nth > 0 {
                image.index = *index;
            }
            for record in decode_records(records)? {
                image.apply(&record).map_err(|e| e.to_string())?;
            }
        }
        image.index = self.index;
        Ok(())
    }
}
