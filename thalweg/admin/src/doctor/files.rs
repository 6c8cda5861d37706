//! Values in a broker's file that are not in effect.

use thalweg_inspect::obstacles::OverruledSetting;
use thalweg_model::{NodeId, file_defaults};

use super::findings::Finding;
use crate::commands::Commands;

pub(super) fn of_setting(broker: NodeId, setting: &OverruledSetting, commands: &Commands) -> Finding {
    let OverruledSetting { property, in_file, in_effect } = setting;
    let what = format!("{property}={in_file} in its file is not in effect: the cluster has {in_effect}");
    let set = commands.line(&format!("cluster config set {property}={in_file}"));
    let remedy = match file_defaults::key_of(property) {
        Some(file_defaults::OFFSETS_RETENTION | file_defaults::TOPIC_DELETION) => {
            "correct the file, or give every node this value".to_owned()
        }
        Some(_) => format!(
            "correct the file; the value takes effect once every broker has it, unless a protected topic would lose \
             records or the cluster sets another; see also {}",
            commands.line(&format!("cluster config set {property}={in_file} --dry-run"))
        ),
        None => format!("correct the file, or run {set}"),
    };
    Finding::warning(&format!("broker {broker}"), what, remedy)
}
