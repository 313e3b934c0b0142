//! The checks of a data directory that write nothing, for a start and for `check --config`.

use config::NodeConfig;
use context::{Formation, data_dir};

use super::boot::BootError;
use super::drives::Survey;
use super::{foreign_data, stream_count};

/// Rejects a directory that has lost a WAL stream or holds foreign data. Returns how to open it.
pub(super) async fn before_opening(config: &NodeConfig) -> Result<Formation, BootError> {
    stream_count::check(&config.data_dir).await?;
    foreign_data::check(&config.data_dir, data_dir::PRIVATE).await?;
    Ok(if config.quorum.is_clustered() { Formation::Agreed } else { Formation::Alone })
}

/// Checks what a start checks before it reads the WAL.
///
/// # Errors
/// The [`BootError`] that the start would fail with.
pub async fn check_data_dir(config: &NodeConfig) -> Result<(), BootError> {
    if let Some(mut survey) = Survey::take(config).await? {
        survey.newest_copies().await?;
        return Ok(());
    }
    let formation = before_opening(config).await?;
    data_dir::read_identity(&config.data_dir, config.node_id, formation).await?;
    Ok(())
}
