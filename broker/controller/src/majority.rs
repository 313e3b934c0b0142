//! The majority of a list of replicas or voters. The CLI's plans and dry runs call these rules too.

/// Whether most of `nodes` are up.
pub fn has_majority<N: Copy>(nodes: &[N], is_up: impl Fn(N) -> bool) -> bool {
    nodes.iter().filter(|node| is_up(**node)).count() >= replicas_needed(nodes.len(), 0)
}

/// The nodes in maintenance that a partition or the metadata quorum would come to need by moving
/// `from` nodes `to` others. A list that already needs one may change as long as it gains no other:
/// that is how an operator repairs it.
pub fn needed_in_maintenance<N: Copy + PartialEq>(
    from: &[N],
    to: &[N],
    min_insync_replicas: usize,
    is_live: impl Fn(N) -> bool,
    is_in_maintenance: impl Fn(N) -> bool,
) -> Vec<N> {
    let works = |nodes: &[N]| {
        let up = nodes.iter().filter(|it| is_live(**it) && !is_in_maintenance(**it));
        up.count() >= replicas_needed(nodes.len(), min_insync_replicas)
    };
    let needed: Vec<N> = to.iter().copied().filter(|node| is_in_maintenance(*node)).collect();
    let is_no_worse = !works(from) && needed.iter().all(|node| from.contains(node));
    if works(to) || is_no_worse { Vec::new() } else { needed }
}

/// How many of `replicas` must stay up. A `min.insync.replicas` that tolerates no loss is ignored,
/// or no node could ever be stopped.
pub(crate) fn replicas_needed(replicas: usize, min_insync_replicas: usize) -> usize {
    let majority = replicas / 2 + 1;
    if min_insync_replicas < replicas { majority.max(min_insync_replicas) } else { majority }
}
