//! A second implementation agrees on the messages of transactions, and each version gets errors that it knows.

use felix_kafka_protocol::{
    ApiKey, ErrorCode,
    messages::{
        add_offsets_to_txn::*, add_partitions_to_txn::*, end_txn::*, init_producer_id::*,
        list_transactions::*, txn_offset_commit::*,
    },
    transactions::ProducerIdAndEpoch,
};
use kafka_protocol::messages::{self as theirs, TransactionalId};

use crate::messages_agree::{orders, read, topics, written};

const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch {
    producer_id: 8,
    epoch: 3,
};

#[test]
fn init_producer_id() {
    for version in ApiKey::InitProducerId.versions() {
        let request = theirs::InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId("a".into())))
            .with_transaction_timeout_ms(5);
        let expected = InitProducerIdRequest {
            transactional_id: Some("a".to_owned()),
            timeout_ms: 5,
            current: None,
        };
        assert_eq!(read::<InitProducerIdRequest>(&request, version), expected);
        if version >= 3 {
            let request = request.with_producer_id(8.into()).with_producer_epoch(3);
            assert_eq!(
                read::<InitProducerIdRequest>(&request, version).current,
                Some(PRODUCER)
            );
        }
        let response: theirs::InitProducerIdResponse =
            written(&InitProducerIdResponse(Ok(PRODUCER)), version);
        assert_eq!(
            (
                response.error_code,
                response.producer_id.0,
                response.producer_epoch
            ),
            (0, 8, 3)
        );
    }
}

#[test]
fn a_fenced_producer_gets_the_error_of_its_version() {
    let fenced = ErrorCode::ProducerFenced;
    let code = |is_known| if is_known { 90 } else { 47 };
    for version in ApiKey::InitProducerId.versions() {
        let response: theirs::InitProducerIdResponse = written(&InitProducerIdResponse(Err(fenced)), version);
        assert_eq!(response.error_code, code(version >= 4));
    }
    for version in ApiKey::AddPartitionsToTxn.versions() {
        let response: theirs::AddPartitionsToTxnResponse =
            written(&AddPartitionsToTxnResponse(topics((3, Err(fenced)))), version);
        let topic = &response.results_by_topic_v3_and_below[0];
        assert_eq!(topic.name, orders());
        assert_eq!(
            topic.results_by_partition[0].partition_error_code,
            code(version >= 2)
        );
    }
    for version in ApiKey::AddOffsetsToTxn.versions() {
        let response: theirs::AddOffsetsToTxnResponse =
            written(&AddOffsetsToTxnResponse(Err(fenced)), version);
        assert_eq!(response.error_code, code(version >= 2));
    }
    for version in ApiKey::EndTxn.versions() {
        let response: theirs::EndTxnResponse = written(&EndTxnResponse(Err(fenced)), version);
        assert_eq!(response.error_code, code(version >= 2));
    }
}

#[test]
fn a_commit_of_offsets_gets_only_errors_that_producers_expect() {
    for (error, version, told) in [
        (ErrorCode::ProducerFenced, 4, ErrorCode::InvalidProducerEpoch),
        (ErrorCode::StaleMemberEpoch, 3, ErrorCode::IllegalGeneration),
        (
            ErrorCode::CoordinatorLoadInProgress,
            1,
            ErrorCode::CoordinatorNotAvailable,
        ),
    ] {
        let response: theirs::TxnOffsetCommitResponse =
            written(&TxnOffsetCommitResponse(topics((3, Err(error)))), version);
        assert_eq!(response.topics[0].partitions[0].error_code, told.code());
    }
}

#[test]
fn a_listed_transaction_matches_all_filters() {
    let request = theirs::ListTransactionsRequest::default()
        .with_state_filters(vec!["Ongoing".into(), "Open".into()])
        .with_producer_id_filters(vec![8.into()])
        .with_duration_filter(100);
    let request: ListTransactionsRequest = read(&request, 1);
    assert_eq!(request.unknown_states(), ["Open"]);
    let matches = |state, producer_id, age_ms| {
        let listed = ListedTransaction {
            transactional_id: String::new(),
            producer_id,
            state,
        };
        request.matches(&listed, age_ms)
    };
    assert!(matches("Ongoing", 8, Some(101)));
    assert!(!matches("Ongoing", 8, Some(100)));
    assert!(!matches("Ongoing", 9, Some(101)));
    assert!(!matches("PrepareAbort", 8, Some(101)));
}
