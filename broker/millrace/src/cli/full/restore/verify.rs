//! `millrace restore --verify`: reads all that a restore would, and needs no cluster.

use std::error::Error;

use importer::Source;
use serde_json::json;

use super::settings::Settings;
use super::source::BucketSource;

/// Checks every block against its checksum, and prints what a restore would skip or lack. The source
/// was opened to skip losses, so that one does not hide the next.
pub(super) fn verify(
    source: &BucketSource,
    settings: Option<&Settings>,
    as_json: bool,
) -> Result<(), Box<dyn Error>> {
    let (inventory, mut bytes) = (source.inventory(), 0);
    for (nth, topic) in inventory.topics.iter().enumerate() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let mut reader = source.open(nth, index, partition.log_start)?;
            while let Some(batch) = reader.next_batch()? {
                bytes += batch.len();
            }
        }
    }
    let skipped = source.finish()?;
    let (topics, losses) = (inventory.topics.len(), source.losses + skipped.len());
    let of_settings = settings.iter().flat_map(|it| &it.warnings);
    let of_groups = inventory.group_warnings.values().flatten();
    let warnings = Vec::from_iter(
        inventory.warnings.iter().chain(of_settings).chain(of_groups).chain(&skipped),
    );
    if as_json {
        let report = json!({
            "topics": topics, "bytes": bytes, "losses": losses, "warnings": warnings,
            "source": source.archive.directory(), "groups": inventory.group_offsets.len(),
            "restore_point": source.point_ms.map(cli::show_time), "notes": inventory.notes,
        });
        cli::print_line(report);
    } else {
        inventory.notes.iter().for_each(|it| cli::note(it));
        warnings.iter().for_each(|it| cli::note(&format!("warning: {}", it.replace('\n', " "))));
        cli::print_line(format!(
            "read {bytes} bytes of {topics} topic(s), and found {losses} loss(es)"
        ));
    }
    match losses {
        0 => Ok(()),
        _ => Err("a restore would need --allow-data-loss".into()),
    }
}
