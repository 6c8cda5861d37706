//! The known behaviour of each client library, which decides the broker features that apply to it.

/// The default is for a library that is not recognized. The broker then does only what Kafka does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Library {
    /// It sends heartbeats while the application is busy, and reconnects within 10 s. Its members get the disconnect grace.
    pub has_background_heartbeats: bool,
    /// After a prompt, it was seen to resume sooner on a dead machine's partitions, while its other partitions went on.
    pub gains_from_prompt: bool,
    /// It does not join a classic group while none of its topics exists, so its wait for them counts as a subscription.
    pub waits_for_topics: bool,
    /// It does not repeat an OffsetFetch that tells it to find another coordinator. A consumer then never reads those
    /// partitions, and an admin client crashes.
    pub fails_on_lost_coordinator: bool,
}

impl Library {
    /// `name` is from ApiVersions (KIP-511), and empty if the library gives none.
    pub(crate) fn of(name: &str, client_id: &str) -> Library {
        let is_librdkafka = matches!(name, "librdkafka" | "karafka") || name.starts_with("confluent-kafka-");
        let (has_background_heartbeats, gains_from_prompt) = match name {
            "apache-kafka-java" | "kgo" | "thalweg" => (true, true),
            _ if is_librdkafka => (true, true),
            // It cannot fetch metadata while any request is unanswered, so a prompt would only stop a healthy partition.
            "sarama" => (true, false),
            // It backs off for up to 30 s.
            "kafka-python" => (false, true),
            // It sends heartbeats only while its loop is free. Only its default client id names it.
            "" if client_id.starts_with("aiokafka-") => (false, true),
            // These two give no name:
            // - KafkaJS sends heartbeats only between messages. After a prompt, it reads nothing until its request to the dead
            //   machine times out, and then joins its group again.
            // - kafka-go ends its generation after a reset, and then waits for the application's handlers. It has a connection
            //   for each partition, so a prompt only makes a healthy one dial the dead machine.
            _ => (false, false),
        };
        Library {
            has_background_heartbeats,
            gains_from_prompt,
            waits_for_topics: is_librdkafka,
            fails_on_lost_coordinator: is_librdkafka,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_id_counts_only_for_aiokafka_which_gives_no_name() {
        let clients = [("", "aiokafka-0.15.0"), ("sarama", "aiokafka-0.15.0"), ("", "kafkajs"), ("", "librdkafka")];
        assert_eq!(clients.map(|(name, id)| Library::of(name, id).gains_from_prompt), [true, false, false, false]);
    }
}
