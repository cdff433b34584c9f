//! The transactional producer and a member of a group with Confluent's client for Rust, without TLS. The first argument is `transactor`
//! or `member`, and `transactors.py` and `group_members.py` in `tests/kafka` describe the others.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use confluent_kafka::common::TopicPartition;
use confluent_kafka::common::serialization::{StringDeserializer, StringSerializer};
use confluent_kafka::consumer::{
    Consumer, ConsumerConfig, ConsumerGroupMetadata, KafkaConsumer, OffsetAndMetadata, SubscriptionPattern,
};
use confluent_kafka::producer::{KafkaProducer, Producer, ProducerConfig, ProducerRecord};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["transactor", _, bootstrap, "", topic] => transactor(bootstrap, topic).await,
        ["member", name, bootstrap, group, "consumer", "", pattern, ""] => {
            member(name, bootstrap, group, pattern).await
        }
        _ => Err(format!("this driver does not support the arguments {arguments:?}").into()),
    }
}

fn settings(pairs: &[(&str, &str)]) -> HashMap<String, String> {
    pairs
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// The client lacks the classic protocol of groups.
fn consumer(bootstrap: &str, group: &str) -> Outcome<KafkaConsumer<String, String>> {
    let pairs = [
        ("bootstrap.servers", bootstrap),
        ("group.id", group),
        ("group.protocol", "consumer"),
        ("auto.offset.reset", "earliest"),
    ];
    Ok(KafkaConsumer::new(
        ConsumerConfig::new(&settings(&pairs))?,
        StringDeserializer::default(),
        StringDeserializer::default(),
    )?)
}

async fn transactor(bootstrap: &str, topic: &str) -> Outcome {
    let mut consumer = consumer(bootstrap, topic)?;
    let group = consumer.group_metadata();
    let config = ProducerConfig::new(&settings(&[
        ("bootstrap.servers", bootstrap),
        ("transactional.id", topic),
    ]))?;
    let producer = KafkaProducer::new(config, StringSerializer::default(), StringSerializer::default())?;
    producer.init_transactions().await?;
    // The client's tasks run on the runtime's other threads, so this one may block.
    for line in std::io::stdin().lines() {
        match call(&producer, group.as_ref(), topic, &line?).await {
            Ok(()) => println!("ok"),
            Err(error) => println!("{error:?}"),
        }
    }
    Ok(())
}

async fn call(
    producer: &KafkaProducer<String, String>,
    group: &dyn ConsumerGroupMetadata,
    topic: &str,
    line: &str,
) -> Outcome {
    let (name, argument) = line.split_once(' ').unwrap_or((line, ""));
    match name {
        "begin" => producer.begin_transaction()?,
        "send" | "queue" => {
            let record = ProducerRecord::with_key(
                topic.to_owned(),
                Some(argument.to_owned()),
                Some(argument.to_owned()),
            );
            let ack = producer.send(record).await?;
            if name == "send" {
                ack.get().await?;
            }
        }
        "offset" => {
            let offsets = HashMap::from([(
                TopicPartition::new(topic.to_owned(), 0),
                OffsetAndMetadata::new(argument.parse()?)?,
            )]);
            producer.send_offsets_to_transaction(offsets, group).await?;
        }
        "commit" => producer.commit_transaction().await?,
        "abort" => producer.abort_transaction().await?,
        _ => return Err(format!("there is no call '{name}'").into()),
    }
    Ok(())
}

/// Subscribes by a pattern, and runs until it is killed. It does not print revocations.
async fn member(name: &str, bootstrap: &str, group: &str, pattern: &str) -> Outcome {
    let mut consumer = consumer(bootstrap, group)?;
    consumer
        .subscribe_with_pattern(SubscriptionPattern::new(pattern))
        .await?;
    let mut before = HashSet::new();
    loop {
        let records = consumer.poll(Duration::from_millis(200)).await?;
        let assigned = consumer.assignment();
        for new in assigned.difference(&before) {
            println!("{name} assigned {} {} ", new.topic(), new.partition());
        }
        before = assigned;
        for record in &records {
            println!(
                "{name} read {} {} {}",
                record.topic(),
                record.partition(),
                record.value().map_or("", String::as_str)
            );
        }
    }
}
