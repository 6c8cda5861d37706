//! A group as others see it: its description, and the endpoints of its tasks for interactive queries.

use std::collections::BTreeMap;

use thalweg_model::MonoTime;
use thalweg_proto::v1::{
    DescribedStreamsGroup, DescribedStreamsMember, StreamsCreationFailure, StreamsEndpointPartitions, StreamsEndpoints,
    StreamsStatus, StreamsTaskOffset, StreamsTopology, TopicPartitions,
};

use super::group::Group;
use super::member::{Member, Role, Task};
use crate::registry::ok;
use crate::registry::streams::inputs_of;

impl Group {
    pub(super) fn describe(&self) -> DescribedStreamsGroup {
        let mut topology = StreamsTopology::clone(&self.topology);
        for subtopology in &mut topology.subtopologies {
            for topic in subtopology.repartition_sources.iter_mut().chain(&mut subtopology.changelogs) {
                let derived = self.layout.partition_counts.get(&topic.name);
                topic.partition_count = derived.copied().unwrap_or(topic.partition_count);
            }
        }
        let offsets = |offsets: &BTreeMap<Task, i64>| {
            let each = offsets.iter().map(|((subtopology, partition), offset)| StreamsTaskOffset {
                subtopology: self.topology.subtopologies[*subtopology].id.clone(),
                partition: *partition,
                offset: *offset,
            });
            each.collect()
        };
        let members = self.members.iter().map(|(id, member)| DescribedStreamsMember {
            member_id: id.clone(),
            member: Some(member.to_record(&self.topology)),
            offsets: offsets(&member.offsets),
            end_offsets: offsets(&member.end_offsets),
        });
        DescribedStreamsGroup {
            group_id: self.id.clone(),
            error: Some(ok()),
            state: self.state_name().to_owned(),
            epoch: self.epoch,
            assignment_epoch: self.header.assignment_epoch,
            topology: Some(topology),
            members: members.collect(),
            problem: self.problem(),
        }
    }

    /// A report may arrive after another broker has created its topic.
    pub(super) fn note_creation_failure(&mut self, failure: StreamsCreationFailure) {
        if self.layout.is_next_to_create(&failure.topic) {
            let cause = format!("{:.1000}", failure.cause);
            self.creation_failure = Some(StreamsCreationFailure { cause, ..failure });
        }
    }

    fn problem(&self) -> Option<StreamsStatus> {
        let mut problem = self.layout.problem.clone()?;
        if let Some(failure) = &self.creation_failure {
            problem.detail = format!("{}; {}", problem.detail, failure.cause);
        }
        Some(problem)
    }

    /// `None` while the group is over its rate. Every member asks for the partitions of all members after each change, so without
    /// a limit the rebalance of a large group would occupy the coordinator.
    pub(super) fn paced_endpoints(&mut self, now: MonoTime) -> Option<StreamsEndpoints> {
        if self.endpoints_paced_until > now.plus_ms(ENDPOINTS_BURST_MS) {
            return None;
        }
        let endpoints = self.endpoints();
        let topics = endpoints.members.iter().flat_map(|member| member.active.iter().chain(&member.standby));
        let item_count = endpoints.members.len() + topics.map(|topic| topic.partitions.len()).sum::<usize>();
        self.endpoints_paced_until = self.endpoints_paced_until.max(now).plus_ms(item_count as u64 / ITEMS_PER_MS);
        Some(endpoints)
    }

    fn endpoints(&self) -> StreamsEndpoints {
        let members = self.members.values().filter(|member| member.profile.endpoint.is_some());
        let members = members.map(|member| StreamsEndpointPartitions {
            endpoint: member.profile.endpoint.clone(),
            active: self.partitions(member, Role::Active),
            standby: self.partitions(member, Role::Standby),
        });
        StreamsEndpoints { members: members.collect() }
    }

    /// An input topic may have fewer partitions than its subtopology has tasks.
    fn partitions(&self, member: &Member, role: Role) -> Vec<TopicPartitions> {
        let tasks: Vec<Task> =
            member.ownership.assigned.keys().filter(|(own, _)| *own == role).map(|(_, task)| *task).collect();
        let mut topics = Vec::new();
        for tasks in tasks.chunk_by(|a, b| a.0 == b.0) {
            for topic in inputs_of(&self.topology.subtopologies[tasks[0].0]) {
                let count = self.layout.partition_counts.get(topic).copied().unwrap_or(0);
                let partitions: Vec<i32> = tasks.iter().map(|task| task.1).take_while(|one| *one < count).collect();
                if !partitions.is_empty() {
                    topics.push(TopicPartitions { topic: topic.to_owned(), partitions, ..Default::default() });
                }
            }
        }
        topics
    }
}

/// The rate of one group's lists of endpoints. An item is a member or a partition.
const ITEMS_PER_MS: u64 = 200;
const ENDPOINTS_BURST_MS: u64 = 1_000;
