//! A second implementation reads `UNSUPPORTED_VERSION` in each response to a request that is not advertised.

use bytes::BytesMut;
use felix_kafka_protocol::{Reader, RequestHeader, unserved};
use kafka_protocol::{
    messages::*,
    protocol::{Decodable, Encodable, HeaderVersion, Message},
};

use crate::messages_agree::decode_response;

/// Tries each version that the other implementation knows. `error` finds the error code.
fn check<R: Encodable + HeaderVersion + Message, T: Decodable + HeaderVersion>(
    api: ApiKey,
    request: &R,
    error: fn(T) -> i16,
) {
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        let header = RequestHeader {
            api_key: api as i16,
            version,
            correlation_id: 7,
            client_id: String::new(),
        };
        if header.api().is_some() {
            continue;
        }
        // A flexible header ends with its tagged fields.
        let mut body = BytesMut::zeroed(usize::from(R::header_version(version) == 2));
        request.encode(&mut body, version).unwrap();
        let response = unserved::refuse(&header, &mut Reader::new(body.freeze())).unwrap();
        let response = response.unwrap_or_else(|| panic!("{api:?} {version} has no response"));
        assert_eq!(
            error(decode_response(&response, version)),
            35,
            "{api:?} {version}"
        );
    }
}

#[test]
fn responses_with_one_error() {
    macro_rules! check {
        ($($api:ident: $request:ident -> $response:ident,)+) => {
            $(check(ApiKey::$api, &$request::default(), |response: $response| response.error_code);)+
        };
    }
    check! {
        Fetch: FetchRequest -> FetchResponse,
        EndTxn: EndTxnRequest -> EndTxnResponse,
        CreateDelegationToken: CreateDelegationTokenRequest -> CreateDelegationTokenResponse,
        RenewDelegationToken: RenewDelegationTokenRequest -> RenewDelegationTokenResponse,
        ExpireDelegationToken: ExpireDelegationTokenRequest -> ExpireDelegationTokenResponse,
        DescribeDelegationToken: DescribeDelegationTokenRequest -> DescribeDelegationTokenResponse,
        DescribeClientQuotas: DescribeClientQuotasRequest -> DescribeClientQuotasResponse,
        DescribeUserScramCredentials: DescribeUserScramCredentialsRequest -> DescribeUserScramCredentialsResponse,
        DescribeQuorum: DescribeQuorumRequest -> DescribeQuorumResponse,
        UpdateFeatures: UpdateFeaturesRequest -> UpdateFeaturesResponse,
        DescribeCluster: DescribeClusterRequest -> DescribeClusterResponse,
        UnregisterBroker: UnregisterBrokerRequest -> UnregisterBrokerResponse,
        ListConfigResources: ListConfigResourcesRequest -> ListConfigResourcesResponse,
        DeleteShareGroupOffsets: DeleteShareGroupOffsetsRequest -> DeleteShareGroupOffsetsResponse,
    }
}

#[test]
fn each_election_is_refused() {
    let topic = elect_leaders_request::TopicPartitions::default().with_partitions(vec![3]);
    let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
    check(
        ApiKey::ElectLeaders,
        &request,
        |response: ElectLeadersResponse| response.replica_election_results[0].partition_result[0].error_code,
    );
}

#[test]
fn each_quota_is_refused() {
    use alter_client_quotas_request::{EntityData, EntryData, OpData};
    let entry = EntryData::default()
        .with_entity(vec![EntityData::default().with_entity_type("user".into())])
        .with_ops(vec![OpData::default()]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry; 2]);
    check(
        ApiKey::AlterClientQuotas,
        &request,
        |response: AlterClientQuotasResponse| {
            assert_eq!(&*response.entries[1].entity[0].entity_type, "user");
            response.entries[1].error_code
        },
    );
}

#[test]
fn each_scram_user_is_refused() {
    use alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(vec![ScramCredentialDeletion::default().with_name("ann".into())])
        .with_upsertions(vec![ScramCredentialUpsertion::default().with_name("bob".into())]);
    check(
        ApiKey::AlterUserScramCredentials,
        &request,
        |response: AlterUserScramCredentialsResponse| {
            assert_eq!(&*response.results[1].user, "bob");
            response.results[1].error_code
        },
    );
}
