//! Decisions of replication: leading, following, the ISR, moves and repair.
//!
//! # Driving a replica
//!
//! [`replica::Replica`] decides for one replica of one partition, and [`Lease`] for the broker's right to lead. The driver,
//! which is the shell or a simulator, owns the log and the network, and does what the answers say before it gives the next
//! input.
//!
//! - **Start**: [`replica::Replica::new`] with the log as recovery left it. Feed items go through [`ImageBuilder`]; each
//!   registration of the partition goes to [`replica::Replica::registered`], whose [`replica::Change`] says what happens to
//!   the log's epochs. A broker that has just started gives no registration from before its own: it could lead in an epoch
//!   whose records a crash has taken.
//! - **Leading**: [`replica::Replica::admit`], append, [`replica::Replica::appended`], and
//!   [`replica::Replica::flushed`] when a sync has ended; after each, and after a follower's fetch,
//!   [`replica::Replica::advance_high_watermark`]. A follower's fetch goes to [`replica::Replica::follower_fetched`]; if it is
//!   accepted, it is answered from its position up to our log's end, with our high watermark. acks=all is answered when the
//!   watermark passes, acks=1 when [`replica::Replica::counted`] does.
//! - **In-sync replicas**: while the lease stands, ask for [`replica::Replica::proposal`] after fetches, registrations, and from
//!   time to time; send what it gives; [`replica::Replica::proposal_answered`] takes what became of it.
//! - **Following**: [`replica::Replica::next_fetch`] says what to ask the leader; [`replica::Replica::fetch_answered`] turns
//!   the answer into a [`follower::FollowerAction`]; [`replica::Replica::copied`] and [`replica::Replica::truncated`] report that it
//!   was done. Then the next fetch. A fetch without an answer is simply asked anew.
//! - **Disk failure**: [`replica::Replica::failed`].
//!
//! [`Lease`]: super::node::lease::Lease
//! [`ImageBuilder`]: super::image::ImageBuilder

pub(crate) mod catch_up_pace;
pub(crate) mod client_strain;
pub mod follower;
#[doc(hidden)]
pub mod follower_lease;
pub mod follower_session;
pub mod isr;
pub mod leader;
pub(crate) mod log_queue;
pub mod loss_guard;
pub mod move_pace;
pub(crate) mod read_replica;
pub(crate) mod repair;
pub mod replica;
pub(crate) mod timed_size;
