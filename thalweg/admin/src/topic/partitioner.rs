//! The hashes by which Kafka's clients place keys.

use std::str::FromStr;

use thalweg_client::Partitioner as ClientPartitioner;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioner {
    /// The default of the Java client.
    Murmur2,
    /// The default of librdkafka.
    Crc32,
    /// The default of Sarama.
    Fnv1a,
}

impl Partitioner {
    pub fn for_producer(self) -> ClientPartitioner {
        match self {
            Partitioner::Murmur2 => ClientPartitioner::Murmur2,
            // An empty key goes to partition 0, which is right for both `consistent` and `consistent_random`.
            Partitioner::Crc32 => ClientPartitioner::custom(|record, topic| {
                record.key.is_some().then(|| ClientPartitioner::Crc32.partition(record, topic).unwrap_or(0))
            }),
            Partitioner::Fnv1a => ClientPartitioner::Fnv1a,
        }
    }
}

impl FromStr for Partitioner {
    type Err = String;

    /// Also reads the names of librdkafka's property `partitioner`.
    fn from_str(name: &str) -> Result<Partitioner, String> {
        match name {
            "murmur2" | "murmur2_random" => Ok(Partitioner::Murmur2),
            "crc32" | "consistent" | "consistent_random" => Ok(Partitioner::Crc32),
            "fnv1a" | "fnv1a_random" => Ok(Partitioner::Fnv1a),
            _ => Err("expected murmur2 (Java), crc32 (librdkafka, kcat) or fnv1a (Sarama)".to_owned()),
        }
    }
}

/// For a tombstone in a topic with several partitions, if neither a partition nor a partitioner was chosen.
pub const TOMBSTONE_WARNING: &str = "warning: a tombstone deletes its key in one partition only; choose the \
    --partitioner of the client that wrote the key: murmur2 (Java; used now), crc32 (librdkafka, kcat) or fnv1a (Sarama)";
