//! Complete enums for the three messages of links whose released `oneof` is closed. Later kinds stand in a second one, `more`.

use crate::v1;

/// Declares an owned and a borrowed enum, and the message's `with` and `content`.
macro_rules! join_oneofs {
    (
        $message:ident.$field:ident: $module:ident::$released:ident => $owned:ident, $borrowed:ident;
        released: $($old:ident($old_type:ty)),+;
        more: $($new:ident($new_type:ty)),+;
    ) => {
        #[derive(Clone, Debug, PartialEq)]
        pub enum $owned {
            $($old($old_type),)+
            $($new($new_type),)+
        }

        #[derive(Clone, Copy, Debug)]
        pub enum $borrowed<'a> {
            $($old(&'a $old_type),)+
            $($new(&'a $new_type),)+
        }

        impl v1::$message {
            #[must_use]
            pub fn with(mut self, content: $owned) -> Self {
                (self.$field, self.more) = match content {
                    $($owned::$old(value) => (Some(v1::$module::$released::$old(value)), None),)+
                    $($owned::$new(value) => (None, Some(v1::$module::More::$new(value))),)+
                };
                self
            }

            /// If both are set, the released `oneof` counts, as it does for an older reader.
            pub fn content(&self) -> Option<$borrowed<'_>> {
                match (&self.$field, &self.more) {
                    $((Some(v1::$module::$released::$old(value)), _) => Some($borrowed::$old(value)),)+
                    $((None, Some(v1::$module::More::$new(value))) => Some($borrowed::$new(value)),)+
                    (None, None) => None,
                }
            }
        }
    };
}

join_oneofs! {
    LinkChange.kind: link_change::Kind => Change, ChangeRef;
    released: Create(v1::LinkRecord), Update(Box<v1::LinkUpdate>), Remove(v1::LinkRemoval), Promote(v1::LinkPromotion),
        Retry(v1::LinkedTopicNames), FollowTopics(v1::SourceTopics), FollowOffsets(v1::SourceOffsets),
        FollowItems(v1::SourceItems), StopCopying(v1::LinkedTopicNames), Report(v1::LinkedPartitionReports),
        CancelPromotion(v1::LinkedTopicNames);
    more: NoteMissing(v1::MissingChanges), FollowGroupSettings(v1::SourceGroupSettings), DeleteOffsets(v1::SourceOffsets),
        ListHeld(v1::HeldOffsetsQuery), Hold(v1::TopicsHold), Rewind(v1::TopicRewind), FollowLimits(v1::SourceLimits);
}

join_oneofs! {
    LinkedItemRecord.item: linked_item_record::Item => Item, ItemRef;
    released: Acl(v1::AclRecord), Quota(v1::QuotaRecord);
    more: GroupSetting(v1::ConfigRecord), Missing(v1::MissingItem), DeletedGroup(String), Limit(String);
}

join_oneofs! {
    LinkedPartitionReport.kind: linked_partition_report::Kind => Report, ReportRef;
    released: Failure(String), ClearedEndOffset(i64), CaughtUpMsAgo(i64);
    more: Expired(v1::ExpiredOffsets);
}
