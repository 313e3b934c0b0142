//! ListTransactions (key 66): the transactional ids that this node coordinates (KIP-664, KIP-994,
//! KIP-1152).

use std::collections::BTreeSet;

use bounded_regex::{Dfa, Flags, parse_re2};
use protocol::messages::list_transactions_response::TransactionState;
use protocol::messages::{ListTransactionsRequest, ListTransactionsResponse, ProducerId};
use protocol::{ErrorCode, StrBytes, coverage};
use runtime::task::{collect_sliced, compute, yield_if_slice_used};
use transaction_coordinator::{ListFilter, TransactionState as State};

use crate::error_codes::KafkaCode;
use crate::handlers::groups::convert::wire;
use crate::request_context::RequestContext;

/// States that Kafka has only in memory. They are valid filters that match nothing.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// Limits on a pattern and on each stage of its compilation, which runs on the compute thread.
const PATTERN_BYTES_MAX: usize = 1 << 10;
const AUTOMATON_BYTES_MAX: usize = 2 << 20;

/// Handles a ListTransactions request.
pub async fn handle(
    ctx: RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let mut response = ListTransactionsResponse::default();
    let covered_topic = coverage::topic(&request).map(str::to_owned);
    let pattern = request.transactional_id_pattern.as_deref().filter(|it| !it.is_empty());
    let pattern = match pattern.map(str::to_owned) {
        Some(pattern) => match compute(move || compile(&pattern)).await {
            None => return response.with_error_code(ErrorCode::InvalidRegularExpression.code()),
            compiled => compiled,
        },
        None => None,
    };
    let mut names: BTreeSet<StrBytes> = collect_sliced(request.state_filters).await;
    let has_states = !names.is_empty();
    let states =
        State::ALL.into_iter().filter(|it| names.remove(&StrBytes::from_static_str(it.name())));
    let producer_ids: BTreeSet<i64> =
        collect_sliced(request.producer_id_filters.iter().map(|id| id.0)).await;
    if let Some(topic) = covered_topic {
        match ctx.transaction_coverage(&topic, producer_ids.clone()).await {
            Ok(Some(coverage)) => coverage.add_to(&mut response),
            Ok(None) => {}
            Err(error) => return response.with_error_code(error.code().code()),
        }
    }
    let filter = ListFilter {
        states: has_states.then(|| states.collect()),
        producer_ids: Some(producer_ids).filter(|ids| !ids.is_empty()),
        duration_ms: Some(request.duration_filter).filter(|ms| *ms >= 0),
    };
    names.retain(|name| !TRANSIENT_STATES.contains(&name.as_str()));
    let listings = match ctx.list_transactions(filter).await {
        Ok(listings) => listings,
        Err(error) => return response.with_error_code(error.code().code()),
    };
    let mut states = Vec::new();
    for listing in listings {
        yield_if_slice_used().await;
        if pattern.as_ref().is_none_or(|dfa| dfa.is_match(listing.transactional_id.as_bytes())) {
            let state = TransactionState::default()
                .with_transactional_id(wire(&listing.transactional_id).into())
                .with_producer_id(ProducerId(listing.producer_id));
            states.push(
                state.with_transaction_state(StrBytes::from_static_str(listing.state.name())),
            );
        }
    }
    response.with_unknown_state_filters(names.into_iter().collect()).with_transaction_states(states)
}

/// Compiles an RE2 pattern that must match a whole id; `None` if it is invalid or too complex.
fn compile(pattern: &str) -> Option<Dfa> {
    let pattern = Some(pattern).filter(|it| it.len() <= PATTERN_BYTES_MAX)?;
    let flags = Flags { unicode: true, case_insensitive: false };
    Dfa::whole(parse_re2(pattern, flags).ok()?, AUTOMATON_BYTES_MAX).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_ids_and_is_bounded() {
        let dfa = compile("a|ab|app-.").expect("a valid pattern");
        let matched = ["a", "ab", "app-é", "abc", "xa", "app-12"].map(|id| dfa.is_match(id));
        assert_eq!(matched, [true, true, true, false, false, false]);
        assert!(compile(r"(?i)\bJOB-\w{36}").expect("valid").is_match(format!("job-{:036}", 7)));
        let folded = format!("(?i){}", r"[\S\s]".repeat(170));
        for pattern in ["[", "a)(b", "(a{1000}){1000}", &"a".repeat(2_000), &folded] {
            assert!(compile(pattern).is_none(), "{pattern}");
        }
    }
}
