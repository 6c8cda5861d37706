//! What Thalweg reports on a group, a topic, a node and its traffic.

use thalweg_inspect::Question;
pub use thalweg_inspect::report::*;

/// What a request for one of these reports, or for a placement, is about. No call needs it: each knows its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InspectKind {
    Group,
    Topic,
    Node,
    Placement,
    Order,
    Traffic,
}

impl InspectKind {
    pub const ALL: [InspectKind; 6] =
        [Self::Group, Self::Topic, Self::Node, Self::Placement, Self::Order, Self::Traffic];

    /// The number on the wire.
    pub fn code(self) -> i8 {
        let question = match self {
            Self::Group => Question::Group,
            Self::Topic => Question::Topic,
            Self::Node => Question::Node,
            Self::Placement => Question::Placement,
            Self::Order => Question::Order,
            Self::Traffic => Question::Traffic,
        };
        question.code()
    }

    /// `None` for the number of another question.
    pub fn from_code(code: i8) -> Option<InspectKind> {
        InspectKind::ALL.into_iter().find(|kind| kind.code() == code)
    }
}
