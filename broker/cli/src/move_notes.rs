//! Explains why a command that moves partitions is waiting, or has stopped.

use crate::output::{list, note};
use crate::plan::Step;
use anyhow::anyhow;
use client::{ClientError, Node};
use std::collections::BTreeSet;

/// The nodes that the last look found to be down. A progress bar would not name them, and is hidden
/// unless standard error is a terminal.
#[derive(Default)]
pub struct DownNodes(BTreeSet<i32>);

impl DownNodes {
    /// Names the target nodes of `steps` that have gone down since the last call.
    pub fn report<'a>(&mut self, steps: impl Iterator<Item = &'a Step>, live: &[Node]) {
        if let Some(sentence) = self.update(steps, live) {
            note(&sentence);
        }
    }

    fn update<'a>(
        &mut self,
        steps: impl Iterator<Item = &'a Step>,
        live: &[Node],
    ) -> Option<String> {
        let mut down: BTreeSet<i32> = steps.flat_map(|step| &step.to).copied().collect();
        down.retain(|id| live.iter().all(|node| node.id != *id));
        let new: Vec<i32> = down.difference(&self.0).copied().collect();
        self.0 = down;
        let (nodes, are) = if new.len() == 1 { ("node", "is") } else { ("nodes", "are") };
        (!new.is_empty()).then(|| {
            format!(
                "{nodes} {} {are} down; moves that cannot end without a replica there wait for a restart, \
                 and continue if you interrupt this command",
                list(&new)
            )
        })
    }
}

/// Rewords the loss of a connection that has worked: the usual advice is about addresses and logins.
pub fn explain_lost_connection(error: anyhow::Error) -> anyhow::Error {
    use ClientError::{Broken, Closed, Connect};
    match error.downcast_ref::<ClientError>() {
        Some(Closed { address } | Broken { address, .. } | Connect { address, .. }) => anyhow!(
            "lost the connection to {address}; moves that have begun continue in the cluster; \
             check that the node is running, then repeat the command"
        ),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::nodes;

    #[test]
    fn a_target_node_is_named_once_each_time_it_goes_down() {
        let steps = [Step { topic: "t".to_owned(), partition: 0, from: vec![4], to: vec![1, 3] }];
        let (all, mut down) = (nodes(&["", "", ""]), DownNodes::default());
        for _ in 0..2 {
            assert_eq!(down.update(steps.iter(), &all), None, "node 4 is no target");
            let sentence = down.update(steps.iter(), &all[..1]).unwrap();
            assert!(sentence.starts_with("node 3 is down"), "{sentence}");
            assert_eq!(down.update(steps.iter(), &all[..1]), None);
        }
    }

    #[test]
    fn a_lost_connection_suggests_repeating_the_command() {
        let explain = |error: ClientError| format!("{:#}", explain_lost_connection(error.into()));
        let closed = explain(ClientError::Closed { address: "a:1".to_owned() });
        assert!(closed.contains("a:1") && closed.contains("repeat the command"), "{closed}");
        assert!(!closed.contains("SASL"), "{closed}");
        let other = explain(ClientError::NoTopic { topic: "t".to_owned() });
        assert!(other.starts_with("topic t does not exist"), "{other}");
    }
}
