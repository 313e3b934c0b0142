//! Spreads items evenly over bins, moving as few as possible.

/// Returns the bin of each item, given the bin that it was in. Bin sizes differ by at most one.
/// Items without a previous bin fill the bins in order, so a first assignment is contiguous.
pub(super) fn spread(previous: &[Option<usize>], bins: usize) -> Vec<usize> {
    assert!(bins > 0, "{} items have no bin", previous.len());
    let (base, mut extra) = (previous.len() / bins, previous.len() % bins);
    let mut held = vec![0; bins];
    for bin in previous.iter().flatten() {
        held[*bin] += 1;
    }
    // The bins that already hold more than the base size get the remainder first.
    let mut room = vec![base; bins];
    for is_over in [true, false] {
        for bin in (0..bins).filter(|bin| (held[*bin] > base) == is_over) {
            if extra > 0 {
                room[bin] += 1;
                extra -= 1;
            }
        }
    }
    let keep = |bin: &Option<usize>| {
        let bin = bin.filter(|bin| room[*bin] > 0)?;
        room[bin] -= 1;
        Some(bin)
    };
    let kept: Vec<Option<usize>> = previous.iter().map(keep).collect();
    let mut next = 0;
    let mut fill = || {
        while room[next] == 0 {
            next += 1;
        }
        room[next] -= 1;
        next
    };
    kept.into_iter().map(|bin| bin.unwrap_or_else(&mut fill)).collect()
}
