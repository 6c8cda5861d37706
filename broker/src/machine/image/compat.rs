//! The released method of the image builder.

use thalweg_proto::v1::FeedItem;

use super::{Changes, ImageBuilder};

impl ImageBuilder {
    /// Applies a copy of one feed item. `None` while a whole image is under way.
    pub fn apply(&mut self, item: &FeedItem) -> Option<Changes> {
        self.fold(item.clone())
    }
}
