//! Tiered storage as the [`ColdReader`] of the data path.

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use crate::{
    ColdReader, FoundOffset, LookupError, Partition, Read, ReadBudget, ReadError, ReadLimits,
    ReadPart, ReplicaShard,
};

impl ColdReader for ReplicaShard {
    fn skip_hole(self: Rc<Self>, part: &ReadPart) -> Option<ReadPart> {
        self.tiering().skip_hole(part)
    }

    fn read(
        self: Rc<Self>,
        part: &ReadPart,
        budget: ReadBudget,
        limits: &ReadLimits,
        failed: ReadError,
    ) -> Result<Read, ReadError> {
        self.tiering().read(part, budget, limits, failed)
    }

    fn find_timestamp(
        self: Rc<Self>,
        partition: &Partition,
        wanted: i64,
        local: Option<FoundOffset>,
    ) -> LocalBoxFuture<'_, Result<Option<FoundOffset>, LookupError>> {
        Box::pin(async move { self.tiering().find_timestamp(partition, wanted, local).await })
    }
}
